// What goes wrong under a holder: it is told first, before anybody else has its lock.

import assert from 'node:assert/strict'
import { readFileSync, writeFileSync } from 'node:fs'
import { createServer, request } from 'node:http'
import { test } from 'node:test'
import { connect, NoLeader, WaitTimeout } from '../coordd.mjs'
import { between, cluster, directory, program, sleep, until } from './cluster.mjs'

test('faults', { timeout: 180_000 }, async t => {
  const nodes = await cluster(t)
  const c = connect(nodes.addresses)
  t.after(() => c.close())
  const state = async name => (await c.lockInfo(name)).state

  // Writes its fence into a file as long as it has the lock, with the time before it looked, and says when that ends.
  const writer = `
    import { appendFileSync } from 'node:fs'
    const lock = await connect(addresses, { ttl: 2 }).lock('file')
    lock.onLost(() => { appendFileSync(args[0], 'lost\\n'); process.exit() })
    setInterval(() => {
      const looked = process.hrtime.bigint()
      if (lock.valid()) appendFileSync(args[0], lock.fence + ' ' + looked + '\\n')
    }, 1)`

  await t.test('the process is stopped past its lease, and woken', async t => {
    const file = `${directory(t)}/written`
    const lines = () => readFileSync(file, 'utf8').trimEnd().split('\n')
    writeFileSync(file, '')
    const stopped = program(t, nodes, writer, file)
    await until('it writes', () => lines().length > 10 || stopped.exitCode !== null && assert.fail(stopped.said))
    stopped.kill('SIGSTOP')
    const lock = await c.lock('file', { wait: 30 })
    const woken = process.hrtime.bigint() // all processes share this clock
    stopped.kill('SIGCONT')
    assert.equal(await stopped.ended, 0, stopped.said)
    assert.equal(lines().at(-1), 'lost')
    // A stop between a look and its write makes that write late, whatever a client does: its fence is what gives it away.
    for (const [fence, looked] of lines().slice(0, -1).map(line => line.split(' ').map(BigInt))) {
      assert(looked < woken, 'it took the lock for its own after it was woken')
      assert(fence < lock.fence)
    }
    await lock.release()
  })

  await t.test('the process is stopped while it waits, and woken when its time is over', async t => {
    const first = await c.lock('queue')
    const stopped = program(t, nodes, 'const lock = await connect(addresses, { ttl: 2 }).lock("queue"); lock.check(); console.log(String(lock.fence))')
    await until('it waits', async () => (await c.lockInfo('queue')).waiting === 1)
    stopped.kill('SIGSTOP')
    await first.release()
    const second = await c.lock('queue', { wait: 30 })
    assert.equal(second.fence, first.fence + 2n)
    stopped.kill('SIGCONT')
    await until('it waits again', async () => (await c.lockInfo('queue')).waiting === 1)
    await second.release()
    assert.equal(await stopped.ended, 0, stopped.said)
    assert(BigInt(stopped.said) > second.fence)
  })

  await t.test('the event loop is blocked for longer than the lease', async t => {
    const blocked = program(t, nodes, `
      const c = connect(addresses, { ttl: 1 })
      const seen = []
      for (const look of [l => l.valid(), l => l.signal.aborted, l => l.signal.reason?.code, l => l.lost, l => l.remaining(),
          l => { try { l.check() } catch (err) { return err.name } }, l => { try { l.signal.throwIfAborted() } catch (err) { return err.name } },
          l => fetch(addresses.split(',')[0], { signal: l.signal }).then(() => 'fetched', err => err.name)]) {
        const lock = await c.lock('blocked')
        Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 1100)
        seen.push(await look(lock))
        await lock.release()
      }
      console.log(JSON.stringify(seen))`)
    assert.equal(await blocked.ended, 0, blocked.said)
    assert.deepEqual(JSON.parse(blocked.said), [false, true, 'NOT_HELD', true, 0, 'LockLost', 'LockLost', 'LockLost'])
  })

  await t.test('the event loop is blocked for longer than a request may take', async () => {
    const hasty = connect(nodes.addresses, { timeout: 2 })
    t.after(() => hasty.close())
    const info = hasty.lockInfo('hasty')
    await sleep(0)
    for (const end = performance.now() + 2500; performance.now() < end;);
    assert.equal((await info).state, 'FREE')
  })

  await t.test('all nodes are stopped for longer than the lease', async () => {
    const other = connect(nodes.addresses)
    const [lock, kept] = await Promise.all([c.lock('paused', { ttl: 2 }), c.lock('kept', { ttl: 60 })])
    const lost = new Promise(resolve => lock.onLost(() => resolve(performance.now())))
    const next = other.lock('paused').then(lock => ({ lock, at: performance.now() }))
    await nodes.pause(4000)
    const woken = performance.now()
    const { lock: second, at } = await next
    assert(await lost < woken && await lost < at, 'the holder is told while no node says anything')
    assert(second.fence > lock.fence)
    kept.check()
    await Promise.all([kept.release(), second.release()])
    await other.close()
  })

  await t.test('the leader is killed', async () => {
    const lock = await c.lock('kept')
    const clients = Array.from({ length: 4 }, () => connect(nodes.addresses, { timeout: 30 }))
    let [holder, rounds, on] = [undefined, 0, true]
    const work = clients.map(async client => {
      while (on) {
        const lock = await client.lock('busy')
        assert(!holder?.valid(), 'two have the lock')
        assert(!holder || lock.fence > holder.fence)
        holder = lock
        rounds++
        await sleep(1)
        await lock.release()
      }
    })
    await until('they work', () => rounds > 20)
    await nodes.killLeader()
    const then = rounds
    await until('they go on', () => rounds > then + 50)
    on = false
    await Promise.all(work)
    await Promise.all(clients.map(client => client.close()))
    assert.equal(await state('busy'), 'FREE')
    const ends = () => performance.now() / 1000 + lock.remaining()
    const before = ends()
    await until('the lock is renewed', () => lock.valid() && ends() > before + 1)
    await lock.release()
    await nodes.pids() // the tests that follow need the one that was killed
  })

  await t.test('an answer gets lost, and the request is executed once', async t => {
    const cut = await between(t, nodes.addresses[0], 'cut')
    const client = connect([cut.address, nodes.addresses[1]])
    const before = await c.lock('once')
    await before.release()
    const lock = await client.lock('once')
    assert.equal(cut.answers, 1)
    assert.equal(lock.fence, before.fence + 1n)
    const numbers = client.sequence('once')
    assert.equal(await numbers.next(), 1n)
    await client.close()

    const again = connect([cut.address, nodes.addresses[1]])
    cut.only = 'alloc'
    assert.equal(await again.sequence('once').next(), 2n)
    assert.equal(cut.answers, 2)
    assert.equal(await again.sequence('once').next(), 3n, 'the one whose answer got lost was given to nobody else')
    await again.close()
  })

  await t.test('one address is somebody else', async t => {
    for (const [status, text] of [[404, 'no'], [200, '{"token":"abc"}'], [404, '{"error":{"code":404,"message":"no"}}']]) {
      const other = createServer((_, answer) => answer.writeHead(status).end(text))
      await new Promise(resolve => other.listen(0, '127.0.0.1', resolve))
      t.after(() => other.close())
      const address = `http://127.0.0.1:${other.address().port}`
      for (const ask of [c => c.lock('beside a stranger'), c => c.lockInfo('x'), c => c.newUUID(), c => c.sequence('x').next()]) {
        const [client, lost] = [connect([address, ...nodes.addresses]), connect(address)]
        await ask(client)
        await assert.rejects(ask(lost), { code: 'NOT_COORDD' })
        await Promise.all([client.close(), lost.close()])
      }
    }
  })

  await t.test('a proxy answers in place of a grant', async t => {
    let instead
    const proxy = createServer((asked, answer) => asked.pipe(request(nodes.addresses[0] + asked.url, { method: asked.method, headers: asked.headers }, told => {
      const status = asked.method === 'POST' && instead.shift()
      if (status) told.resume().on('end', () => answer.writeHead(status).end(`{"error":{"code":${status}}}`))
      else told.pipe(answer.writeHead(told.statusCode))
    })))
    await new Promise(resolve => proxy.listen(0, '127.0.0.1', resolve))
    t.after(() => proxy.close())
    const client = connect(`http://127.0.0.1:${proxy.address().port}`, { timeout: 30, ttl: 600 })
    t.after(() => client.close())
    instead = [408, 429, 500, 502]
    await (await client.tryLock('behind a proxy')).release()
    instead = [404]
    await assert.rejects(client.tryLock('behind a proxy'), { code: 'NOT_COORDD' })
    await client.close()
    assert.equal(await state('behind a proxy'), 'FREE')
  })

  // The request is sent anew, and the cluster takes that for another wait.
  await t.test('the end of a wait is not heard', async t => {
    const held = await c.lock('between')
    const cut = await between(t, nodes.addresses[0], 'cut')
    const client = connect([cut.address, nodes.addresses[1]], { timeout: 30, ttl: 30 })
    t.after(() => client.close())
    const begun = performance.now()
    await assert.rejects(client.lock('between', { wait: 6 }), WaitTimeout)
    assert(performance.now() - begun < 2 * 6000)
    await until('nobody waits', async () => (await c.lockInfo('between')).waiting === 0)
    await held.release()
  })

  await t.test('two draw from a strict sequence', async () => {
    assert.equal((await fetch(`${nodes.addresses[0]}/api/v1/sequences/strict?order=strict`, { method: 'POST' })).status, 200)
    const both = [c, connect(nodes.addresses)]
    t.after(() => both[1].close())
    const sessions = async () => (await (await fetch(`${nodes.addresses[0]}/api/v1/sessions?limit=1000`)).json()).sessions.map(s => s.session)
    const before = await sessions()
    for (let i = 1; i <= 12; i++) assert.equal(await both[i % 2].sequence('strict').next(), BigInt(i))
    assert.equal((await sessions()).filter(id => !before.includes(id)).length, 2, 'a session for each number would use up those of the namespace')
  })

  await t.test('a node is silent', async t => {
    const silent = await between(t, nodes.addresses[0], 'keep')
    const client = connect([silent.address, nodes.addresses[1]], { timeout: 1.5, ttl: 5 })
    const lock = await client.lock('silent')
    assert.equal(silent.answers, 1)
    const waits = connect([silent.address, nodes.addresses[1]], { timeout: 1.5, ttl: 5 })
    const next = waits.lock('silent')
    await until('somebody waits', async () => (await c.lockInfo('silent')).waiting === 1)
    const behind = c.lock('silent')
    await sleep(6000)
    lock.check()
    await lock.release()
    const second = await next
    assert.equal(second.fence, lock.fence + 1n, 'it kept its place')
    await second.release()
    await (await behind).release()
    await Promise.all([client.close(), waits.close()])

    const nobody = connect(silent.address, { timeout: 0.5, ttl: 600 })
    await assert.rejects(nobody.tryLock('silent'), err => err instanceof NoLeader && err.retryable)
    await until('what it got is given up', async () => await state('silent') === 'FREE')
    await nobody.close()
  })

  await t.test('a program that ends gives its locks back', async t => {
    for (const [what, text, code] of [
      ['by itself', 'await connect(addresses).lock("end")', 0],
      ['by a signal', 'await connect(addresses, { signals: ["SIGTERM"] }).lock("end"); process.kill(process.pid, "SIGTERM"); setInterval(() => {}, 1000)', 'SIGTERM'],
      ['in a worker', `import { Worker } from 'node:worker_threads'
        new Worker('import("${new URL('../coordd.mjs', import.meta.url)}").then(m => m.connect("' + addresses + '").lock("end"))', { eval: true })`, 0],
    ]) {
      const before = await c.lock('end')
      await before.release()
      const ending = program(t, nodes, text)
      assert.equal(await ending.ended, code, ending.said)
      const after = await c.tryLock('end')
      assert(after.fence > before.fence + 1n, `${what}: it had the lock`)
      await after.release()
    }
  })

  await t.test('one that crashes loses them after the TTL', async t => {
    const crashed = program(t, nodes, 'await connect(addresses, { ttl: 6 }).lock("crash"); console.log("held"); setInterval(() => {}, 1000)')
    await until('it has the lock', () => /held/.test(crashed.said))
    crashed.kill('SIGKILL')
    await crashed.ended
    assert.equal(await state('crash'), 'HELD')
    await (await c.lock('crash', { wait: 60 })).release()
  })
})
