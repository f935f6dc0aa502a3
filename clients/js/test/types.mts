// How an ES module uses the types. tsc checks this file; it is never run.

import { connect, connectFromEnv, CoorddError, Locked } from 'coordd'
import type { HookEvent, Leader, Lock } from 'coordd'
import commonJS from './types.cjs'

const c = connect(['http://127.0.0.1:8411'], { user: 'payments', ttl: '30s', signals: ['SIGTERM'] })
const lock: Lock = await c.lock('orders/42', { wait: 10, metadata: { job: 'invoices' } })
lock.onLost(reason => { reason.code.toUpperCase() })
export const fence: bigint = lock.fence
export const signal: AbortSignal = lock.signal
export const numbers: bigint[] = [await c.sequence('orders').next(), await c.snowflake().next()]
export const int53s: number[] = [await c.int53().next(), ...await c.int53('pool').batch(2)]
try {
  await c.tryLock('orders/42')
} catch (err) {
  if (err instanceof Locked) err.details?.holder.toUpperCase()
  if (err instanceof CoorddError) err.result?.key.toUpperCase()
}
await lock[Symbol.asyncDispose]()

export const shared: Lock = await commonJS.required
export const direct: boolean = await connect().withLock('x', signal => signal.aborted)
export const awaited: bigint = await c.withLock('x', { wait: '1m' }, async (_, held) => held.fence)

const election = c.election('scheduler')
export const text: string | null = await election.run('a', (_, leadership) => leadership.text)
export const leaders: (Leader | null)[] = [await election.leader()]
for await (const leader of election.observe({ signal })) leaders.push(leader)

const result = await c.once('x', { cron: '@daily', timezone: 'UTC' }, (_, job) => job.key)
if (result.ran) result.value.toUpperCase()

const events: HookEvent[] = []
await connectFromEnv({ hook: event => events.push(event) }).ping({ signal, timeout: '1s' })

// An undefined option is valid, also with exactOptionalPropertyTypes.
declare const unset: string | undefined
connectFromEnv({ addresses: unset, user: unset, password: unset, ca: unset, hook: undefined })
await c.semaphore('x', 2, { wait: unset, ttl: unset, signal: undefined, count: undefined })
await c.once('x', { cron: '@daily', timezone: unset, keep: unset }, () => {})
await c.ping({ timeout: unset })
c.listLocks({ prefix: unset })

// @ts-expect-error: an address is an option
connectFromEnv('http://127.0.0.1:8411')
// @ts-expect-error: a job that did not run has no value
result.value.toUpperCase()
// @ts-expect-error: a job has only one of key, per and cron
await c.once('x', { key: 'k', per: '1d' }, () => {})
// @ts-expect-error: a duration is a number or a string
await c.lock('orders/42', { wait: 10n })
// @ts-expect-error: there is no such option
await c.lock('orders/42', { tll: 5 })
// @ts-expect-error: a name is a string
await c.lock(42)
// @ts-expect-error: only the client creates locks
new (await import('coordd')).Lock()
// @ts-expect-error: fences may exceed 2^53
export const small: number = lock.fence
