// Addresses at which POST /operations is missing, blocked or buffered.

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { cluster, defer, queued, sleep, until } from './cluster.mjs'
import { countConnections, recordingProxy, times } from './proxy.mjs'
import { rejection } from './servers.mjs'

test('the route of shared requests', { timeout: 600_000 }, async t => {
  const nodes = await cluster(t, 1)
  const rival = nodes.client(t, nodes.addresses, { ttl: '1h' })

  /** Returns a client whose shared requests get `action` from a proxy. */
  async function behind(t, action) {
    const proxy = await recordingProxy(t, nodes)
    proxy.intercept = ({ shared }) => shared ? action : undefined
    return { proxy, c: nodes.client(t, proxy.address, { ttl: 60, timeout: 120 }) }
  }

  for (const [what, action] of Object.entries({
    'a released node': rejection(404, 'NOT_FOUND'),
    'a forbidden path': [403, 'forbidden'],
    'a limit on bodies': [413, 'too large'],
    "another service's page": [200, {}],
    "a proxy's login": [401, 'log in'],
    "a proxy's error": [502, 'bad gateway'],
    'a closed connection': 'reset',
    'a silent proxy': 'hang',
    'a buffering proxy': 'buffer',
  })) {
    await t.test(`waits use their own connections behind ${what}`, async t => {
      const { proxy, c } = await behind(t, action)
      const name = i => `${what.replace(/\W/g, '-')}/${i}`
      const held = await times(40, i => rival.lock(name(i)))
      const waits = held.map(lock => c.withLock(lock.name, () => {}))
      const open = () => proxy.requests.filter(r => r.method === 'POST' && !r.shared && !r.closed)
      await until('each wait has its own request', () => open().length === held.length)
      await times(held.length, i => queued(rival, name(i)))
      await held[0].release()
      await waits[0]
      await Promise.all([...held.map(lock => lock.release()), ...waits])
    })
  }

  await t.test('free locks need few connections without the route', async t => {
    const { proxy, c } = await behind(t, [404, 'not found'])
    const connections = countConnections(t, proxy.address)
    const began = performance.now()
    await times(500, i => c.withLock(`free/${i}`, () => {}))
    const allowed = 32 + 10 * (performance.now() - began) / 50
    assert(connections.peak <= allowed, `the client had ${connections.peak} connections, ` +
      `want at most ${allowed}`)
  })

  await t.test('overdue renewals get more connections without the route', async t => {
    const { proxy, c } = await behind(t)
    let resume
    const resumed = new Promise(resolve => { resume = resolve })
    defer(t, resume)
    // The lane's own connections would need longer than the TTL for one round of renewals.
    proxy.intercept = ({ shared, method }) => {
      if (shared || method === 'HEAD') return [shared ? 404 : 501]
      return method === 'PUT' ? Promise.race([resumed, sleep(3000)]) : undefined
    }
    const locks = await times(150, i => c.lock(`slow/${i}`, { ttl: 20 }))
    const renewing = () => proxy.requests.filter(r => r.method === 'PUT' && !r.closed).length
    await until('more than 32 renewals are in flight', () => renewing() > 32)
    resume()
    await until('all locks are renewed', () => proxy.sent('PUT').length >= 150 && !renewing())
    for (const lock of locks) lock.check()
  })

  await t.test('BUSY rejects calls, and releases are resent alone', async t => {
    const proxy = await recordingProxy(t, nodes)
    const c = nodes.client(t, proxy.address, { ttl: '1h' })
    const locks = await times(20, i => c.lock(`busy/${i}`))
    const turn = { reason: 'rate_limit', expires_in: '9000s' }
    proxy.intercept = ({ shared }) => shared ? rejection(429, 'BUSY', true, turn) : undefined
    await times(20, i => assert.rejects(c.lockInfo(`busy/${i}`), { code: 'BUSY' }))
    await Promise.all(locks.map(lock => lock.release()))
    const states = await times(20, async i => (await rival.lockInfo(`busy/${i}`)).state)
    assert.deepEqual(new Set(states), new Set(['FREE']), 'states after the releases')
  })

  await t.test("a node's failure does not disable the route", async t => {
    const { proxy, c } = await behind(t)
    let failures = 5
    proxy.intercept = ({ shared }) =>
      shared && failures-- > 0 ? rejection(503, 'NOT_LEADER', true) : undefined
    await times(20, i => c.lockInfo(`failure/${i}`))
    const before = proxy.requests.length
    await times(20, i => c.lockInfo(`failure/${i}`))
    assert(proxy.requests.slice(before).some(({ shared }) => shared),
      'the client sent only plain requests, want a shared one')
  })

  await t.test('a repeated poll is no retry', async t => {
    const { proxy, c } = await behind(t)
    proxy.intercept = ({ method }) => method === 'HEAD' ? [501] : undefined // causes no retry
    const held = await rival.lock('polled')
    const wait = c.withLock('polled', { ttl: 5 }, () => {})
    await until('the wait has polled three times', () => proxy.sent('POST').length >= 3)
    await held.release()
    await wait
    const keys = new Set(proxy.sent('POST').map(({ headers }) => headers['idempotency-key']))
    assert.deepEqual([...keys], [proxy.sent('DELETE')[0].headers['idempotency-release']],
      'the keys of the polls, and of the release')
  })
})
