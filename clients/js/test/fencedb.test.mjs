// The SQL fence check, on SQLite. `make test-fences` adds PostgreSQL and MariaDB.

import assert from 'node:assert/strict'
import { randomBytes } from 'node:crypto'
import { createRequire } from 'node:module'
import { join } from 'node:path'
import { test } from 'node:test'
import { LockLost } from '../coordd.mjs'
import { FenceTable, FenceTableMissing, StaleFence, TransactionEnded } from '../fencedb.mjs'
import { cluster, directory } from './cluster.mjs'
import { dialectOf, open } from './databases.mjs'

const hold = (fence, mode = 'EXCLUSIVE') => ({ name: 'a', fence, mode })

/** Creates an empty database with a log of the fences that have written. */
async function database(t, driver) {
  const dialect = dialectOf[driver]
  let name = `js${randomBytes(6).toString('hex')}`
  if (dialect === 'sqlite') {
    name = join(directory(t), name)
  } else {
    const server = await open(driver, dialect)
    await server.query(`CREATE DATABASE ${name}`)
    await server.close()
  }
  async function session(fences = new FenceTable(dialect)) {
    const { connection, query, close } = await open(driver, name)
    t.after(close)
    const append = fence => query(`INSERT INTO log SELECT COUNT(*), ${fence} FROM log`)
    const transaction = (...args) => fences.transaction(connection ?? query, ...args)
    const write = (lock, options = {}) => transaction(lock, options, () => append(lock.fence))
    return { fences, query, append, transaction, write }
  }
  const admin = await session()
  await admin.query('CREATE TABLE log (n INT PRIMARY KEY, fence BIGINT)')
  async function column(sql) {
    const rows = await admin.query(sql)
    return rows.map(row => String(Object.values(row)[0]))
  }
  const log = async () => (await column('SELECT fence FROM log ORDER BY n')).map(Number)
  return { ...await session(), dialect, name, session, column, log }
}

function each(title, body, dialects = Object.values(dialectOf)) {
  for (const driver of Object.keys(dialectOf).filter(d => dialects.includes(dialectOf[d]))) {
    test(`${title}: ${driver}`, async t => body(await database(t, driver), t))
  }
}

each('exclusive and shared rules', async db => {
  for (const [mode, fence, seen] of [
    ['EXCLUSIVE', 5], ['EXCLUSIVE', 5], ['EXCLUSIVE', 4, 5n], ['SHARED', 4, 5n], ['SHARED', 8],
    ['SHARED', 7], ['EXCLUSIVE', 6, 8n], ['EXCLUSIVE', 9], ['SHARED', 8, 9n],
  ]) {
    const written = db.write(hold(fence, mode))
    await (seen ? assert.rejects(written, { name: 'StaleFence', seen }) : written)
  }
  assert.deepEqual(await db.log(), [5, 5, 8, 7, 9])
  assert.equal(await db.transaction(hold(9n), () => 'result'), 'result')
})

each('a fence may be a decimal string, as in the JSON form of a lock', async db => {
  await db.write(hold('10'))
  await assert.rejects(db.write(hold('9')), { name: 'StaleFence', seen: 10n })
  assert.deepEqual(await db.log(), [10])
})

each('names and large fences are exact', async db => {
  const names = ['a', 'A', 'a ', 'ä', "'; --\\ %s ? :x $1 🔒", 'x'.repeat(512), 'no such table']
  for (const [i, name] of names.entries()) await db.write(hold(2 ** 53 - 1 - i), { name })
  assert.deepEqual(await db.column('SELECT resource FROM fences ORDER BY newest_seen DESC'), names)
  const seen = 2n ** 63n - 1n
  await db.query(`UPDATE fences SET newest_seen = ${seen}`)
  await assert.rejects(db.write(hold(2 ** 53 - 1)), { seen })
})

each('an error rolls back the writes and the fence', async db => {
  await assert.rejects(db.transaction(hold(9), async () => {
    await db.append(9)
    throw new RangeError()
  }), RangeError)
  await assert.rejects(db.transaction(hold(9), async () => {
    await db.append(9)
    await db.query('DELETE FROM absent')
  }), /absent/)
  await db.write(hold(1))
  assert.deepEqual(await db.log(), [1])
})

