// How the types look to a program: tsc checks it, and nobody runs it.

import { connect, Locked, type Lock } from 'coordd'

const c = connect(['http://127.0.0.1:8411'], { user: 'payments', password: 'secret', signals: ['SIGTERM'] })
const lock: Lock = await c.lock('orders/42', { wait: 10, metadata: { job: 'invoices' } })
lock.onLost(why => { why.code.toUpperCase() })
const fence: bigint = lock.fence
const signal: AbortSignal = lock.signal
const number: bigint = await c.sequence('orders').next()
try {
  await c.tryLock('orders/42')
} catch (err) {
  if (err instanceof Locked) err.details?.holder.toUpperCase()
}
await lock[Symbol.asyncDispose]()
export { fence, number, signal }

await c.lock('orders/42', { wait: '10s' })
// @ts-expect-error: there is no such option
await c.lock('orders/42', { tll: 5 })
// @ts-expect-error: a name is a text
await c.lock(42)
// @ts-expect-error: a lock is not made by the program
new Lock()
// @ts-expect-error: fences may be above 2^53
const small: number = lock.fence
