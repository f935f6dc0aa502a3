// How the client treats unusual responses and outages, shown with scripted nodes.

import assert from 'node:assert/strict'
import { once } from 'node:events'
import net from 'node:net'
import { pipeline } from 'node:stream'
import { test } from 'node:test'
import { Locked, NoLeader, WaitTimeout } from '../coordd.mjs'
import { aborted, emptyProfile, freePorts, plain, sleep, until, warnings } from './cluster.mjs'
import { grant, listen, rejection, released, scriptedNode } from './servers.mjs'

const profile = emptyProfile()
const { client, connect } = profile
const limit = { timeout: 60_000 }
const noLeader = rejection(503, 'NOT_LEADER', true)
const unknownOutcome = rejection(504, 'TIMEOUT', true)

test('a response to another request is rejected', limit, async t => {
  const lock = c => c.tryLock('x')
  const job = c => c.once('x', { key: 'k' }, () => assert.fail('the job ran'))
  for (const [call, response] of [
    [lock, grant('other')],
    [lock, grant('x', { mode: 'SHARED' })],
    [lock, grant('x', { token: undefined })],
    [lock, grant('x', { fence: 'seven' })],
    [lock, grant('x', { expires_in: 'soon' })],
    [lock, [404, 'not found']],
    [lock, [404, { error: { code: 404, message: 'no' } }]],
    [c => c.election('x').campaign('v'), grant('other')],
    [c => c.election('x').leader(), grant('x')],
    [c => c.election('x').observe().next(), grant('x')],
    [job, grant('x', { state: 'RUN', key: 'other' })],
    [job, [200, { name: 'other', state: 'DONE', key: 'k' }]],
    [c => c.lockInfo('x'), [200, { lock: { name: 'other', holders: [] } }]],
    [c => c.newUUID(), [200, { ids: [] }]],
    [c => c.newUUID(), [200, { ids: ['1'] }]],
    [c => c.newUUID7(), [200, { ids: ['00000000-0000-8000-84e5-a80000050bc3'] }]],
    [c => c.snowflake().next(), [200, { ids: ['1', '2'] }]],
    [c => c.int53().next(), [200, { ids: ['9007199254740993'] }]],
    [c => c.sequence('x').next(), [200, { session: '1', lo: '1', step: '1', count: '9' }]],
  ]) {
    const node = await scriptedNode(t, profile, () => response)
    await assert.rejects(call(client(t, node.address)),
      err => err.code === 'NOT_COORDD' && !err.message.includes('SECRET'), String(call))
  }
})

test('a renewal of another fence does not extend the lease', limit, async t => {
  const node = await scriptedNode(t, profile, ({ method }) =>
    grant('x', method === 'POST' ? { expires_in: '3s' } : { fence: '8' }))
  const lock = await client(t, node.address).lock('x').catch(err => err)
  if (lock.signal) await aborted(lock.signal)
  // On a slow machine, the first renewal is part of the acquisition.
  assert.equal((lock.signal?.reason.cause ?? lock).code, 'NOT_COORDD')
})

test('a renewal follows renew_offset', limit, async t => {
  const held = grant('x', { expires_in: '5.97s', renew_offset: '1.000s' })
  const node = await scriptedNode(t, profile, ({ method }) =>
    method === 'DELETE' ? released('x') : held)
  await client(t, node.address).lock('x')
  await until('a renewal comes well before a third of the lease', () => {
    const [earlier, later] = node.sent('PUT').slice(-2)
    return later && later.time - earlier.time < 1500
  })
})

test('a renewal reaches a healthy node after an election and two silent nodes', limit, async t => {
  const never = new Promise(() => {})
  const held = grant('x', { expires_in: '12s' })
  const nodes = []
  for (const silent of [true, true, true, false, false]) { // the first node waits for a leader
    nodes.push(await scriptedNode(t, profile, ({ method }) =>
      method === 'DELETE' ? released('x') : method === 'PUT' && silent ? never : held))
  }
  const lock = await client(t, nodes.map(node => node.address)).lock('x')
  await until('a healthy node receives the renewal', () => lock.lost || nodes[3].sent('PUT').length)
  assert.equal(lock.lost, false, 'the lease expired before the client tried the fourth node')
})