each('an early end is reported', async db => {
  for (const end of ['COMMIT', 'ROLLBACK']) {
    await assert.rejects(db.transaction(hold(1), async () => {
      for (const sql of [end, 'BEGIN']) await db.query(sql)
      await db.append(1)
    }), TransactionEnded)
  }
  await assert.rejects(db.transaction(hold(2), async () => {
    await db.append(2)
    for (const sql of ['COMMIT', 'BEGIN', 'DELETE FROM absent']) await db.query(sql)
  }), TransactionEnded)
  await db.write(hold(3))
  assert.deepEqual(await db.log(), [2, 3])
})

each('an open transaction is left alone', async db => {
  await db.query('BEGIN')
  await db.append(7)
  for (const isolation of [undefined, 'SERIALIZABLE']) {
    await assert.rejects(db.write(hold(1), { isolation }), { code: 'FOREIGN_TRANSACTION' })
  }
  assert.deepEqual(await db.log(), [])
  await db.query('COMMIT')
  assert.deepEqual(await db.log(), [7])
})

each("check joins the caller's transaction", async db => {
  const check = fence => db.fences.check(db.query, hold(fence))
  const create = db.fences.createStatement()
  await assert.rejects(check(1), e => e instanceof FenceTableMissing && e.message.includes(create))
  await db.query(create)
  await assert.rejects(check(1), TransactionEnded)
  for (const [fence, end] of [[9, 'ROLLBACK'], [5, 'COMMIT']]) {
    await db.query('BEGIN')
    await check(fence)
    await db.append(fence)
    await db.query(end)
  }
  await db.query('BEGIN')
  await assert.rejects(check(4), { seen: 5n })
  await db.query('ROLLBACK')
  assert.deepEqual(await db.log(), [5])
})

each('an old snapshot is rejected', async db => {
  const other = await db.session()
  await db.query(db.fences.createStatement())
  const postgres = db.dialect === 'postgres'
  for (const previous of [1, 1, 1, 2]) {
    await db.query(postgres ? 'BEGIN ISOLATION LEVEL REPEATABLE READ' : 'BEGIN')
    await db.query('SELECT * FROM log')
    await other.write(hold(previous))
    const code = postgres ? '40001' : 'OLD_SNAPSHOT'
    await assert.rejects(db.fences.check(db.query, hold(9)), { code })
    await db.query('ROLLBACK')
  }
}, ['postgres', 'mysql'])

each('a named table is separate', async db => {
  const schema = { sqlite: 'main', postgres: 'public', mysql: db.name }[db.dialect]
  await db.write(hold(9))
  const named = await db.session(new FenceTable(db.dialect, { schema, table: 'My "a" `b`?' }))
  await named.write(hold(2))
  await assert.rejects(named.write(hold(1)), StaleFence)
  const absent = await db.session(new FenceTable(db.dialect, { schema: 'absent' }))
  await assert.rejects(absent.write(hold(3)), /FenceTableMissing.*could not be created/)
  assert.deepEqual(await db.log(), [9, 2])
})

each('a table that confuses names is rejected', async db => {
  const type = { sqlite: 'TEXT COLLATE NOCASE', postgres: 'VARCHAR(1)', mysql: 'CHAR(9)' }
  await db.query(`CREATE TABLE fences (resource ${type[db.dialect]} PRIMARY KEY,
    exclusive_seen BIGINT, newest_seen BIGINT)`)
  await db.write(hold(1))
  const name = db.dialect === 'postgres' ? 'a ' : 'A'
  await assert.rejects(db.write(hold(2), { name }), { code: 'BAD_FENCE_TABLE' })
})

each('concurrent writers create the table and commit in fence order', async db => {
  const levels = [undefined, 'READ COMMITTED', 'REPEATABLE READ', 'REPEATABLE READ']
  await Promise.all(levels.map(async (isolation, i) => {
    const writer = await db.session()
    for (let fence = i + 1; fence <= 24; fence += 4) {
      await writer.write(hold(fence), { isolation }).catch(error => {
        if (!(error instanceof StaleFence)) throw error
      })
    }
  }))
  const log = await db.log()
  assert.deepEqual(log, [...log].sort((a, b) => a - b))
  assert.equal(log.at(-1), 24)
})

each('an idle holder does not block the next', async db => {
  const next = await db.session()
  const lock = hold(1)
  await assert.rejects(db.transaction(lock, { idleTimeout: '2s' }, async () => {
    await next.write(hold(2)) // waits for the server to end the first transaction
    lock.check = () => { throw new LockLost('expired', { code: 'NOT_HELD' }) }
    await db.append(1)
  }), StaleFence)
  assert.deepEqual(await db.log(), [2])
}, ['postgres', 'mysql'])

