// How calls, waits and loops react to each class of error, shown with scripted nodes.

import assert from 'node:assert/strict'
import { readFileSync } from 'node:fs'
import { test } from 'node:test'
import { Denied, NoLeader } from '../coordd.mjs'
import { classify, responseError } from '../lib/errors.cjs'
import { aborted, defer, emptyProfile, until, warnings } from './cluster.mjs'
import { grant, rejection, released, scriptedNode } from './servers.mjs'

// This module needs the built-in modules, which the entry point loads.
const { leastPauses, loginRetry } = await import('../lib/policy.cjs')
const table = JSON.parse(readFileSync(new URL('../../testdata/errors.json', import.meta.url)))

const profile = emptyProfile()
const limit = { timeout: 120_000 }
const never = new Promise(() => {})
const busy = rejection(429, 'BUSY', true)
const throttled = turn => rejection(429, 'BUSY', true, { reason: 'rate_limit', expires_in: turn })
const quota = rejection(429, 'QUOTA')
const login = rejection(401, 'DENIED')
const notFound = [404, '404 page not found']

function healthy({ method, path }) {
  if (path === '/ids') return [200, { ids: ['7'] }]
  if (path === '/sessions') return [200, { session: '1' }]
  if (path.endsWith('/alloc')) return [200, { lo: '1', step: '1', count: '1' }]
  if (path.endsWith('/done')) return [200, { name: 'x', key: 'k', state: 'DONE' }]
  if (method === 'DELETE') return released('x')
  return grant('x', { expires_in: '3000s', ...path === '/jobs/x' && { key: 'k', state: 'RUN' } })
}

/** Returns a client that has reached its node. `script` then handles all but the releases. */
async function connected(t, script, options) {
  let current = healthy
  const node = await scriptedNode(t, profile, request =>
    request.method === 'DELETE' ? released('x') : current(request))
  const c = profile.client(t, node.address, options)
  await until('the client reaches the node', () => c.snowflake().next().catch(() => false))
  const earlier = node.sent('POST').length
  current = script
  return { c, node, posts: () => node.sent('POST').slice(earlier) }
}

/** Returns a script that sends these responses, and is healthy afterwards. */
const first = (...responses) => request => responses.shift() ?? healthy(request)

const calls = [
  c => c.tryLock('x'),
  c => c.snowflake().next(),
  c => c.sequence('x').next(),
  c => c.once('x', { key: 'k', wait: 0 }, () => {}),
]
const waits = [
  (c, options) => c.withLock('x', options, () => {}),
  (c, options) => c.once('x', { key: 'k', ...options }, () => {}),
  (c, options) => c.election('x').run('', () => {}, options),
]

test('each error has the class of the shared table', () => {
  assert(table.classes.length > 0)
  for (const { class: want, code, status, retryable = false, reason } of table.classes) {
    const err = responseError({ code, message: code, retryable, details: { reason } }, status)
    assert.equal(classify(err), want, `the class of ${code} (status ${status}, reason ${reason})`)
  }
})

test('the constants are those of the shared table', () => {
  assert.deepEqual({ least_pauses: leastPauses.map(ms => ms / 1000) }, table.throttled)
  assert.equal(loginRetry / 1000, table.login_retry_seconds)
})

test('a foreign response is an outage once the client has reached coordd', limit, async t => {
  for (const operation of [...calls, ...waits]) {
    const { c } = await connected(t, first(notFound, [302, 'moved']))
    await operation(c)
  }
  const { c } = await connected(t, () => notFound, { timeout: 2 })
  await assert.rejects(c.tryLock('x'), NoLeader)
})

test('a standby outlasts a foreign response after its first wait was dropped', limit, async t => {
  const node = await scriptedNode(t, profile, first('reset', notFound))
  assert.equal(await profile.client(t, node.address).election('x').run('', () => 1), 1)
})

test('BUSY is retried until the limit, and then reported', limit, async t => {
  const operations = [...calls, ...waits.map(wait => c => wait(c, { wait: 5 }))]
  await Promise.all(operations.map(async operation => {
    let script = () => {
      script = () => busy
      return 'reset'
    }
    const { c, posts } = await connected(t, () => script(), { timeout: 5 })
    await assert.rejects(operation(c), { code: 'BUSY', retryable: true }, String(operation))
    assert(posts().length > 2, `${operation} sent ${posts().length} requests, want retries`)
  }))
})

