// Frozen and slow nodes. Every timeout exceeds the tests' limit, so only a probe causes a retry.

import assert from 'node:assert/strict'
import net from 'node:net'
import { test } from 'node:test'
import { cluster, defer, emptyProfile, queued, sleep, suspend, until } from './cluster.mjs'
import { grant, listen, released, scriptedNode } from './servers.mjs'

const profile = emptyProfile()
const limit = { timeout: 60_000 }
const patient = { timeout: '3000s', ttl: '3000s' }
const never = new Promise(() => {})

function healthy({ method, path }) {
  if (path === '/ids') return [200, { ids: ['7'] }]
  if (path.endsWith('/done')) return [200, { name: 'x', key: 'k', state: 'DONE' }]
  if (method === 'DELETE' || path.endsWith('/fail')) return released('x')
  return grant('x', { expires_in: '3000s', ...path === '/jobs/x' && { key: 'k', state: 'RUN' } })
}

/** Returns scripted nodes, and a client that uses them in this order. */
async function setUp(t, ...scripts) {
  const nodes = await Promise.all(scripts.map(script => scriptedNode(t, profile, script)))
  for (const node of nodes) node.probeStatus = 200
  return { nodes, c: profile.client(t, nodes.map(node => node.address), patient) }
}

function probed(node, count) {
  const wanted = node.probes + count
  return until(`the node has received ${wanted} probes`, () => node.probes >= wanted)
}

const acquireKeys = (...nodes) => new Set(nodes.flatMap(node => node.sent('POST')).map(r => r.key))

test('a first request leaves a frozen node', limit, async t => {
  for (const operation of [
    c => c.withLock('x', () => {}),
    c => c.withLock('x', { wait: 0 }, () => {}),
    c => c.snowflake().next(),
    c => c.once('x', { key: 'k' }, () => {}),
  ]) {
    const { nodes, c } = await setUp(t, healthy, healthy)
    nodes[0].freeze()
    await operation(c)
    assert(nodes[1].sent('POST').length, `the second node received no request for ${operation}`)
  }
})

test('a release skips two frozen nodes', limit, async t => {
  const { nodes, c } = await setUp(t, healthy, healthy, healthy)
  const lock = await c.lock('x')
  nodes[0].freeze()
  nodes[1].freeze()
  await lock.release()
  assert.equal(nodes[1].sent('DELETE').length, 0, 'releases at the second frozen node')
  assert(nodes[2].sent('DELETE').length, 'the healthy node received no release')
})

test('a handshake leaves a frozen node', limit, async t => {
  const silent = profile.url(await listen(t, net.createServer()))
  const node = await scriptedNode(t, profile, healthy)
  node.probeStatus = 200
  assert.equal(await profile.client(t, [silent, node.address], patient).snowflake().next(), 7n)
})

test('waiters share probes, and leave their node only when it freezes', limit, async t => {
  const { nodes: [first, second], c } = await setUp(t, () => never, healthy)
  let thaw
  const thawed = new Promise(resolve => { thaw = resolve })
  second.onProbe = () => thawed // a probe that load delays must not move the waiters
  const began = performance.now()
  const waiters = Array.from({ length: 10 }, () => c.lock('x'))
  await until('all waiters are queued', () => first.sent('POST').length >= 10)
  await probed(first, 4)
  assert.equal(first.sent('POST').length + second.sent('POST').length, 10, 'acquires of 10 waiters')
  const allowed = 1 + (performance.now() - began) / 200
  assert(first.probes <= allowed, `the node received ${first.probes} probes, want ${allowed}`)
  first.freeze()
  thaw()
  await Promise.all(waiters)
  assert.equal(acquireKeys(first, second).size, 10, 'keys of 10 waiters')
})

test('a proclamation is not sent to a frozen node', limit, async t => {
  const { nodes, c } = await setUp(t, healthy, healthy)
  const leadership = await c.election('x').campaign('a')
  nodes[0].freeze()
  await leadership.proclaim('b')
  assert.deepEqual(nodes.map(node => node.sent('PUT').length), [0, 1], 'proclamations per node')
})