each('a second default table is not created', async db => {
  await db.query('CREATE SCHEMA other')
  await db.query(new FenceTable('postgres', { schema: 'other' }).createStatement())
  await assert.rejects(db.write(hold(1)), /FenceTableMissing.*other\.fences/)
}, ['postgres'])

each('an ignored error is not reported as a commit', async db => {
  const ignore = () => db.query('DELETE FROM absent').catch(() => {})
  await assert.rejects(db.transaction(hold(1), ignore), /transaction is aborted/)
}, ['postgres'])

each('the isolation level is set', async db => {
  await db.transaction(hold(1), { isolation: 'SERIALIZABLE' },
    () => db.append("(current_setting('transaction_isolation') = 'serializable')::int"))
  assert.deepEqual(await db.log(), [1])
}, ['postgres'])

each('an implicit commit is reported and the settings are restored', async db => {
  await assert.rejects(db.transaction(hold(1), () => db.query('CREATE TABLE t (n INT)')),
    TransactionEnded)
  await db.append('@@idle_write_transaction_timeout + @@net_write_timeout')
  assert.deepEqual(await db.log(), [60])
}, ['mysql'])

each('COMMIT waits for a reader', async db => {
  await db.write(hold(1))
  const reader = await db.session()
  for (const sql of ['BEGIN', 'SELECT * FROM log']) await reader.query(sql)
  let commits = 0
  await db.fences.transaction(async sql => {
    if (sql === 'COMMIT' && ++commits === 2) await reader.query('ROLLBACK')
    return db.query(sql)
  }, hold(2), () => db.append(2))
  assert.deepEqual([commits, await db.log()], [2, [1, 2]])
}, ['sqlite'])

each('results of other drivers are understood', async db => {
  await db.write(hold(5))
  for (const shape of [
    rows => ({ command: 'INSERT', rows }), rows => [rows, []], rows => rows.map(Object.values),
    rows => rows.map(row => ({ result: Buffer.from(row.result) })),
  ]) {
    const query = async sql => shape(await db.query(sql))
    await assert.rejects(db.fences.transaction(query, hold(4), assert.fail), { seen: 5n })
  }
  const noRows = async sql => { await db.query(sql) }
  await assert.rejects(db.fences.transaction(noRows, hold(6), assert.fail), /must return the rows/)
}, ['sqlite'])

each('locks of the client', async (db, t) => {
  const nodes = await cluster(t)
  const c = nodes.connect(nodes.addresses, { ttl: 60, timeout: 30 })
  try {
    const [first, second] = [await c.shared('a'), await c.shared('a')]
    for (const reader of [second, first]) {
      await db.write(reader)
      await reader.release()
    }
    await assert.rejects(db.write(await c.semaphore('b', 2)), /TypeError.*SEMAPHORE/)
    const lock = await c.lock('a')
    await db.write(lock)
    await assert.rejects(db.transaction(lock, async () => {
      await db.append(lock.fence)
      await lock.release()
    }), StaleFence)
    await assert.rejects(db.write(lock), LockLost)
    await assert.rejects(db.write(hold(second.fence, 'SHARED')), { seen: lock.fence })
    assert.deepEqual(await db.log(), [second, first, lock].map(l => Number(l.fence)))
  } finally {
    await c.close()
  }
}, ['sqlite'])

test('import and require share the classes', () => {
  assert.equal(createRequire(import.meta.url)('coordd/fencedb').StaleFence, StaleFence)
})

test('invalid arguments are rejected before any statement', async () => {
  const fences = new FenceTable('sqlite')
  for (const lock of [
    undefined, 1n, hold(0), hold(1.5), hold(2n ** 53n), { name: 'a', fence: 1 },
    ...['', '0', '-1', '1.5', '0x1', ' 1', '1x', String(2 ** 53)].map(fence => hold(fence)),
    ...['', 'a\0', 'ä'.repeat(257), '\ud800'].map(name => ({ ...hold(1), name })),
  ]) await assert.rejects(fences.check(assert.fail, lock), TypeError)
  for (const options of [{ isolation: 'none' }, { idleTimeout: 0 }, { idle: 1 }]) {
    await assert.rejects(fences.transaction(assert.fail, hold(1), options, assert.fail), TypeError)
  }
  await assert.rejects(fences.transaction(assert.fail, hold(1)), TypeError)
  await assert.rejects(fences.check({}, hold(1)), TypeError)
  assert.throws(() => new FenceTable('oracle'), TypeError)
  assert.throws(() => new FenceTable('postgres', { table: 't' }), TypeError)
  assert.throws(() => new FenceTable('postgres', { schema: 's'.repeat(64) }), TypeError)
})