test('WRONG_CLUSTER ends a hold at once', limit, async t => {
  const node = await scriptedNode(t, profile, ({ method }) =>
    method === 'POST' ? grant('x', { expires_in: '600s' }) : rejection(409, 'WRONG_CLUSTER'))
  const leadership = await client(t, node.address).election('x').campaign('a')
  await assert.rejects(leadership.proclaim('b'), { name: 'LockLost' })
  assert(leadership.lost)
  assert.equal(leadership.signal.reason.cause.code, 'WRONG_CLUSTER')
})

test('a rejection after an unanswered attempt cancels the key', limit, async t => {
  for (const [first, cancels] of [['reset', 1], [unknownOutcome, 1], [noLeader, 0]]) {
    for (const [wait, last, type] of [
      [0, rejection(423, 'LOCKED'), Locked],
      [0.001, rejection(409, 'WAIT_TIMEOUT'), WaitTimeout],
    ]) {
      const node = await scriptedNode(t, profile, ({ method }, n) =>
        method === 'DELETE' ? released('x') : n === 1 ? first : last)
      const c = client(t, node.address)
      await assert.rejects(c.lock('x', { wait }), type)
      await c.close()
      const [{ key, params }] = node.sent('POST')
      assert.deepEqual(node.sent('DELETE').map(request => [request.key, request.params]),
        Array(cancels).fill([key, params]))
    }
  }
})

test('NOT_LEADER does not hide an attempt that may have been executed', limit, async t => {
  const node = await scriptedNode(t, profile, ({ method }, n) =>
    method === 'DELETE' ? released('x') : n === 1 ? unknownOutcome : noLeader)
  await assert.rejects(client(t, node.address, { timeout: 1 }).tryLock('x'), { code: 'TIMEOUT' })
  assert(node.sent('POST').length > 1)
})

test('a wait outlasts a cluster without a leader, under one key', limit, async t => {
  const node = await scriptedNode(t, profile, ({ method }, n) =>
    method === 'DELETE' ? released('x') : n <= 9 ? noLeader : grant('x'))
  const lock = await client(t, node.address, { timeout: 1.5 }).lock('x') // 9 backoffs: 2.6 s
  assert.equal(lock.fence, 7n)
  assert.equal(new Set(node.sent('POST').map(({ key }) => key)).size, 1)
  await lock.release()
})

test('a wait skips a node that completes no connection', limit, async t => {
  const hanging = profile.url(await listen(t, net.createServer())).replace('http:', 'https:')
  const node = await scriptedNode(t, profile, ({ method }) =>
    method === 'DELETE' ? released('x') : grant('x'))
  assert.equal(await client(t, [hanging, node.address], { timeout: 4 }).withLock('x', () => 1), 1)
})

test('a wait with a short TTL outlasts a slow handshake', { ...limit, skip: plain }, async t => {
  const node = await scriptedNode(t, profile, ({ method }) =>
    method === 'DELETE' ? released('x') : grant('x'))
  const port = await listen(t, net.createServer(async downstream => {
    downstream.on('error', () => {}) // the client abandons connections
    await sleep(500) // longer than a third of the TTL
    if (downstream.destroyed) return
    const upstream = net.connect(new URL(node.address).port, '127.0.0.1')
    pipeline(downstream, upstream, downstream, () => upstream.destroy())
  }))
  assert.equal(await client(t, profile.url(port), { ttl: 1 }).withLock('x', () => 1), 1)
})

test('a wait that ends during an outage reports the outage', limit, async t => {
  const node = await scriptedNode(t, profile, () => noLeader)
  const c = client(t, node.address, { timeout: 0.3 })
  await Promise.all([
    c.lock('x', { wait: 0.5 }),
    c.election('x').campaign('v', { wait: 0.5 }),
    c.once('x', { per: '1h', wait: 0.5 }, () => {}),
    c.once('x', { per: '1h', wait: 0 }, () => {}),
  ].map(call => assert.rejects(call, NoLeader)))
})

