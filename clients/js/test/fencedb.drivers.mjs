// The fence check with the drivers' own objects. Only `make test-fences` runs this file.

import assert from 'node:assert/strict'
import { cpSync, mkdirSync, symlinkSync } from 'node:fs'
import { join } from 'node:path'
import { test } from 'node:test'
import { FenceTable, StaleFence } from '../fencedb.mjs'
import { directory, outputOf, packageDir, run } from './cluster.mjs'
import { createPool, dialectOf, open } from './databases.mjs'

const hold = (name, fence) => ({ name, fence, mode: 'EXCLUSIVE' })

async function connect(t, driver, options) {
  const { connection, close } = await open(driver, dialectOf[driver], options)
  t.after(close)
  return connection
}

/** Begins two transactions at once on objects that share one connection. */
async function assertSecondIsRejected(fences, first, second) {
  const begin = (db, key) => fences.transaction(db, hold(key, 1), () => 'committed')
  const results = await Promise.allSettled([begin(first, 'first'), begin(second, 'second')])
  assert.deepEqual(results.map(result => result.value ?? result.reason.code),
    ['committed', 'FOREIGN_TRANSACTION'])
  assert.equal(await begin(second, 'second'), 'committed', 'result of a later transaction')
}

for (const name of ['pg', 'mysql', 'mysql2', 'mysql2/promise']) {
  const fences = new FenceTable(dialectOf[name])

  test(`a pool is rejected: ${name}`, async t => {
    const { pool } = createPool(name, dialectOf[name])
    t.after(() => pool.end())
    await assert.rejects(fences.transaction(pool, hold(name, 1), assert.fail), /TypeError.*pool/)
    await assert.rejects(fences.check(pool, hold(name, 1)), /TypeError.*pool/)
  })

  test(`concurrent transactions cannot share a connection: ${name}`, async t => {
    const db = await connect(t, name)
    await assertSecondIsRejected(fences, db, db)
  })

  test(`the process survives the idle timeout: ${name}`, async t => {
    const idle = await connect(t, name)
    const next = await connect(t, name)
    const listeners = next.listenerCount('error')
    // The second transaction waits for the server to end the first.
    await assert.rejects(fences.transaction(idle, hold(name, 1), { idleTimeout: 3 },
      () => fences.transaction(next, hold(name, 2), () => {})))
    await assert.rejects(fences.transaction(next, hold(name, 1), assert.fail), StaleFence)
    assert.equal(next.listenerCount('error'), listeners, 'transaction left an error listener')
  })
}

test('concurrent transactions cannot share a connection through promise wrappers', async t => {
  const fences = new FenceTable('mariadb')
  const db = await connect(t, 'mysql2')
  await assertSecondIsRejected(fences, db.promise(), db.promise())
  await assertSecondIsRejected(fences, db, db.promise())
})

for (const [driver, options] of [
  ['pg', { pipeline: true }], ['pg', { binary: true }],
  ['mysql2/promise', { rowsAsArray: true }], ['mysql2/promise', { nestTables: true }],
  ['mysql2/promise', { typeCast: false }], ['mysql2/promise', { namedPlaceholders: true }],
]) {
  const name = `${driver} with ${JSON.stringify(options)}`
  test(`a stale fence is rejected: ${name}`, async t => {
    const fences = new FenceTable(dialectOf[driver])
    const db = await connect(t, driver, options)
    await fences.transaction(db, hold(name, 2), () => {})
    await assert.rejects(fences.transaction(db, hold(name, 1), assert.fail), { seen: 2n })
    await assert.rejects(fences.check(db, hold(name, 2)), { code: 'TRANSACTION_ENDED' })
  })
}

test("the types accept the drivers' connections", async t => {
  // tsc ignores NODE_PATH, but searches the node_modules of parent directories.
  const parent = directory(t)
  const cwd = join(parent, 'app')
  symlinkSync(process.env.NODE_PATH, join(parent, 'node_modules'))
  mkdirSync(join(cwd, 'node_modules'), { recursive: true })
  symlinkSync(packageDir, join(cwd, 'node_modules/coordd'))
  cpSync(join(packageDir, 'test/fencedb.drivers.cts'), join(cwd, 'app.cts'))
  const flags = '--strict --noEmit --skipLibCheck --types node --target es2022 --module nodenext'
  assert.equal(await outputOf(run(t, 'tsc', [...flags.split(' '), 'app.cts'], { cwd })), '')
})