test('a throttled call retries at one node while its turn is in time', limit, async t => {
  await Promise.all(calls.map(async call => {
    const turns = Array(5).fill(throttled('0.100s'))
    const node = await scriptedNode(t, profile, first(...turns, throttled('9000s')))
    const other = await scriptedNode(t, profile, healthy)
    const c = profile.client(t, [node.address, other.address])
    await assert.rejects(call(c), { code: 'BUSY' })
    await c.close()
    const requests = [...node.sent('POST'), ...node.sent('DELETE')]
    assert.deepEqual(requests.map(request => request.throttled), [...'012345'],
      `Coordd-Throttled of each request of ${call}`)
    for (const [i, least] of [100, 250, 1250, 1250, 1250].entries()) {
      const pause = requests[i + 1].time - requests[i].time
      assert(pause > least - 20, `${call} paused for ${pause} ms, want at least ${least} ms`)
    }
  }))
})

test('a call succeeds after rejections of each step', limit, async t => {
  const turn = throttled('0.001s')
  const { c } = await connected(t, first(turn, turn, undefined, turn, turn))
  assert.equal(await c.sequence('x').next(), 1n)
})

test('a throttled call reports BUSY at its timeout', limit, async t => {
  await Promise.all(calls.map(async call => {
    const { c } = await connected(t, () => throttled('0.100s'), { timeout: 4 })
    await assert.rejects(call(c), { code: 'BUSY' }, String(call))
  }))
})

test('a call that shares a throttled draw has its own timeout', limit, async t => {
  let limited = true
  const { c, posts } = await connected(t,
    request => limited ? throttled('1.5s') : healthy(request), { timeout: 8 })
  const ids = c.snowflake()
  let failed = false
  const early = assert.rejects(ids.next(), { code: 'BUSY' }).finally(() => {
    failed = true
    limited = false
  })
  await until('the first call has used half of its time', () => posts().length >= 4 || failed)
  const joined = !failed
  const [id] = await Promise.all([ids.next(), early])
  assert.equal(id, 7n, 'the ID of the later call')
  const [rejected, admitted] = posts().slice(-2)
  const pause = admitted.time - rejected.time
  assert(!joined || pause > 1480, `the later call paused for ${pause} ms, want at least 1500 ms`)
})

test('a turn after the limit is reported at once', limit, async t => {
  for (const operation of [...calls, ...waits.map(wait => c => wait(c, { wait: '10m' }))]) {
    const { c, posts } = await connected(t, () => throttled('900s'), { timeout: '10m' })
    await assert.rejects(operation(c), { code: 'BUSY' })
    assert.equal(posts().length, 1, `requests of ${operation}`)
  }
})

test('a throttled wait delays no release, and ends with its signal', limit, async t => {
  const { c, node, posts } = await connected(t, first(undefined, throttled('900s')))
  const lock = await c.lock('x')
  const stop = new AbortController()
  const ended = assert.rejects(c.lock('x', { signal: stop.signal }), /stop/)
  await until('the wait is throttled', () => posts().length === 2)
  await lock.release()
  assert.equal(node.sent('DELETE').length, 1, 'releases')
  stop.abort(new Error('stop'))
  await ended
})

test('a wait reports each cause once, and keeps its key', limit, async t => {
  const messages = warnings(t, 'COORDD_RETRY')
  const turns = Array(4).fill(throttled('0.001s'))
  for (const wait of waits) {
    const { c, posts } = await connected(t, first(busy, login, busy, login, ...turns))
    await wait(c)
    const causes = messages.splice(0).map(message => /retrying: (\w+)/.exec(message)?.[1])
    assert.deepEqual(causes, ['BUSY', 'DENIED', 'BUSY'], `warnings of ${wait}`)
    const keys = new Set(posts().map(({ key }) => key).filter(Boolean))
    assert.equal(keys.size, 1, `keys of ${wait}`)
  }
})

test('a standby reports a frozen node, also without a TLS handshake', limit, async t => {
  const messages = warnings(t, 'COORDD_OUTAGE')
  const { c, node } = await connected(t, () => never, { timeout: 2 })
  node.freeze()
  const ended = assert.rejects(c.election('x').campaign(), { code: 'CLOSED' })
  await until('the standby warns', () => messages.length)
  await Promise.all([c.close(), ended])
})

test('QUOTA ends calls, waits and a first campaign', limit, async t => {
  for (const operation of [...calls, ...waits]) {
    const { c } = await connected(t, first(quota))
    await assert.rejects(operation(c), { code: 'QUOTA' }, String(operation))
  }
})

test('run outlasts QUOTA once it has been queued', limit, async t => {
  const { c } = await connected(t, first('reset', quota, quota))
  assert.equal(await c.election('x').run('', () => 1), 1)
})