test('without a reachable node, a lock fails; elections and jobs keep waiting', limit, async t => {
  const messages = warnings(t, 'COORDD_OUTAGE')
  const [port] = await freePorts(t, 1)
  const c = client(t, profile.url(port), { timeout: 0.3 })
  await assert.rejects(c.lock('x'), { name: 'NoLeader', message: /ECONNREFUSED/ })
  const stop = new AbortController()
  const { signal } = stop
  const calls = [
    c.election('x').campaign('v', { signal }),
    c.election('x').observe({ signal }).next(),
    c.once('x', { key: 'k', signal }, () => {}),
    c.once('x', { cron: '@daily', signal }, () => {}),
  ].map(call => assert.rejects(call, /stop/))
  await until('each call has reported the outage', () => messages.length === calls.length)
  stop.abort(new Error('stop'))
  await Promise.all(calls)
})

test('a wait continues for the timeout after the last node is gone', limit, async t => {
  const ports = await freePorts(t, 2)
  await Promise.all([2900, 4000].map(async (lifetime, i) => { // the second node gets a retry
    const node = profile.httpServer(() => {}).listen(ports[i], '127.0.0.1')
    await once(node, 'listening')
    const c = connect(profile.url(node.address().port), { timeout: 3 })
    const failed = assert.rejects(c.lock('x', { wait: 600 }), NoLeader)
    await once(node, 'request')
    await sleep(lifetime)
    const gone = performance.now()
    node.close()
    node.closeAllConnections()
    await failed
    assert(performance.now() - gone > 2000) // a lower bound, which load cannot break
    await c.close()
  }))
})

test('a job does not start on an expired grant', limit, async t => {
  const node = await scriptedNode(t, profile, ({ method }, n) => method === 'DELETE'
    ? released('x')
    : grant('x', { state: n === 1 ? 'RUN' : 'DONE', key: 'k', expires_in: '0.000s' }))
  const result = await client(t, node.address).once('x', { key: 'k' }, () => assert.fail('ran'))
  assert.equal(result.ran, false)
  assert.equal(node.sent('DELETE').length, 1)
})

test('a job reports a mark that is lost or unconfirmed', limit, async t => {
  for (const [response, name, code, message] of [
    [rejection(409, 'NOT_HELD'), 'LockLost', 'NOT_HELD', /ran, but was not marked/],
    [noLeader, 'CoorddError', 'NOT_LEADER', /ran, but was not marked/],
    [unknownOutcome, 'CoorddError', 'OUTCOME_UNKNOWN', /ran, but its mark is unconfirmed/],
  ]) {
    const node = await scriptedNode(t, profile, ({ method, path }) => {
      if (path.endsWith('/done')) return response
      if (method === 'DELETE') return released('x')
      return grant('x', { state: 'RUN', key: 'k', expires_in: '2s' })
    })
    const result = { ran: true, key: 'k', value: 42, mark: null, warning: null }
    await assert.rejects(client(t, node.address, { timeout: 2 }).once('x', { key: 'k' }, () => 42),
      { name, code, message, result, retryable: false })
    assert.equal(node.sent('DELETE').length, 1)
  }
})

test('a job sends its clock, uses the key of the response and reports warnings', limit, async t => {
  const messages = warnings(t, 'COORDD_JOB')
  const node = await scriptedNode(t, profile, ({ method }) => method === 'GET'
    ? [200, { key: 'run-1', warning: 'near a boundary' }]
    : [200, { name: 'x', key: 'run-1', state: 'DONE' }])
  const before = Date.now()
  const result = await client(t, node.address).once('x', { cron: '@daily' }, () => {})
  assert.deepEqual([result.key, result.warning], ['run-1', 'near a boundary'])
  assert(Date.parse(node.sent('GET')[0].params.time) >= before)
  assert.equal(node.sent('POST')[0].params.key, 'run-1')
  assert.deepEqual(messages, ["job 'x': near a boundary"])
})
