// The actor of the conformance suite: actor.mjs OPTIONS|describe.
// docs/reference/writing-a-client.md describes its input and output.

import { createInterface } from 'node:readline'
import { setTimeout as sleep } from 'node:timers/promises'
import { connect, LockLost, NoLeader } from '../../../../../clients/js/coordd.mjs'
import { login } from './login.mjs'

if (process.argv[2] === 'describe') {
  console.log(JSON.stringify({ like: 'JavaScript' }))
  process.exit()
}

const {
  addresses, form, name, ttl, wait, timeout, namespace, count, limit, connect: credentials = login,
} = JSON.parse(process.argv[2])
const client = connect(addresses, { ttl, timeout, namespace, ...credentials })
const stop = new AbortController()
let finish = () => {}
let number = 0

/** @typedef {{ fence: bigint, valid(): boolean }} Hold */

/** @type {Hold[]} of the function that started last */
let holds = []
const holdsAreValid = () => holds.every(hold => hold.valid())

/** @param {number} seconds */
function check(seconds) {
  const end = performance.now() + 1000 * seconds
  console.log('checking')
  while (performance.now() < end) continue // the check must be the first action after a suspension
  console.log(holdsAreValid() ? 'checked valid' : 'checked lost')
}

/** @param {AbortSignal} signal @param {Hold[]} locks */
async function work(signal, ...locks) {
  holds = locks
  const notify = () => console.log('notified')
  signal.addEventListener('abort', notify)
  console.log(`working ${locks[0].fence}`)
  await new Promise(resolve => { finish = resolve })
  signal.removeEventListener('abort', notify)
  if (holdsAreValid()) console.log('valid')
  return 'ok'
}

async function observe() {
  for await (const leader of client.election(name).observe()) {
    console.log(`observed ${leader?.fence ?? 0}`)
  }
  return 'ok'
}

async function holdManyLocks() {
  const acquisitions = Array.from({ length: count }, (_, i) => client.lock(`${name}/${i}`))
  const locks = await Promise.all(acquisitions)
  await work(locks[0].signal, ...locks)
  await Promise.all(locks.map(lock => lock.release()))
  return 'ok'
}

/** @param {AbortSignal} signal @param {Hold} lock */
async function passSemaphore(signal, lock) {
  let inside = 0
  let peak = 0
  await Promise.all(Array.from({ length: count }, async () => {
    const permit = await client.semaphore(`${name}/permits`, limit)
    inside++
    peak = Math.max(peak, inside)
    await sleep(10)
    inside--
    await permit.release()
  }))
  console.log(`peak ${peak}`)
  return work(signal, lock)
}

/** @returns {Promise<string>} */
async function call() {
  const options = { wait, signal: stop.signal }
  if (form === 'try_lock') return client.tryLock(`${name}/${number++}`).then(() => 'ok')
  if (form === 'many_locks') return holdManyLocks()
  if (form === 'semaphore') return client.withLock(name, passSemaphore)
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
  else if (command.startsWith('check ')) check(Number(command.split(' ')[1]))
  else if (command === 'close') await Promise.all([close(), close()])
  else finish()
}