test('run outlasts QUOTA once it has been elected, and reports it in each term', limit, async t => {
  const messages = warnings(t, 'COORDD_RETRY')
  const term = [undefined, rejection(409, 'NOT_HELD'), quota, quota]
  const { c } = await connected(t, first(...term, ...term))
  let terms = 0
  await c.election('x').run('', async (signal, leadership) => {
    if (++terms === 3) return
    await leadership.proclaim('').catch(() => {})
    await aborted(signal)
  })
  const causes = messages.map(message => /QUOTA|NOT_HELD/.exec(message)?.[0])
  assert.deepEqual(causes, ['NOT_HELD', 'QUOTA', 'NOT_HELD', 'QUOTA'], 'causes in the warnings')
})

test('a wait queues again after a lost session', limit, async t => {
  for (const wait of waits) {
    const { c } = await connected(t, first(rejection(410, 'SESSION_EXPIRED')))
    await wait(c)
  }
})

test('a rejected login ends a call, and a wait without an earlier login', limit, async t => {
  for (const call of calls) {
    const { c } = await connected(t, first(login))
    await assert.rejects(call(c), Denied)
  }
  for (const wait of waits) {
    const node = await scriptedNode(t, profile, () => login)
    await assert.rejects(wait(profile.client(t, node.address)), Denied)
  }
})

test('a wait tells a revoked login from a missing permission', limit, async t => {
  const denied = rejection(403, 'DENIED')
  for (const wait of waits) {
    await wait((await connected(t, first(denied, login))).c)
    await assert.rejects(wait((await connected(t, () => denied)).c), Denied)
  }
})

test('waits and loops retry a rejected login for 30 s', limit, async t => {
  await Promise.all([...waits, c => c.election('x').observe().next()].map(async operation => {
    const { c } = await connected(t, () => login, { timeout: 5 })
    const began = performance.now()
    await assert.rejects(operation(c), Denied)
    const took = performance.now() - began
    assert(took >= loginRetry, `${operation} ended after ${took} ms, want ${loginRetry} ms`)
  }))
})

// The timeout exceeds the test's limit, so a step with its own timeout fails the test.
test('the limit of a wait covers all of its steps', limit, async t => {
  const oncePerHour = (c, options) => c.once('x', { per: '1h', ...options }, () => {})
  const lateGrant = ({ method }) => method === 'POST' ? grant('x', { expires_in: '0s' }) : never
  await Promise.all([
    ...[...waits, oncePerHour].map(wait => [wait, () => never]),
    [waits[0], lateGrant],
  ].map(async ([wait, script]) => {
    let recover
    const recovered = new Promise(resolve => { recover = () => resolve(released('x')) })
    const node = await scriptedNode(t, profile, request =>
      request.method === 'DELETE' ? recovered : script(request))
    const c = profile.client(t, node.address, { timeout: '1h' })
    defer(t, recover) // the client's close waits for the withdrawal
    await assert.rejects(wait(c, { wait: 1 }), NoLeader, String(wait))
    const acquires = node.sent('POST').filter(({ params }) => params.wait === '0ms')
    assert.equal(acquires.length, 0, `last attempts of ${wait}`)
  }))
})

test('queued proclamations share one timeout', limit, async t => {
  const { c } = await connected(t, request => request.method === 'PUT' ? never : healthy(request),
    { timeout: 2 })
  const leadership = await c.election('x').campaign()
  // One timeout each, or even half a second each, would exceed the test's limit.
  const proclamations = Array.from({ length: 500 }, () => leadership.proclaim('a'))
  await Promise.all(proclamations.map(proclaimed => assert.rejects(proclaimed, NoLeader)))
})

test('a sequence shortens its ranges for a released node', limit, async t => {
  let next = 1
  const { c, posts } = await connected(t, request => {
    const { method, path, params: { count } } = request
    if (method === 'GET') return [200, { sequence: { name: 'x', max_range: '10' } }]
    if (!path.endsWith('/alloc')) return healthy(request)
    if (count > 10) return rejection(413, 'COUNT_TOO_LARGE')
    next += count
    return [200, { lo: String(next - count), step: '1', count: String(count) }]
  })
  const numbers = await Promise.all(Array.from({ length: 100 }, () => c.sequence('x').next()))
  assert.equal(new Set(numbers).size, 100, 'distinct numbers')
  assert.equal(posts().filter(({ params }) => params.count > 10).length, 1, 'rejected requests')
})
