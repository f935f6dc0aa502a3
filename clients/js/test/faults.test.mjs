// Faults under a holder, which must be notified before another client acquires its lock.

import assert from 'node:assert/strict'
import { readFileSync, writeFileSync } from 'node:fs'
import { createServer, request } from 'node:http'
import { test } from 'node:test'
import { NoLeader, WaitTimeout } from '../coordd.mjs'
import {
  aborted, client, cluster, directory, outputOf, program, queued, sleep, until,
} from './cluster.mjs'
import { listen, lossyProxy, scriptedNode } from './servers.mjs'

test('faults', { timeout: 300_000 }, async t => {
  const nodes = await cluster(t)
  const c = client(t, nodes.addresses, { timeout: 15 })
  const state = async name => (await c.lockInfo(name)).state

  await t.test('a holder is stopped past its lease', async t => {
    const file = `${directory(t)}/written`
    const lines = () => readFileSync(file, 'utf8').trimEnd().split('\n')
    writeFileSync(file, '')
    const stopped = program(t, nodes, `
      import { appendFileSync } from 'node:fs'
      const lock = await connect().lock('file', { ttl: 2 })
      lock.onLost(() => { appendFileSync(args[0], 'lost\\n'); process.exit() })
      setInterval(() => {
        const checked = process.hrtime.bigint()
        if (lock.valid()) appendFileSync(args[0], lock.fence + ' ' + checked + '\\n')
      }, 1)`, file)
    await until('the holder writes',
      () => lines().length > 10 || stopped.exitCode !== null && assert.fail(stopped.output))
    stopped.kill('SIGSTOP')
    const lock = await c.lock('file', { wait: 30 })
    const resumed = process.hrtime.bigint() // all processes share this clock
    stopped.kill('SIGCONT')
    await outputOf(stopped)
    assert.equal(lines().at(-1), 'lost')
    // A stop between a check and its write delays that write. Only the fence can reject it.
    for (const [fence, checked] of lines().slice(0, -1).map(line => line.split(' ').map(BigInt))) {
      assert(checked < resumed, 'the lock was valid after the process resumed')
      assert(fence < lock.fence)
    }
    await lock.release()
  })

  await t.test('a waiter is stopped until its grant has expired', async t => {
    const first = await c.lock('queue')
    const stopped = program(t, nodes, `
      const lock = await connect().lock('queue', { ttl: 2 })
      lock.check()
      console.log(String(lock.fence))`)
    await queued(c, 'queue')
    stopped.kill('SIGSTOP')
    await first.release()
    const second = await c.lock('queue', { wait: 30 })
    assert.equal(second.fence, first.fence + 2n)
    stopped.kill('SIGCONT')
    await queued(c, 'queue')
    await second.release()
    assert(BigInt(await outputOf(stopped)) > second.fence)
  })

  await t.test('the event loop is blocked past the lease', async t => {
    const blocked = program(t, nodes, `
      const c = connect(undefined, { ttl: 1 })
      const block = () => Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 1100)
      const thrown = fn => { try { fn() } catch (err) { return err.name } }
      const checks = [
        l => l.valid(), l => l.signal.aborted, l => l.signal.reason?.code, l => l.lost,
        l => l.remaining(), l => thrown(() => l.check()),
        l => thrown(() => l.signal.throwIfAborted()),
        l => fetch('${nodes.addresses[0]}', { signal: l.signal }).catch(err => err.name),
      ]
      const locks = await Promise.all(checks.map((_, i) => c.lock('blocked' + i)))
      await c.withLock('blocked', { signal: new AbortController().signal }, async signal => {
        block()
        const results = [signal.aborted, ...checks.map((check, i) => check(locks[i]))]
        console.log(JSON.stringify(await Promise.all(results)))
      }).catch(() => {})`)
    assert.deepEqual(JSON.parse(await outputOf(blocked)),
      [true, false, true, 'NOT_HELD', true, 0, 'LockLost', 'LockLost', 'LockLost'])
  })

  await t.test('the event loop is blocked past the timeout of a request', async t => {
    const impatient = client(t, nodes.addresses, { timeout: 2 })
    const info = impatient.lockInfo('blocked request')
    await new Promise(setImmediate) // timers run next, before any I/O
    const block = client(t, nodes.addresses, { timeout: 2 }).withLock('unsent', () => 'served')
    Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 2500)
    assert.equal((await info).state, 'FREE')
    assert.equal(await block, 'served')
  })

  await t.test('all nodes are stopped past the lease', async t => {
    const lock = await c.lock('paused', { ttl: 2 })
    const kept = await c.lock('kept', { ttl: 60 })
    const impatient = client(t, nodes.addresses, { timeout: 1.5 })
    const next = client(t, nodes.addresses).lock('paused')
    const election = impatient.election('outage')
    let leading, observed
    await nodes.pause(async () => {
      leading = election.campaign('a')
      observed = (async () => {
        for await (const leader of election.observe()) if (leader) return leader.text
      })()
      await Promise.all([aborted(lock.signal), assert.rejects(election.leader(), NoLeader)])
      assert(lock.lost)
    })
    const second = await next
    assert(second.fence > lock.fence)
    kept.check()
    assert.equal(await observed, 'a')
    await Promise.all([kept.release(), second.release(), (await leading).resign()])
  })

  await t.test('the leader is killed', async t => {
    const lock = await c.lock('kept')
    const clients = Array.from({ length: 4 }, () => client(t, nodes.addresses))
    const observers = nodes.addresses.map((_, i) => // one at each node
      client(t, [...nodes.addresses.slice(i), ...nodes.addresses]).election('killed').observe())
    for (const observer of observers) assert.equal((await observer.next()).value, null)
    let [holder, rounds, running] = [undefined, 0, true]
    const work = clients.map(async worker => {
      while (running) {
        await worker.withLock('busy', async (_, lock) => {
          assert(!holder?.valid(), 'two clients hold the lock')
          assert(!holder || lock.fence > holder.fence)
          holder = lock
          rounds++
          await sleep(1)
        })
      }
    })
    await until('the workers run', () => rounds > 20)
    await nodes.killLeader()
    const roundsBefore = rounds
    await until('the workers continue', () => rounds > roundsBefore + 50)
    running = false
    await Promise.all(work)
    await Promise.all(clients.map(worker => worker.close()))
    assert.equal(await state('busy'), 'FREE')
    await c.election('killed').campaign('a')
    for (const observer of observers) assert.equal((await observer.next()).value.text, 'a')
    const expiry = () => performance.now() / 1000 + lock.remaining()
    const expiryBefore = expiry()
    await until('the lock is renewed', () => lock.valid() && expiry() > expiryBefore + 1)
    await lock.release()
    await nodes.pids() // the following tests need the restarted node
  })

  await t.test('a request whose response is lost is executed once', async t => {
    const proxy = await lossyProxy(t, nodes.addresses[0], 'reset')
    const addresses = [proxy.address, nodes.addresses[1]]
    const first = client(t, addresses)
    const fence = await c.withLock('once', (_, lock) => lock.fence)
    assert.equal((await first.lock('once')).fence, fence + 1n)
    assert.equal(proxy.lost, 1)
    assert.equal(await first.sequence('once').next(), 1n)

    const numbers = client(t, addresses).sequence('once')
    proxy.only = 'alloc'
    assert.equal(await numbers.next(), 2n)
    assert.equal(proxy.lost, 2)
    assert.equal(await numbers.next(), 3n)
  })

  await t.test('an address of another service is skipped', async t => {
    for (const response of [[404, 'no'], [200, { token: 'abc' }], [404, { error: { code: 4 } }]]) {
      const { address } = await scriptedNode(t, () => response)
      for (const call of [
        c => c.withLock('skipped', () => {}), c => c.lockInfo('x'), c => c.newUUID(),
        c => c.sequence('x').next(),
      ]) {
        await call(client(t, [address, ...nodes.addresses]))
        await assert.rejects(call(client(t, address)), { code: 'NOT_COORDD' })
      }
    }
  })

  await t.test('a proxy replaces a grant with its own error', async t => {
    let statuses
    const address = await listen(t, createServer((incoming, response) => {
      const { method, headers, url } = incoming
      incoming.pipe(request(nodes.addresses[0] + url, { method, headers }, upstream => {
        const status = method === 'POST' && statuses.shift()
        if (!status) upstream.pipe(response.writeHead(upstream.statusCode))
        else upstream.resume().on('end', () => response.writeHead(status).end('{"error":{}}'))
      }))
    }))
    const proxied = client(t, address, { ttl: 600 })
    statuses = [408, 429, 500, 502]
    await (await proxied.tryLock('proxied')).release()
    statuses = [404]
    await assert.rejects(proxied.tryLock('proxied'), { code: 'NOT_COORDD' })
    await proxied.close()
    assert.equal(await state('proxied'), 'FREE')
  })

  // The cluster treats the retry as a new wait, which the client must cancel.
  await t.test('the response at the end of a wait is lost', async t => {
    const held = await c.lock('overdue')
    const proxy = await lossyProxy(t, nodes.addresses[0], 'reset')
    const waiter = client(t, [proxy.address, nodes.addresses[1]], { ttl: 600 })
    await assert.rejects(waiter.lock('overdue', { wait: 3 }), WaitTimeout)
    assert(proxy.lost > 0)
    assert.equal((await c.lockInfo('overdue')).waiting, 0)
    await held.release()
  })

  await t.test('a node is silent', async t => {
    const silent = await lossyProxy(t, nodes.addresses[0], 'silent')
    const behindSilent = () =>
      client(t, [silent.address, nodes.addresses[1]], { timeout: 1.5, ttl: 5 })
    const lock = await behindSilent().lock('silent')
    assert.equal(silent.lost, 1)
    const next = behindSilent().lock('silent')
    await queued(c, 'silent')
    const last = c.lock('silent')
    await sleep(6000) // longer than the TTL of the hold and of the place in the queue
    lock.check()
    await lock.release()
    const second = await next
    assert.equal(second.fence, lock.fence + 1n, 'the waiter lost its place')
    await second.release()
    await (await last).release()

    const isolated = client(t, silent.address, { timeout: 0.5, ttl: 600 })
    await assert.rejects(isolated.tryLock('silent'), { name: 'NoLeader', retryable: true })
    await until('the unseen grant is released', async () => await state('silent') === 'FREE')
  })

  await t.test('a crashed holder loses its lock after the TTL', async t => {
    const crashed = program(t, nodes, `
      await connect().lock('crash', { ttl: 6 })
      console.log('ready')
      setInterval(() => {}, 1000)`)
    await crashed.prints('ready')
    crashed.kill('SIGKILL')
    await crashed.ended
    assert.equal(await state('crash'), 'HELD')
    await (await c.lock('crash', { wait: 60 })).release()
  })
})
