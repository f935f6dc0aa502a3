// The JavaScript version of turns.py.
//
//   node turns.mjs ADDRESSES LOCK LEDGER OWNER

import { execFileSync } from 'node:child_process'
import { createInterface } from 'node:readline'
import { setTimeout as sleep } from 'node:timers/promises'
import { connect } from '../../../../../clients/js/coordd.mjs'
import { login } from './login.mjs'

const [addresses, name, ledger, owner] = process.argv.slice(2)

function change(what, fence) {
  const statement =
    `UPDATE ledger SET ${what}, fence = ${fence} WHERE fence <= ${fence} RETURNING number`
  const args = ['-cmd', '.timeout 60000', ledger, statement]
  return execFileSync('sqlite3', args, { encoding: 'utf8' }).trim()
}

const c = connect(addresses, { owner, ttl: 2, timeout: 60, ...login })
const lines = createInterface({ input: process.stdin })[Symbol.asyncIterator]()
while (!(await lines.next()).done) {
  const lock = await c.lock(name)
  const held = []
  const number = change('number = number', lock.fence)
  console.log(`inside ${lock.fence}`)
  for (let i = 0; i < 5; i++) {
    const at = process.hrtime.bigint()
    if (!lock.signal.aborted) held.push(at)
    await sleep(5)
  }
  const written = number && change(`number = ${number} + 1`, lock.fence)
  const outcome = written ? 'written' : 'refused'
  console.log(`${lock.fence} ${held[0] ?? 0} ${held.at(-1) ?? 0} ${outcome}`)
  await lock.release()
}
await c.close()
