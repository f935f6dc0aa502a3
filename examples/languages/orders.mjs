// Imports orders under a lock; SQLite rejects a write with a stale fencing token.
// The program calls sqlite3, because node:sqlite needs Node 22.13.
import { execFileSync } from 'node:child_process'
import { connectFromEnv, Locked } from '../../clients/js/coordd.mjs'

const sql = statements => execFileSync('sqlite3', ['-cmd', '.timeout 5000', 'shop.db', statements], { encoding: 'utf8' }).trim()
const text = value => `'${value.replaceAll("'", "''")}'`

sql('CREATE TABLE IF NOT EXISTS orders (number INTEGER PRIMARY KEY, item TEXT, fence INTEGER)')

const c = connectFromEnv()
const numbers = c.sequence('orders')
try {
  await c.withLock('import', { wait: 0 }, async (signal, lock) => { // wait: '1m' waits in the queue
    console.log(`importing with fence ${lock.fence}`)
    for (const item of ['tea', 'a cup']) {
      const number = await numbers.next()
      signal.throwIfAborted() // throws LockLost before another client can acquire the lock
      const written = sql(`INSERT INTO orders SELECT ${number}, ${text(item)}, ${lock.fence}
        WHERE NOT EXISTS (SELECT * FROM orders WHERE fence > ${lock.fence}) RETURNING number`)
      if (!written) throw new Error('stale fence: a newer holder has written')
      console.log(`order ${number} is ${item}`)
    }
  })
} catch (err) {
  if (!(err instanceof Locked)) throw err
  console.log(`locked by ${err.details.holder}`)
}
