// The JavaScript version of actor.py.

import { createInterface } from 'node:readline'
import { connect, LockLost, NoLeader } from '../../../../../clients/js/coordd.mjs'
import { login } from './login.mjs'

const { addresses, form, name, ttl, wait, timeout, namespace, connect: credentials = login } =
  JSON.parse(process.argv[2])
const client = connect(addresses, { ttl, timeout, namespace, ...credentials })
const stop = new AbortController()
let finish = () => {}
let number = 0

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

async function observe() {
  for await (const leader of client.election(name).observe()) {
    console.log(`observed ${leader?.fence ?? 0}`)
  }
  return 'ok'
}

/** @returns {Promise<string>} */
async function call() {
  const options = { wait, signal: stop.signal }
  if (form === 'try_lock') return client.tryLock(`${name}/${number++}`).then(() => 'ok')
  if (form === 'sequence') return client.sequence(name).next().then(() => 'ok')
  if (form === 'observer') return observe()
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

/** @param {any} err */
function codeOf(err) {
  const invalid = err instanceof TypeError || err instanceof RangeError
  return invalid ? 'INVALID' : err.code ?? err.name
}

async function reportCall() {
  const began = performance.now()
  const [code, result] = await call().then(ok => ['OK', ok], err => [codeOf(err), resultOf(err)])
  console.log(`ended ${code} ${((performance.now() - began) / 1000).toFixed(3)}\nresult ${result}`)
}

async function reportConnection() {
  const code = await client.tryLock(`connect/${process.pid}/${number++}`)
    .then(lock => lock.release())
    .then(() => 'OK', codeOf)
  console.log(`connected ${code}`)
}

const close = () => client.close().then(() => console.log('closed'))

process.on('SIGTERM', () => stop.abort())
console.log('ready')
for await (const command of createInterface({ input: process.stdin })) {
  if (command === 'connect') await reportConnection()
  else if (command === 'call') reportCall()
  else if (command === 'close') await Promise.all([close(), close()])
  else finish()
}
