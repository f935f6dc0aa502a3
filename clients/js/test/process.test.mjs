// The client in its host process: exit, signals, workers, garbage collection and fake timers.

import assert from 'node:assert/strict'
import { cpSync, writeFileSync } from 'node:fs'
import { mock, test } from 'node:test'
import {
  cluster, directory, environment, loginSource, outputOf, packageDir, program, queued, run,
} from './cluster.mjs'

const entry = new URL('../coordd.mjs', import.meta.url)
const stayAlive = 'const alive = setInterval(() => {}, 1000)'
// Each lock that a test expects to be free has a TTL beyond the test's timeout.
const onSigterm =
  `connect(undefined, { ...${loginSource}, signals: ['SIGTERM'], ttl: 600, timeout: 30 })`

test('the host process', { timeout: 300_000 }, async t => {
  const nodes = await cluster(t, 1)
  const { client } = nodes
  const c = client(t, nodes.addresses)
  const state = async name => (await c.lockInfo(name)).state
  const holder = name => `
    const lock = await ${onSigterm}.lock('${name}')
    lock.onLost(() => console.log('lost'))`
  async function terminate(t, source, status) {
    const child = program(t, nodes, source)
    await child.prints('ready')
    child.kill('SIGTERM')
    return (await outputOf(child, status)).split('\n').slice(1)
  }

  await t.test('an empty event loop notifies the holder and releases the lock', async t => {
    assert.equal(await outputOf(program(t, nodes, holder('end'))), 'lost')
    assert.equal(await state('end'), 'FREE')
  })

  await t.test('process.exit notifies the holder', async t => {
    const child = program(t, nodes, `${holder('exit')}; process.exit(3)`)
    assert.equal(await outputOf(child, 3), 'lost')
  })

  await t.test('the client serves invocations after beforeExit', async t => {
    const inMicrotask = '() => Promise.resolve().then(invoke)'
    for (const next of ['() => setImmediate(invoke)', 'invoke', inMicrotask]) {
      const child = program(t, nodes, `
        const c = connect(undefined, { ttl: 600 })
        let invocations = 0
        async function invoke() {
          await c.tryLock('lambda') // never released by the handler
          await c.newUUID()
          console.log(await c.sequence('lambda').next() > 0n)
          if (++invocations < 3) process.once('beforeExit', ${next})
        }
        invoke()`)
      assert.equal(await outputOf(child), 'true\ntrue\ntrue')
      assert.equal(await state('lambda'), 'FREE')
    }
  })

  await t.test('the client serves an invocation after a freeze', async t => {
    const child = program(t, nodes, `
      const c = connect(undefined, { ttl: 2 })
      const lock = await c.lock('frozen')
      console.log('ready')
      process.kill(process.pid, 'SIGSTOP')
      console.log(lock.lost, await c.withLock('frozen', () => 'served'))`)
    await child.prints('ready')
    await c.withLock('frozen', () => {})
    child.kill('SIGCONT')
    assert.equal(await outputOf(child), 'ready\ntrue served')
  })

  await t.test('a program that reacquires each lost lock still exits', async t => {
    for (const [i, react] of ['lead', 'async () => { await null; await null; lead() }'].entries()) {
      const child = program(t, nodes, `
        const c = connect()
        const lead = async () => (await c.lock('again${i}')).onLost(${react})
        lead()`)
      assert.equal(await outputOf(child), '')
    }
  })

  await t.test('a block keeps the process running, an abandoned observer does not', async t => {
    const child = program(t, nodes, `
      import { once } from 'node:events'
      const election = connect().election('alive')
      await election.observe().next()
      await election.run('a', async () => {
        console.log('leading')
        await once(AbortSignal.timeout(200), 'abort') // does not keep the process running
      })`)
    assert.equal(await outputOf(child), 'leading')
  })

  await t.test('a signal notifies, releases, and ends the process', async t => {
    const source = `${holder('signal')}; ${stayAlive}; console.log('ready')`
    assert.deepEqual(await terminate(t, source, 'SIGTERM'), ['lost'])
    assert.equal(await state('signal'), 'FREE')
  })

  await t.test('a signal ends a block without a crash', async t => {
    const output = await terminate(t, `
      import { setTimeout } from 'node:timers/promises'
      const lock = await ${onSigterm}.lock('plain')
      setTimeout(60_000, null, { signal: lock.signal }) // rejects without a handler
      await ${onSigterm}.withLock('block', signal => {
        console.log('ready')
        return setTimeout(60_000, null, { signal })
      })`, 'SIGTERM')
    assert.deepEqual([output, await state('plain'), await state('block')], [[], 'FREE', 'FREE'])
  })

  await t.test('a waiting process exits cleanly on a signal', async t => {
    const held = await c.lock('waiting')
    const drain = `${stayAlive}
      process.once('SIGTERM', () => setTimeout(() => clearInterval(alive), 50))`
    for (const [source, status, output] of [
      ['await c.lock("waiting")', 'SIGTERM', ''],
      ['c.lock("waiting").catch(() => process.exit(1))', 'SIGTERM', ''],
      ['await c.once("waiting", { key: "k" }, () => {})', 'SIGTERM', ''],
      [`${drain}; await c.lock("waiting")`, 0, ''],
      [`${drain}; c.lock("waiting")`, 0, ''],
      [`${drain}; c.lock("waiting").catch(err => console.log(err.code))`, 0, 'CLOSED'],
    ]) {
      const child = program(t, nodes, `const c = ${onSigterm}; ${source}`)
      await queued(c, 'waiting')
      child.kill('SIGTERM')
      assert.equal(await outputOf(child, status), output, source)
      assert.equal((await c.lockInfo('waiting')).waiting, 0)
    }
    await held.release()
  })

  await t.test('a waiting process exits cleanly if its own listener closes the client', async t => {
    const held = await c.lock('own')
    const wait = "await c.lock('own')"
    const later = '() => setTimeout(() => c.close(), 50)'
    for (const source of [
      `const c = connect(); process.on('SIGTERM', () => c.close()); ${wait}`,
      `const c = connect(); process.once('SIGTERM', ${later}); ${wait}`,
      `const c = connect(); await c.withLock('first', () => {}); process.on('SIGTERM', ${later})
       await c.election('own').run('', () => {})`,
      `const c = ${onSigterm}; process.prependListener('SIGTERM', () => c.close()); ${wait}`,
    ]) {
      const child = program(t, nodes, source)
      await queued(c, 'own')
      child.kill('SIGTERM')
      assert.equal(await outputOf(child), '', source)
      assert.equal((await c.lockInfo('own')).waiting, 0)
    }
    await held.release()
  })

  await t.test('a leader resigns if its own listener closes the client', async t => {
    const output = await terminate(t, `
      const c = connect(undefined, { ttl: 600 })
      process.on('SIGTERM', () => c.close())
      await c.election('leader').run('', signal => new Promise(resolve => {
        signal.onabort = resolve
        console.log('ready')
      }))`, 0)
    assert.deepEqual([output, await state('leader')], [[], 'FREE'])
  })

  await t.test('without a signal, an uncaught CLOSED error crashes the process', async t => {
    const child = program(t, nodes, `
      const c = connect()
      process.on('SIGTERM', () => {})
      c.lock('unawaited')
      c.close()`)
    assert.match(await outputOf(child, 1), /the client is closed/)
  })

  await t.test('a signal ends the process after the program has removed its listener', async t => {
    for (const remove of ['off("SIGTERM", listener)', 'removeAllListeners("SIGTERM")']) {
      await terminate(t, `
        const listener = () => {}
        process.on('SIGTERM', listener)
        await connect().shared('removed')
        process.${remove}
        ${stayAlive}; console.log('ready')`, 'SIGTERM')
    }
  })

  await t.test('a listener that defers to other listeners finds none', async t => {
    await terminate(t, `
      process.on('SIGTERM', function last() { // as in the package signal-exit
        if (process.listenerCount('SIGTERM') > 1) process.exit(1)
        process.off('SIGTERM', last).kill(process.pid, 'SIGTERM')
      })
      await connect().shared('removed')
      ${stayAlive}; console.log('ready')`, 'SIGTERM')
  })

  await t.test('interrupted work fails the process, but only after its shutdown', async t => {
    const output = await terminate(t, `
      import { setTimeout as sleep } from 'node:timers/promises'
      process.once('SIGTERM', () => setTimeout(() => console.log('drained'), 500))
      await ${onSigterm}.withLock('interrupted', signal => {
        console.log('ready')
        return sleep(60_000, null, { signal })
      })`, 1)
    assert(output.includes('drained'))
    assert.match(output.join('\n'), /LockLost: the lock 'interrupted' is lost: .* SIGTERM/)
  })

  await t.test('other errors still crash a shutdown', async t => {
    const output = await terminate(t, `${onSigterm}; ${stayAlive}
      process.on('SIGTERM', () => setImmediate(() => { throw new Error('own') }))
      console.log('ready')`, 1)
    assert(output.includes('Error: own'))
  })

  await t.test('a program with its own listener finishes its shutdown', async t => {
    for (const method of ['on', 'once', 'prependListener', 'prependOnceListener']) {
      const listen = `process.${method}('SIGTERM', async () => {
        await c.close()
        setTimeout(() => { console.log('drained'); clearInterval(alive) }, 50)
      })`
      const open = `const c = ${onSigterm}; await c.lock('drain')`
      for (const steps of [[listen, open], [open, listen]]) {
        const source = [stayAlive, ...steps, 'console.log("ready")'].join('\n')
        assert.deepEqual(await terminate(t, source, 0), ['drained'], source)
      }
    }
    assert.equal(await state('drain'), 'FREE')
  })

  await t.test('several clients and copies release before the process ends', async t => {
    const copy = directory(t)
    cpSync(packageDir, copy, { recursive: true })
    await terminate(t, `
      import * as copy from '${copy}/coordd.mjs'
      await ${onSigterm}.close()
      await ${onSigterm}.lock('one')
      await copy.${onSigterm}.lock('two')
      await ${onSigterm}.lock('three')
      ${stayAlive}; console.log('ready')`, 'SIGTERM')
    for (const name of ['one', 'two', 'three']) assert.equal(await state(name), 'FREE')
  })

  await t.test('a closed client leaves no signal listener', async t => {
    const counts = () => ['SIGUSR2', 'removeListener'].map(event => process.listenerCount(event))
    const before = counts()
    await client(t, nodes.addresses, { signals: ['SIGUSR2'] }).close()
    assert.deepEqual(counts(), before)
  })

  await t.test('worker threads and cluster workers have their own locks and IDs', async t => {
    const file = `${directory(t)}/workers.mjs`
    writeFileSync(file, `
      import cluster from 'node:cluster'
      import { Worker, isMainThread } from 'node:worker_threads'
      import { connect } from '${entry}'
      const c = ${onSigterm}
      console.log(await c.newUUID(), await c.sequence('workers').next())
      if (cluster.isPrimary && isMainThread) {
        cluster.fork()
        new Worker(new URL(import.meta.url))
      } else {
        await c.lock('workers')
        cluster.worker?.disconnect()
      }`)
    const output = await outputOf(run(t, process.execPath, [file], { env: environment(nodes) }))
    assert.equal(new Set(output.split(/\s+/)).size, 6, output)
    assert.equal(await state('workers'), 'FREE')
  })

  await t.test('an unreferenced lock stays held', async t => {
    const child = program(t, nodes, `
      import { setFlagsFromString } from 'node:v8'
      import { runInNewContext } from 'node:vm'
      setFlagsFromString('--expose-gc')
      setInterval(runInNewContext('gc'), 200)
      await connect().lock('dropped', { ttl: 3 })
      console.log('ready')`)
    await child.prints('ready')
    await assert.rejects(c.lock('dropped', { wait: 4 }), { code: 'WAIT_TIMEOUT' })
  })

  await t.test('fake timers neither stop renewals nor end a lease', async t => {
    // Like Jest and Sinon, this replaces the globals, here even before the import.
    const fakeGlobals = `
      let time = 0
      Date.now = () => time
      Object.defineProperty(performance, 'now', { value: Date.now })
      globalThis.setTimeout = globalThis.setImmediate = globalThis.queueMicrotask = () => ({})
      const { connect } = await import('${entry}')
      const advance = () => { time += 1e9 }`
    const mockTimers = `
      import { mock } from 'node:test'
      import { connect } from '${entry}'
      mock.timers.enable()
      const advance = () => mock.timers.tick(1e9)`
    await Promise.all([fakeGlobals, ...mock.timers ? [mockTimers] : []].map(async (fake, i) => {
      const child = run(t, process.execPath, ['--input-type=module', '-e', `${fake}
        const c = connect(undefined, ${loginSource})
        await c.withLock('fake${i}', { ttl: 3 }, async (signal, lock) => {
          advance()
          lock.check()
          console.log(await c.lock('fake${i}', { wait: 4 }).catch(err => err.code))
        })
        await c.close()`], { env: environment(nodes) })
      assert.match(await outputOf(child), /^WAIT_TIMEOUT$/m)
    }))
  })
})
