// Locks and IDs on a healthy node.

import assert from 'node:assert/strict'
import dns from 'node:dns'
import { getEventListeners, once } from 'node:events'
import { test } from 'node:test'
import tls from 'node:tls'
import { setTimeout as delay } from 'node:timers/promises'
import { inspect } from 'node:util'
import { Worker } from 'node:worker_threads'
import * as coordd from '../coordd.mjs'
import { CoorddError, Locked, LockLost, WaitTimeout } from '../coordd.mjs'
import { aborted, cluster, plain, queued, sleep } from './cluster.mjs'

test('locks and IDs', { timeout: 180_000 }, async t => {
  const nodes = await cluster(t, 1)
  const { client, connect } = nodes
  const c = client(t, nodes.addresses, { ttl: 60 })
  const other = client(t, nodes.addresses.join(), { owner: 'other' })
  const state = async name => (await c.lockInfo(name)).state

  // A node also accepts plaintext from loopback, so a successful request proves nothing.
  await t.test('clients use TLS, a host name and a limited user', { skip: plain }, async t => {
    const { mock } = t.mock.method(tls, 'connect')
    await state('x')
    const sockets = mock.calls.map(call => call.result).filter(s => s.authorized && !s.destroyed)
    const connections = new Set(sockets.map(s => `${s.getProtocol()} ${s.servername}`))
    assert.deepEqual([...connections], ['TLSv1.3 localhost'])
    const foreign = client(t, nodes.addresses, { namespace: 'other' })
    await assert.rejects(foreign.lock('x'), coordd.Denied)
    const byIP = client(t, nodes.addresses[0].replace('localhost', '127.0.0.1'))
    await assert.rejects(byIP.lock('x'), { code: 'NOT_COORDD', message: /altnames/ })
  })

  await t.test('an absolute host name matches the certificate', { skip: plain }, async t => {
    const { lookup } = dns // only some systems resolve "localhost."
    const { mock } = t.mock.method(dns, 'lookup', (host, ...rest) =>
      lookup(host.replace(/\.$/, ''), ...rest))
    await client(t, nodes.addresses[0].replace('localhost', 'localhost.')).lockInfo('x')
    assert.ok(mock.calls.some(call => call.arguments[0] === 'localhost.'))
  })

  await t.test('a lock has one holder', async () => {
    const lock = await c.lock('orders/42', { metadata: { job: 'test' } })
    assert.equal(typeof lock.fence, 'bigint')
    assert(lock.valid() && lock.remaining() > 10 && lock.remaining() < 60)
    assert(!lock.lost && !lock.signal.aborted)
    lock.check()
    lock.signal.throwIfAborted()
    const { holders: [holder] } = await other.lockInfo('orders/42')
    assert.deepEqual([holder.fence, holder.metadata], [lock.fence, { job: 'test' }])

    await assert.rejects(other.tryLock('orders/42'), err =>
      err instanceof Locked && err.code === 'LOCKED' && err.details.fence === String(lock.fence))
    await assert.rejects(other.lock('orders/42', { wait: 0 }), Locked)
    await assert.rejects(other.lock('orders/42', { wait: '200ms' }),
      err => err instanceof WaitTimeout && err instanceof CoorddError)
    const next = other.lock('orders/42', { wait: 30 })
    await queued(c, 'orders/42')
    await lock.release()
    const second = await next
    assert(second.fence > lock.fence)
    await second.release()
    assert.equal(await state('orders/42'), 'FREE')
  })

  await t.test('a released lock is not lost', async () => {
    const lock = await c.lock('ended')
    let losses = 0
    lock.onLost(() => losses++)
    const abort = once(lock.signal, 'abort')
    await lock.release()
    await lock.release()
    await abort
    assert(!lock.valid() && lock.remaining() === 0 && !lock.lost && lock.signal.aborted)
    assert(lock.signal.reason instanceof LockLost)
    assert.throws(() => lock.check(), { name: 'LockLost', code: 'RELEASED' })
    assert.throws(() => lock.signal.throwIfAborted(), { name: 'LockLost', code: 'RELEASED' })
    lock.onLost(() => losses++)
    await (await other.tryLock('ended')).release()
    assert.equal(losses, 0)
  })

  await t.test('a lock renews itself, but not beyond maxHold', async () => {
    const renewed = await c.lock('renewed', { ttl: 3 })
    const limited = await c.lock('limited', { maxHold: 4 })
    let reason
    limited.onLost(err => { reason = err })
    const next = await other.lock('limited')
    assert(reason instanceof LockLost && reason.code === 'NOT_HELD' && limited.lost)
    renewed.check()
    assert.equal((await c.lockInfo('renewed')).holders[0].fence, renewed.fence)
    await Promise.all([renewed.release(), next.release()])
  })

  await t.test('shared locks and semaphores', async () => {
    const readers = await Promise.all([c.shared('table'), other.shared('table')])
    await assert.rejects(c.tryLock('table'), Locked)
    const permits = [await c.semaphore('pool', 3, { count: 2 }), await other.semaphore('pool', 3)]
    assert.deepEqual([readers[0].mode, permits[0].mode], ['SHARED', 'SEMAPHORE'])
    await assert.rejects(c.semaphore('pool', 3, { wait: 0 }), Locked)
    await assert.rejects(c.semaphore('pool', 4), { code: 'LIMIT_MISMATCH' })
    await Promise.all([...readers, ...permits].map(lock => lock.release()))
    await (await c.tryLock('table')).release()
  })

  await t.test('a cancelled wait leaves the queue', async () => {
    const lock = await c.lock('cancelled')
    const stop = new AbortController()
    const options = { signal: stop.signal, ttl: 600, metadata: { why: 'ä' } }
    const waiting = other.lock('cancelled', options)
    await queued(c, 'cancelled')
    options.metadata.why = 'changed during the wait'
    stop.abort(new Error('stop'))
    await assert.rejects(waiting, /stop/)
    await queued(c, 'cancelled', 0)
    await lock.release()
    await assert.rejects(other.lock('cancelled', { signal: stop.signal }), /stop/)
    assert.equal(await state('cancelled'), 'FREE')
  })

  await t.test('close notifies all holders before it releases a lock', async () => {
    const closing = connect(nodes.addresses)
    const locks = [await closing.lock('closed'), await closing.lock('closed too')]
    const rejected = assert.rejects(closing.lock('closed'), { code: 'CLOSED' })
    await queued(c, 'closed')
    const causes = []
    for (const lock of locks) {
      lock.onLost(err => {
        causes.push(err.cause.code)
        closing.close()
      })
    }
    const closed = closing.close()
    assert.deepEqual(causes, ['CLOSED', 'CLOSED'])
    assert(locks.every(lock => lock.lost && lock.signal.aborted))
    await Promise.all([closed, rejected])
    assert.deepEqual([await state('closed'), await state('closed too')], ['FREE', 'FREE'])
    await assert.rejects(closing.lock('closed'), { code: 'CLOSED' })
    await assert.rejects(closing.newUUID(), { code: 'CLOSED' })
  })

  await t.test('asyncDispose releases a lock and closes a client', async () => {
    const used = connect(nodes.addresses)
    const lock = await used.lock('used')
    await lock[Symbol.asyncDispose]()
    assert.equal(await state('used'), 'FREE')
    await used[Symbol.asyncDispose]()
    await assert.rejects(used.lock('used'), { code: 'CLOSED' })
  })

  await t.test('withLock releases after a result and after an error', async () => {
    assert.equal(await c.withLock('block', () => state('block')), 'HELD')
    await assert.rejects(c.withLock('block', { wait: 0 }, () => { throw new Error('own') }), /own/)
    assert.equal(await state('block'), 'FREE')
  })

  await t.test('concurrent blocks each keep their own hold', async () => {
    let inside = 0
    await Promise.all(Array.from({ length: 8 }, () => c.withLock('block', async (_, lock) => {
      assert.equal(++inside, 1)
      assert.equal((await c.lockInfo('block')).holders[0].fence, lock.fence)
      inside--
    })))
    const later = await c.withLock('block', async (_, lock) => {
      await lock.release()
      return c.lock('block')
    })
    assert.equal((await c.lockInfo('block')).holders[0].fence, later.fence)
    await later.release()
  })

  await t.test('withLock rejects after a loss, whatever the function does', async () => {
    const options = { maxHold: 2 }
    const { signal } = new AbortController()
    await Promise.all([
      c.withLock('returns', options, aborted),
      c.withLock('combined', { ...options, signal }, aborted),
      c.withLock('throws', options, signal => delay(60_000, undefined, { signal })),
      c.withLock('forced', (_, lock) => nodes.forceRelease(lock)),
    ].map(block => assert.rejects(block, { name: 'LockLost', code: 'NOT_HELD' })))
    assert.equal(getEventListeners(signal, 'abort').length, 0)
  })

  await t.test('an aborted block keeps its lock until the function ends', async () => {
    const stop = new AbortController()
    await assert.rejects(c.withLock('block', { signal: stop.signal }, async signal => {
      stop.abort(new Error('stop'))
      assert.equal(await state('block'), 'HELD')
      signal.throwIfAborted()
    }), /stop/)
    assert.equal(await state('block'), 'FREE')
  })

  await t.test('JSON has fences as strings, and no secret', async () => {
    const lock = await c.lock('json')
    const fence = String(lock.fence)
    const roundTrip = value => JSON.parse(JSON.stringify(value))
    assert.deepEqual(roundTrip(lock), { name: 'json', fence, mode: 'EXCLUSIVE' })
    assert.equal(roundTrip(await c.lockInfo('json')).holders[0].fence, fence)
    assert.equal(roundTrip(await other.tryLock('json').catch(err => err)).details.fence, fence)
    const secured = coordd.connect('http://user:hunter2@127.0.0.1:1')
    const all = [secured, secured.election('e'), secured.sequence('s'), secured.snowflake()]
    assert.doesNotMatch(JSON.stringify(all) + inspect(all, { depth: 9 }), /hunter2|Basic/)
    await lock.release()
  })

  await t.test('IDs and numbers are unique', async () => {
    const draw = (length, next) =>
      Promise.all(Array.from({ length }, (_, i) => next(i % 2 ? c : other)))
    assert.equal(new Set(await draw(2500, from => from.newUUID())).size, 2500)
    const [a, b] = [await c.newUUID7(), await c.newUUID7()]
    assert.match(a, /^[0-9a-f]{8}-[0-9a-f]{4}-7[0-9a-f]{3}-/)
    assert(a < b)

    const numbers = []
    for (let i = 0; i < 300; i++) numbers.push(...await draw(2, from => from.sequence('n').next()))
    assert.equal(new Set(numbers).size, 600)
    assert(numbers.every((n, i) => typeof n === 'bigint' && (i < 2 || n > numbers[i - 2])))
  })

  await t.test('snowflakes are unique, and never cached', async () => {
    const ids = (await Promise.all([c, other].map(from => from.snowflake().batch(2500)))).flat()
    assert.equal(new Set(ids).size, 5000)
    await sleep(5) // moves on to a later millisecond
    const newest = await other.snowflake().next()
    assert.equal(typeof newest, 'bigint')
    assert(await c.snowflake().next() > newest)
    await c.snowflake('named').next()
    assert(await nodes.api('/workers/named'))
    await assert.rejects(c.snowflake().batch(0), TypeError)
  })

  await t.test('int53 IDs are unique numbers', async () => {
    const ids = [await c.int53().next(), ...await other.int53().batch(2500)]
    assert.equal(new Set(ids.filter(Number.isSafeInteger)).size, 2501)
    assert.equal((await nodes.api('/workers/default-int53')).pool.workers, 64)
    await c.snowflake('wide').next()
    await assert.rejects(c.int53('wide').next(), { code: 'LIMIT_MISMATCH' })
    assert.throws(() => c.int53(''), TypeError)
  })

  await t.test('single IDs spread over remainders', async () => {
    for (const source of [c.snowflake(), c.int53()]) {
      const remainders = new Set()
      for (let i = 0; i < 400; i++) remainders.add(BigInt(await source.next()) % 16n)
      assert.equal(remainders.size, 16)
    }
  })

  await t.test('numbers above 2^53 are exact', async () => {
    assert(await nodes.api('/sequences/large?start=9007199254740993', 'POST'))
    const large = c.sequence('large')
    assert.deepEqual([await large.next(), await large.next()], [2n ** 53n + 1n, 2n ** 53n + 2n])
  })

  await t.test('two clients draw from a strict sequence in order', async () => {
    assert(await nodes.api('/sequences/strict?order=strict', 'POST'))
    const sessions = async () =>
      (await nodes.api('/sessions?limit=1000')).sessions.map(({ session }) => session)
    const before = await sessions()
    for (let i = 1; i <= 12; i++) {
      assert.equal(await (i % 2 ? c : other).sequence('strict').next(), BigInt(i))
    }
    assert.equal((await sessions()).filter(id => !before.includes(id)).length, 2)
  })

  await t.test('names are encoded', async () => {
    for (const name of ['..', '.', 'a/../b', 'ä b/😀', '%2F', '~x', 'a?b#c&d', 'x'.repeat(512)]) {
      const lock = await c.tryLock(name)
      assert.equal((await other.lockInfo(name)).holders[0].fence, lock.fence, name)
      await lock.release()
      assert.equal(await c.sequence(name).next(), 1n)
    }
    for (const name of ['a\0b', 'x'.repeat(513)]) {
      await assert.rejects(c.lock(name), { code: 'BAD_NAME' })
    }
  })

  await t.test('invalid arguments acquire nothing', async () => {
    const rejects = (call, start) => assert.rejects(call, RegExp(`^TypeError: ${start}`))
    for (const name of [undefined, null, 42, '', {}, '\ud800']) {
      await rejects(c.lock(name), 'the name of a lock')
    }
    for (const options of [10, null, '10']) await rejects(c.lock('x', options), 'options are an')
    for (const limit of [undefined, null, 0, 1.5, '3']) {
      await rejects(c.semaphore('x', limit), 'limit is a whole number')
    }
    await rejects(c.semaphore('x', 3, { count: 0 }), 'count is a whole number')
    await rejects(c.lock('x', { tll: 5 }), 'there is no option tll')
    await rejects(c.lock('x', { signal: new AbortController() }), 'signal is an AbortSignal')
    await rejects(c.withLock('x'), 'withLock takes a function')
    await rejects(c.withLock('x', { ttl: 5 }), 'withLock takes a function')
    await rejects(c.withLock('x', () => {}, { ttl: 5 }), 'withLock takes its options before')
    await assert.rejects(c.lock('x', { ttl: 0.01 }), { code: 'BAD_REQUEST' })
    assert.equal(await state('x'), 'FREE')
  })

  await t.test('clients and locks cannot be passed to another thread', async () => {
    const lock = await c.lock('threads')
    for (const workerData of [c, lock]) {
      assert.throws(() => structuredClone(workerData), /belongs to the thread/)
      assert.throws(() => new Worker('', { eval: true, workerData }), /belongs to the thread/)
    }
    await lock.release()
  })
})
