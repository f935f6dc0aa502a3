// Many concurrent operations of one client on a healthy node.

import assert from 'node:assert/strict'
import { getEventListeners } from 'node:events'
import { appendFileSync } from 'node:fs'
import { test } from 'node:test'
import { Denied, Locked, NoLeader, WaitTimeout } from '../coordd.mjs'
import {
  cluster, defer, outputOf, plain, program, queued, sleep, suspend, until,
} from './cluster.mjs'
import { countConnections, recordingProxy, times } from './proxy.mjs'

const maxConnections = 32

test('shared requests', { timeout: 600_000 }, async t => {
  const nodes = await cluster(t, 1)
  const rival = nodes.client(t, nodes.addresses, { ttl: '1h' })
  const waiting = async name => (await rival.lockInfo(name)).waiting

  async function proxied(t, options) {
    const proxy = await recordingProxy(t, nodes)
    const connections = countConnections(t, proxy.address)
    return { proxy, connections, c: nodes.client(t, proxy.address, options) }
  }

  function assertBounded({ peak }) {
    assert(peak > 0 && peak <= maxConnections,
      `the client had ${peak} connections, want 1 to ${maxConnections}`)
  }

  await t.test('waits for distinct names and observers share connections', async t => {
    const { proxy, connections, c } = await proxied(t)
    const held = await times(600, i => rival.lock(`distinct/${i}`))
    const waits = []
    const observers = []
    defer(t, () => c.close().then(() => Promise.allSettled(waits)))
    for (let i = 0; i < 30; i++) { // one at a time, so that the parked requests must be merged
      waits.push(c.lock(`distinct/${i}`))
      await queued(rival, `distinct/${i}`)
      observers.push(c.election(`observed/${i}`).observe())
      await observers[i].next()
    }
    for (let i = 30; i < held.length; i++) waits.push(c.lock(`distinct/${i}`))
    for (let i = 30; i < 300; i++) observers.push(c.election(`observed/${i}`).observe())
    await Promise.all(observers.slice(30).map(observer => observer.next()))
    await times(held.length, i => queued(rival, `distinct/${i}`))

    const changes = observers.map(observer => observer.next())
    await times(observers.length, i => rival.election(`observed/${i}`).campaign(String(i)))
    assert.deepEqual((await Promise.all(changes)).map(({ value }) => value.text),
      observers.map((_, i) => String(i)), 'the leaders that the observers report')
    await Promise.all(held.map(lock => lock.release()))
    for (const lock of await Promise.all(waits)) lock.check()
    assertBounded(connections)
    const largest = Math.max(...proxy.requests.map(({ bytes }) => bytes))
    assert(largest <= 256 << 10, `the largest body has ${largest} bytes, want at most 256 KiB`)
    await Promise.all(observers.map(observer => observer.return()))
    await until('the client closes its requests', () => proxy.requests.every(r => r.closed))
  })

  await t.test('waits that exceed the parked requests keep their places', async t => {
    const { proxy, connections, c } = await proxied(t)
    const held = await rival.lock('large')
    const metadata = { padding: '\u0001'.repeat(4000) } // 24 kB as JSON
    const waits = times(130, () => c.withLock('large', { metadata }, () => {}))
    await queued(rival, 'large', 130)
    const shortPolls = () => proxy.sent('POST').filter(r => r.headers['Coordd-Poll'] === '0ms')
    await until('waits repeat their short polls', () => shortPolls().length > 200)
    assert.equal(await waiting('large'), 130, 'waiters in the cluster')
    await held.release()
    await waits
    assertBounded(connections)
  })

  await t.test('each operation has its own result, limit and signal', async t => {
    const { proxy, c } = await proxied(t, { ttl: '1h', timeout: '1h' })
    const held = await times(6, i => rival.lock(`own/${i}`))
    const stop = new AbortController()
    const last = c.lock('own/0')
    const first = c.lock('own/1')
    const canceled = assert.rejects(c.lock('own/2', { signal: stop.signal }), /stop/)
    await Promise.all([
      assert.rejects(c.lock('own/3', { wait: 1 }), WaitTimeout),
      assert.rejects(c.tryLock('own/4'), Locked),
      assert.rejects(c.lock('own/5', { ttl: 0.01 }), { code: 'BAD_REQUEST' }),
      c.lock('own/free'),
    ])
    assert.equal(proxy.requests[0].operations.length, 7, 'operations of the first request')
    await queued(rival, 'own/2')
    stop.abort(new Error('stop'))
    await canceled
    await queued(rival, 'own/2', 0)
    await held[1].release()
    await (await first).release()
    assert.deepEqual([await waiting('own/0'), await waiting('own/3')], [1, 0], 'remaining waiters')
    await held[0].release()
    await (await last).release()
    await until('the client closes its requests', () => proxy.requests.every(r => r.closed))
  })

  await t.test('an operation that a node cannot decode fails alone', async t => {
    const { proxy, c } = await proxied(t)
    await Promise.all([
      assert.rejects(c.tryLock('invalid', { metadata: { a: '\ud800' } }), { code: 'BAD_REQUEST' }),
      assert.rejects(c.tryLock('x'.repeat(9000)), { code: 'BAD_NAME' }),
      times(20, i => c.tryLock(`valid/${i}`)),
    ])
    const acquires = proxy.requests.filter(({ shared }) => shared).flatMap(r => r.operations)
    assert(acquires.length >= 20, `${acquires.length} operations shared a request, want 20`)
  })

  await t.test('each operation has its own permission', { skip: plain }, async t => {
    appendFileSync(nodes.usersFile,
      '  - {user: limited, password: secret, namespaces: [default], names: [mine]}\n')
    for (const pid of await nodes.pids()) process.kill(pid, 'SIGHUP')
    const { proxy, c } = await proxied(t, { user: 'limited', password: 'secret' })
    await until('the node knows the user', () => c.lockInfo('mine').catch(() => false))
    await times(20, i => i % 2 ? c.shared('mine') : assert.rejects(c.shared('other'), Denied))
    assert(proxy.requests.some(({ operations }) => operations.length === 20),
      'no request had 20 operations, want one')
  })

  await t.test('jobs, elections, IDs and sequences share requests', async t => {
    const { connections, c } = await proxied(t)
    const results = await times(100, i => Promise.all([
      c.once(`job/${i}`, { per: '1h' }, () => i).then(({ value }) => value),
      c.once(`failing/${i}`, { key: 'k' }, () => { throw new Error('own') }).catch(e => e.message),
      c.election(`election/${i}`).run('a', (_, leadership) => leadership.proclaim('b')),
      c.sequence(`sequence/${i}`).next(),
      c.newUUID().then(id => id.length),
    ]))
    assert.deepEqual(results, results.map((_, i) => [i, 'own', undefined, 1n, 36]))
    assertBounded(connections)
  })

  await t.test('waiters beyond 1,000 for one name queue locally, in order', async t => {
    const { proxy, c } = await proxied(t, { ttl: 60 })
    const held = await rival.lock('crowd')
    const [crowd, local, ...singles] = Array.from({ length: 5 }, () => new AbortController())
    const canceled = ({ signal }) => assert.rejects(c.lock('crowd', { signal }), /abort/)
    const ended = [times(997, () => canceled(crowd)), ...singles.map(canceled), canceled(local)]
    const served = times(3, i => c.withLock('crowd', { metadata: { place: String(i) } }, () => {}))
    await queued(rival, 'crowd', 1000)
    await assert.rejects(c.lock('crowd', { wait: 0.2 }), WaitTimeout)
    local.abort()
    await ended.at(-1)
    assert.equal(await waiting('crowd'), 1000, 'waiters in the cluster')
    assert.equal(proxy.sent('DELETE').length, 0, 'withdrawals of local waiters')
    assert.equal(getEventListeners(crowd.signal, 'abort').length, 1, 'listeners of 997 calls')
    const places = () =>
      [...new Set(proxy.sent('POST').flatMap(({ body }) => body?.metadata?.place ?? []))]
    for (const [i, single] of singles.entries()) {
      single.abort()
      await until('the next local waiter is sent', () => places().length > i)
    }
    assert.deepEqual(places(), ['0', '1', '2'], 'the order of the local waiters')
    crowd.abort()
    await Promise.all(ended)
    await queued(rival, 'crowd', 3)
    await held.release()
    await served
  })

  await t.test('a backlog is no outage', async t => {
    const c = nodes.client(t, nodes.addresses, { timeout: 2, ttl: '1h' })
    await until('the client reaches the node', () => c.lockInfo('x').catch(() => false))
    await times(10_000, i => c.tryLock(`backlog/${i}`))
    await c.close()
    const left = []
    for await (const { name } of rival.listLocks({ prefix: 'backlog/' })) left.push(name)
    assert.equal(left.length, 0, 'locks that close has not released')
  })

  await t.test('the backlog of a strict sequence is no outage', async t => {
    assert(await nodes.api('/sequences/strict?order=strict&max_range=1', 'POST'))
    const { proxy, c } = await proxied(t, { timeout: 6 })
    const sequence = c.sequence('strict')
    const first = await until('the first draw succeeds', () => sequence.next().catch(() => false))
    // Each draw takes longer than the half second that even an overdue call gets.
    proxy.intercept = ({ method }) => method === 'HEAD' ? [501] : sleep(600)
    const numbers = await times(12, () => sequence.next())
    assert.deepEqual(numbers, numbers.map((_, i) => first + BigInt(i + 1)))
  })

  await t.test('an outage fails the queued calls and waits', async t => {
    const c = nodes.client(t, nodes.addresses, { timeout: 2 })
    await until('the client reaches the node', () => c.lockInfo('x').catch(() => false))
    // A timeout for each request would exceed the test's limit.
    await nodes.pause(() => Promise.all([
      times(3000, i => assert.rejects(c.lockInfo(`outage/${i}`), NoLeader)),
      times(1100, () => assert.rejects(c.lock('outage', { wait: 3 }), NoLeader)),
    ]))
  })

  await t.test('a stopped process loses the places of all its waiters', async t => {
    const held = await rival.lock('stopped')
    const stopped = program(t, nodes, `
      const c = connect(undefined, { ttl: 3 })
      await Promise.all(Array.from({ length: 20 }, () => c.withLock('stopped', () => {})))`)
    await queued(rival, 'stopped', 20)
    await suspend(stopped.pid)
    await queued(rival, 'stopped', 0)
    await held.release()
    stopped.kill('SIGCONT')
    await outputOf(stopped)
  })

  await t.test('an exit releases many locks without a warning', async t => {
    const exiting = program(t, nodes, `
      const c = connect(undefined, { ttl: '1h', timeout: 30 })
      const { signal } = new AbortController()
      await Promise.all(Array.from({ length: 2000 }, (_, i) => c.lock('exit/' + i, { signal })))`)
    assert.equal(await outputOf(exiting), '', 'the output of the program')
    for await (const { name } of rival.listLocks({ prefix: 'exit/' })) {
      assert.fail(`${name} is held after the exit, want it free`)
    }
  })
})