test('a proclamation passes a proxy that drops probes', limit, async t => {
  const { nodes: [node], c } = await setUp(t, healthy)
  node.probeStatus = 'reset'
  const leadership = await c.election('x').campaign('a')
  const proclaimed = leadership.proclaim('b')
  await until('the node has received the proclamation', () => node.sent('PUT').length)
  await proclaimed
})

test('a slow proclamation is not repeated', limit, async t => {
  const { nodes: [node], c } = await setUp(t, async request => {
    if (request.method === 'PUT') await probed(node, 8)
    return healthy(request)
  })
  const leadership = await c.election('x').campaign('a')
  await leadership.proclaim('b')
  assert.equal(node.sent('PUT').length, 1, 'number of proclamations')
})

test('a waiter leaves a node that was slow before it froze', limit, async t => {
  const { nodes: [first, second], c } = await setUp(t, () => never, healthy)
  first.onProbe = () => sleep(800)
  second.probeStatus = 503
  const waiter = c.lock('x')
  await probed(first, 2)
  first.freeze()
  second.probeStatus = 200
  await waiter
  assert.equal(acquireKeys(first, second).size, 1, "keys of the acquire's attempts")
})

test('a distant cluster responds', limit, async t => {
  const delayed = request => sleep(1200).then(() => healthy(request))
  for (const count of [1, 3]) {
    const { nodes, c } = await setUp(t, ...Array(count).fill(delayed))
    for (const node of nodes) node.onProbe = () => sleep(600)
    assert.equal(await c.withLock('x', () => count), count)
  }
})

test('a balancer sends a request to a frozen node', limit, async t => {
  const { nodes, c } = await setUp(t, (request, n) => n === 1 ? never : healthy(request))
  await c.withLock('x', () => {})
  assert.equal(acquireKeys(...nodes).size, 1, "keys of the acquire's attempts")
})

test('a node behind a balancer freezes under a waiter', limit, async t => {
  let script = () => never
  const { nodes: [node], c } = await setUp(t, request => script(request))
  const waiter = c.lock('x')
  await until('the waiter has retried once', () => node.sent('POST').length > 1)
  script = healthy
  node.onProbe = () => node.probes % 3 || never
  await waiter
  assert.equal(acquireKeys(node).size, 1, "keys of the acquire's attempts")
})

test('a waiter and an observer leave a stopped node', { timeout: 300_000 }, async t => {
  const nodes = await cluster(t)
  const node = await until('there is a follower', async () =>
    (await nodes.api('/status'))?.nodes.find(({ role }) => role === 'follower'))
  const others = nodes.addresses.filter(address => address !== node.http_url)
  const c = nodes.client(t, others)
  const exposed = nodes.client(t, [node.http_url, ...others], patient)
  const held = await c.election('x').campaign('a')
  const leaders = exposed.election('x').observe()
  assert.equal((await leaders.next()).value.text, 'a')
  const first = exposed.election('x').campaign('b')
  await queued(c, 'x')
  const second = c.election('x').campaign('c')
  await queued(c, 'x', 2)
  await suspend(Number(node.pid))
  defer(t, () => process.kill(Number(node.pid), 'SIGCONT'))
  await held.resign()
  assert.equal((await leaders.next()).value.text, 'b')
  await leaders.return()
  const leadership = await first
  assert.equal(leadership.fence, held.fence + 1n, 'fence of the first waiter')
  await leadership.resign()
  await (await second).resign()
})

test('a release names the key of an acquire only if it was sent once', limit, async t => {
  for (const operation of [
    c => c.withLock('x', () => {}),
    c => c.election('x').run('a', () => {}),
    c => c.once('x', { key: 'k' }, () => {}),
    c => assert.rejects(c.once('x', { key: 'k' }, () => assert.fail('abandoned')), /abandoned/),
  ]) {
    for (const resets of [0, 1]) {
      const { nodes: [node], c } = await setUp(t, (request, n) =>
        request.key && n <= resets ? 'reset' : healthy(request))
      node.probeStatus = 501 // load must not cause a retry
      await operation(c)
      const requests = [...node.sent('POST'), ...node.sent('DELETE')]
      const expected = resets ? [undefined, undefined, undefined] : [undefined, requests[0].key]
      assert.deepEqual(requests.map(request => request.releasedKey), expected,
        `Idempotency-Release of each request of ${operation} after ${resets} resets`)
    }
  }
})
