// Faults under a holder, which must be notified before another client acquires its lock.

import assert from 'node:assert/strict'
import { readFileSync, writeFileSync } from 'node:fs'
import { test } from 'node:test'
import { cluster, directory, outputOf, program, queued, suspend, until } from './cluster.mjs'

test('faults', { timeout: 300_000 }, async t => {
  const nodes = await cluster(t)
  const { client } = nodes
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
    await suspend(stopped.pid)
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
    await suspend(stopped.pid)
    await first.release()
    const second = await c.lock('queue', { wait: 30 })
    assert.equal(second.fence, first.fence + 2n)
    stopped.kill('SIGCONT')
    await queued(c, 'queue')
    await second.release()
    assert(BigInt(await outputOf(stopped)) > second.fence)
  })

  await t.test('the event loop is blocked past the limit of a wait', async t => {
    const held = await c.lock('late', { ttl: 600 })
    const blocked = program(t, nodes, `
      const c = connect()
      await c.lockInfo('late')
      setImmediate(() => Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 3000))
      await c.lock('late', { wait: 0.5 }).catch(err => console.log(err.code))`)
    assert.equal(await outputOf(blocked), 'WAIT_TIMEOUT')
    await held.release()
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
