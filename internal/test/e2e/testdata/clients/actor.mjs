// The JavaScript version of actor.py.

import { createInterface } from 'node:readline'
import { connect, LockLost, NoLeader } from '../../../../../clients/js/coordd.mjs'
import { login } from './login.mjs'

const { addresses, form, name, ttl, wait, timeout, connect: credentials = login } =
  JSON.parse(process.argv[2])
const client = connect(addresses, { ttl, timeout, ...credentials })
const stop = new AbortController()
let finish = () => {}

/** @param {AbortSignal} signal @param {{ fence: bigint, valid(): boolean }} lock */
async function work(signal, lock) {
  const notify = () => console.log('notified')
  signal.addEventListener('abort', notify)
  console.log(`working ${lock.fence}`)
  await new Promise(resolve => { finish = resolve })
  signal.removeEventListener('abort', notify)
  if (lock.valid()) console.log('valid')
  return 'ok'
}

/** @returns {Promise<string>} */
async function call() {
  const options = { wait, signal: stop.signal }
  if (form === 'election') return client.election(name).run('', work, options)
  if (form === 'job') return (await client.once(name, { key: 'key', ...options }, work)).value
  return client.withLock(name, options, work)
}

/** @param {any} err */
function resultOf(err) {
  console.log(`error ${err}`)
  if (err === stop.signal.reason) return 'stopped'
  if (err instanceof LockLost) return 'lost'
  if (err instanceof NoLeader) return 'unavailable'
  return err.code === 'CLOSED' ? 'closed' : 'error'
}

const close = () => client.close().then(() => console.log('closed'))

process.on('SIGTERM', () => stop.abort())
console.log('ready')
for await (const command of createInterface({ input: process.stdin })) {
  if (command === 'call') call().catch(resultOf).then(result => console.log(`result ${result}`))
  else if (command === 'close') await Promise.all([close(), close()])
  else finish()
}
