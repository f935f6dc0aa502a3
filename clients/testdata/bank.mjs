// Transfers money as bank.py does, with the same input and output: DIALECT DATABASE DRIVER [pool].

import { createInterface } from 'node:readline'
import { connect } from '../js/coordd.mjs'
import { FenceTable } from '../js/fencedb.mjs'
import { createPool, open } from '../js/test/databases.mjs'

const [dialect, database, driver, pooled] = process.argv.slice(2)
const fences = new FenceTable(dialect)
const client = connect(undefined, { timeout: 60, ...JSON.parse(process.env.LOGIN) })
const openConnection = pooled ? createPool(driver, database).acquire : () => open(driver, database)
const lines = createInterface({ input: process.stdin })[Symbol.asyncIterator]()

async function transfer(lock, { source, target, ttl, fencing, pause }) {
  const { connection, query, close } = await openConnection()
  async function reach(point) {
    if (point !== pause) return
    console.log('paused')
    await lines.next()
  }
  async function move() {
    const rows = await query('SELECT balance FROM accounts ORDER BY id')
    await reach('read')
    await query(`UPDATE accounts SET balance = ${rows[source].balance - 10} WHERE id = ${source}`)
    await reach('debited')
    await query(`UPDATE accounts SET balance = ${rows[target].balance + 10} WHERE id = ${target}`)
    await reach('credited')
  }
  try {
    await reach('acquired')
    const hold = { lock, token: { name: lock.name, fence: lock.fence, mode: lock.mode } }[fencing]
    if (hold) {
      await fences.transaction(connection, hold, { idleTimeout: ttl }, move)
    } else {
      await query('BEGIN')
      await move()
      await query('COMMIT')
    }
  } finally {
    await close()
  }
}

for await (const line of lines) {
  const [source, target, seconds, fencing, pause] = line.split(' ')
  const ttl = Number(seconds)
  let result
  try {
    const lock = await client.lock(database, { ttl })
    result = await transfer(lock, { source, target, ttl, fencing, pause })
      .then(() => 'committed', error => `failed: ${error}`)
    await lock.release()
  } catch (error) { // a loss at the release does not undo the commit
    result ??= `failed: ${error}`
  }
  console.log(result)
}
