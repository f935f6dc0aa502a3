// The fence check with the drivers' own objects. Only `make test-fences` runs this file.

import assert from 'node:assert/strict'
import { createRequire } from 'node:module'
import { test } from 'node:test'
import { FenceTable, StaleFence } from '../fencedb.mjs'

const load = createRequire(import.meta.url)
const { FENCEDB_POSTGRES: port, FENCEDB_MYSQL: socketPath } = process.env
const hold = (name, fence) => ({ name, fence, mode: 'EXCLUSIVE' })

function pgDriver() {
  const { Pool } = load('pg')
  const pool = new Pool({ host: '127.0.0.1', port, user: 'root', database: 'postgres' })
  return { dialect: 'postgres', pool, open: () => pool.connect(), close: db => db.release(true) }
}

function mysqlDriver() {
  const options = { socketPath, user: 'root', database: 'mysql' }
  const pool = load('mysql').createPool(options)
  const open = () => load('mysql').createConnection(options)
  return { dialect: 'mariadb', pool, open, close: db => db.destroy() }
}

for (const name of ['pg', 'mysql']) {
  const { dialect, pool, open, close } = name === 'pg' ? pgDriver() : mysqlDriver()
  const fences = new FenceTable(dialect)

  test(`a pool is rejected: ${name}`, async () => {
    await assert.rejects(fences.transaction(pool, hold(name, 1), assert.fail), /TypeError.*pool/)
    await assert.rejects(fences.check(pool, hold(name, 1)), /TypeError.*pool/)
  })

  test(`concurrent transactions cannot share a connection: ${name}`, async t => {
    const db = await open()
    t.after(() => close(db))
    const begin = key => fences.transaction(db, hold(key, 1), () => 'committed')
    const results = await Promise.allSettled([begin('first'), begin('second')])
    assert.deepEqual(results.map(result => result.value ?? result.reason.code),
      ['committed', 'FOREIGN_TRANSACTION'])
    assert.equal(await begin('second'), 'committed', 'result of a later transaction')
  })

  test(`the process survives the idle timeout: ${name}`, async t => {
    const idle = await open()
    t.after(() => close(idle))
    const next = await open()
    t.after(() => close(next))
    const listeners = next.listenerCount('error')
    // The second transaction waits for the server to end the first.
    await assert.rejects(fences.transaction(idle, hold(name, 1), { idleTimeout: 3 },
      () => fences.transaction(next, hold(name, 2), () => {})))
    await assert.rejects(fences.transaction(next, hold(name, 1), assert.fail), StaleFence)
    assert.equal(next.listenerCount('error'), listeners, 'transaction left an error listener')
  })
}
