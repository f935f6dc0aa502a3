import assert from 'node:assert/strict'
import { once } from 'node:events'
import { readFileSync, writeFileSync } from 'node:fs'
import http from 'node:http'
import { test } from 'node:test'
import { Worker } from 'node:worker_threads'
import { connect, CoorddError, Denied, Locked, LockLost, NoLeader, WaitTimeout } from '../coordd.mjs'
import { binary, cluster, directory, freePorts, run, sleep, until } from './cluster.mjs'

test('with a cluster', { timeout: 180_000 }, async t => {
  const nodes = await cluster(t)
  const c = connect(nodes.addresses)
  t.after(() => c.close())
  const other = connect(nodes.addresses.join(), { owner: 'other' })
  t.after(() => other.close())

  await t.test('a lock is one holder\'s', async () => {
    const lock = await c.lock('orders/42', { metadata: { job: 'test' } })
    assert.equal(typeof lock.fence, 'bigint')
    assert(lock.valid() && lock.remaining() > 10 && lock.remaining() < 15 && !lock.lost && !lock.signal.aborted)
    lock.check()
    lock.signal.throwIfAborted()
    const info = await other.lockInfo('orders/42')
    assert.deepEqual([info.state, info.holders[0].fence, info.holders[0].metadata], ['HELD', lock.fence, { job: 'test' }])

    await assert.rejects(other.tryLock('orders/42'), err => err instanceof Locked && err.code === 'LOCKED' && err.details.fence === String(lock.fence))
    await assert.rejects(other.lock('orders/42', { wait: 0 }), Locked)
    await assert.rejects(other.lock('orders/42', { wait: 0.2 }), err => err instanceof WaitTimeout && err instanceof CoorddError)
    const next = other.lock('orders/42', { wait: 30 })
    await until('somebody waits', async () => (await c.lockInfo('orders/42')).waiting === 1)
    await lock.release()
    const second = await next
    assert(second.fence > lock.fence)
    await second.release()
    assert.equal((await c.lockInfo('orders/42')).state, 'FREE')
  })

  await t.test('a lock after its end', async () => {
    const lock = await c.lock('ended')
    let told = 0
    lock.onLost(() => told++)
    const aborted = once(lock.signal, 'abort')
    await lock.release()
    await lock.release()
    await aborted
    assert(!lock.valid() && lock.remaining() === 0 && !lock.lost && lock.signal.aborted)
    for (const use of [() => lock.check(), () => lock.signal.throwIfAborted(), () => { throw lock.signal.reason }]) {
      assert.throws(use, err => err instanceof LockLost && err.code === 'RELEASED')
    }
    lock.onLost(() => told++)
    await sleep(0)
    assert.equal(told, 0)
    await (await other.tryLock('ended')).release()
  })

  await t.test('a lock renews itself, and maxHold ends it all the same', async () => {
    const [renewed, limited] = await Promise.all([c.lock('renewed', { ttl: 3 }), c.lock('limited', { maxHold: 4 })])
    const seen = []
    limited.onLost(why => seen.push(why))
    const next = await other.lock('limited')
    seen.push(next)
    assert(seen[0] instanceof LockLost && seen[0].code === 'NOT_HELD' && limited.lost, 'its holder is told before somebody else has it')
    renewed.check()
    assert.equal((await c.lockInfo('renewed')).holders[0].fence, renewed.fence)
    await Promise.all([renewed, next].map(l => l.release()))
  })

  await t.test('shared locks and semaphores', async () => {
    const readers = await Promise.all([c.shared('table'), other.shared('table')])
    await assert.rejects(c.tryLock('table'), Locked)
    const permits = await Promise.all([c.semaphore('pool', 3, { count: 2 }), other.semaphore('pool', 3)])
    await assert.rejects(c.semaphore('pool', 3, { wait: 0 }), Locked)
    await assert.rejects(c.semaphore('pool', 4), { code: 'LIMIT_MISMATCH' })
    await Promise.all([...readers, ...permits].map(l => l.release()))
    await (await c.tryLock('table')).release()
  })

  await t.test('who gives up leaves nothing behind', async () => {
    const lock = await c.lock('given up')
    const stop = new AbortController()
    const waiting = other.lock('given up', { signal: stop.signal, ttl: 600, metadata: { why: 'ä' } })
    await until('somebody waits', async () => (await c.lockInfo('given up')).waiting === 1)
    stop.abort(new Error('no more'))
    await assert.rejects(waiting, /no more/)
    await until('nobody waits', async () => (await c.lockInfo('given up')).waiting === 0)
    await lock.release()
    await (await c.tryLock('given up')).release()
    await assert.rejects(other.lock('given up', { signal: stop.signal }), /no more/)
    assert.equal((await c.lockInfo('given up')).state, 'FREE')
  })

  await t.test('a closed client', async () => {
    const closing = connect(nodes.addresses)
    const held = await closing.lock('closed')
    const waiting = closing.lock('closed')
    await until('somebody waits', async () => (await c.lockInfo('closed')).waiting === 1)
    const refused = assert.rejects(waiting, { code: 'CLOSED' })
    await Promise.all([closing.close(), refused])
    assert(!held.valid() && held.lost)
    assert.equal((await c.lockInfo('closed')).state, 'FREE')
    await assert.rejects(closing.lock('closed'), { code: 'CLOSED' })
    await assert.rejects(closing.newUUID(), { code: 'CLOSED' })
  })

  await t.test('`await using` ends both', async () => {
    const used = connect(nodes.addresses)
    const lock = await used.lock('used')
    await lock[Symbol.asyncDispose]()
    assert(!lock.valid())
    await used[Symbol.asyncDispose]()
    await assert.rejects(used.lock('used'), { code: 'CLOSED' })
  })

  await t.test('IDs and numbers come once', async () => {
    const uuids = await Promise.all(Array.from({ length: 2500 }, (_, i) => (i % 2 ? c : other).newUUID()))
    assert.equal(new Set(uuids).size, 2500)
    const [a, b] = [await c.newUUID7(), await c.newUUID7()]
    assert.match(a, /^[0-9a-f]{8}-[0-9a-f]{4}-7[0-9a-f]{3}-/)
    assert(a < b)

    const sequences = [c.sequence('orders'), other.sequence('orders')]
    const numbers = []
    for (let i = 0; i < 300; i++) numbers.push(...await Promise.all(sequences.map(s => s.next())))
    assert.equal(new Set(numbers).size, 600)
    assert(numbers.every((n, i) => typeof n === 'bigint' && (i < 2 || n > numbers[i - 2])))
  })

  await t.test('numbers above 2^53', async () => {
    const made = await fetch(`${nodes.addresses[0]}/api/v1/sequences/large?start=9007199254740993`, { method: 'POST' })
    assert.equal(made.status, 200)
    const large = c.sequence('large')
    assert.deepEqual(await Promise.all([large.next(), large.next()]), [9007199254740993n, 9007199254740994n])
  })

  await t.test('names of all kinds', async () => {
    for (const name of ['..', '.', 'a/../b', 'ä b/😀', '%2F', '~x', 'a?b#c&d', 'x'.repeat(512)]) {
      const lock = await c.tryLock(name)
      assert.equal((await other.lockInfo(name)).holders[0].fence, lock.fence, name)
      await lock.release()
    }
    for (const name of ['a\0b', 'x'.repeat(513)]) await assert.rejects(c.lock(name), { code: 'BAD_NAME' })
    for (const name of [undefined, null, 42, '', {}, '\ud800']) await assert.rejects(c.lock(name), /^TypeError: the name of a lock/)
  })

  await t.test('arguments that are wrong', async () => {
    for (const wait of ['10', null, NaN, -1, 10n]) await assert.rejects(c.lock('x', { wait }), /^TypeError: wait is a number of seconds/)
    await assert.rejects(c.lock('x', { ttl: '5 s' }), /^TypeError: ttl is a number of seconds/)
    await assert.rejects(c.lock('x', { tll: 5 }), /^TypeError: there is no option tll/)
    for (const options of [10, null, '10']) await assert.rejects(c.lock('x', options), /^TypeError: options are an object/)
    for (const name of ['maxHold', 'delay']) await assert.rejects(c.lock('x', { [name]: NaN }), /^TypeError: .* is a number of seconds/)
    await assert.rejects(c.lock('x', { signal: new AbortController() }), /^TypeError: signal is an AbortSignal/)
    for (const limit of [undefined, null, 0, 1.5, '3']) await assert.rejects(c.semaphore('x', limit), /^TypeError: limit is a whole number/)
    await assert.rejects(c.semaphore('x', 3, { count: 0 }), /^TypeError: count is a whole number/)
    assert.equal((await c.lockInfo('x')).state, 'FREE')
    await assert.rejects(c.lock('x', { ttl: 0.01 }), { code: 'BAD_REQUEST' })
    assert.throws(() => connect(nodes.addresses, { timeout: Infinity }), /^TypeError: timeout is a number of seconds/)
    for (const signals of ['SIGTERM', ['SIGNONE']]) assert.throws(() => connect(nodes.addresses, { signals }), /^TypeError: signals are a list/)
    assert.throws(() => connect(nodes.addresses, null), /^TypeError: options are an object/)
    assert.throws(() => connect(nodes.addresses, { pasword: 'x' }), /^TypeError: there is no option pasword/)
  })

  await t.test('other threads get no copy', async () => {
    const lock = await c.lock('threads')
    for (const what of [c, lock]) {
      assert.throws(() => structuredClone(what), /belongs to the thread/)
      assert.throws(() => new Worker('', { eval: true, workerData: what }), /belongs to the thread/)
    }
    await lock.release()
  })
})

test('addresses that are wrong', async t => {
  for (const address of ['', 'localhost:8411', '127.0.0.1', 'nats://127.0.0.1:4222', 'http://127.0.0.1:8411/api/v1', []]) {
    assert.throws(() => connect(address), /^TypeError: .* is not the address of a node/)
  }
  const nobody = connect(`http://127.0.0.1:${await freePorts(1)}`, { timeout: 0.3 })
  await assert.rejects(nobody.lock('x'), err => err instanceof NoLeader && /ECONNREFUSED/.test(err.message))
  await nobody.close()
})

test('a wait goes on for the time-out after the last node is gone, and no longer', { timeout: 60_000 }, async () => {
  await Promise.all([2900, 4000].map(async life => { // the second is asked again meanwhile
    const node = http.createServer(() => {}).listen(0, '127.0.0.1')
    await once(node, 'listening')
    const c = connect(`http://127.0.0.1:${node.address().port}`, { timeout: 3 })
    const refused = assert.rejects(c.lock('x', { wait: 600 }), NoLeader).then(() => performance.now())
    await once(node, 'request')
    await sleep(life)
    const gone = performance.now()
    node.close()
    node.closeAllConnections()
    assert(await refused - gone > 2000)
    await c.close()
  }))
})

test('with a user, a password and an authority', { timeout: 180_000 }, async t => {
  const cwd = directory(t)
  for (const args of [['init', '--cluster', 'prod'], ['issue', '--name', 'n1'], ['init', '--cluster', 'other', '--dir', 'other']]) assert.equal(await run(t, binary, ['pki', ...args], { cwd }).ended, 0)
  writeFileSync(`${cwd}/users.yaml`, 'users: [{user: payments, password: "geheim:ä", namespaces: [billing]}]', { mode: 0o600 })
  const port = await freePorts(3)
  const node = run(t, binary, ['serve', '--name', 'n1', '--cluster', 'prod', '--data-dir', 'data', '--nats-users', 'users.yaml',
    '--node-tls-cert', 'pki/n1.crt', '--node-tls-key', 'pki/n1.key', '--node-tls-ca', 'pki/ca.crt',
    '--http-listen', `127.0.0.1:${port}`, '--nats-listen', `127.0.0.1:${port + 1}`, '--peer-listen', `127.0.0.1:${port + 2}`], { cwd })
  await until('the node serves', () => /taking commands/.test(node.said))

  const address = `https://127.0.0.1:${port}`
  const right = { user: 'payments', password: 'geheim:ä', ca: `${cwd}/pki/ca.crt`, timeout: 2 }
  const lock = async (at, options) => {
    const c = connect(at, options)
    try {
      await (await c.lock('x')).release()
    } finally {
      await c.close()
    }
  }
  await lock(address, { ...right, timeout: 20 })
  await lock(`https://payments:${encodeURIComponent(right.password)}@127.0.0.1:${port}`, { ca: readFileSync(right.ca, 'utf8') })
  await lock(address, { ...right, namespace: 'billing' })
  await assert.rejects(lock(address, { ...right, password: 'wrong' }), Denied)
  await assert.rejects(lock(address, { ca: right.ca }), Denied)
  await assert.rejects(lock(address, { ...right, namespace: 'default' }), Denied)
  for (const ca of [undefined, `${cwd}/other/ca.crt`]) {
    await assert.rejects(lock(address, { ...right, ca, timeout: 3600 }), err => err.code === 'NOT_COORDD' && !err.retryable && /certificate/.test(err.message))
  }
  assert.throws(() => connect(`http://127.0.0.1:${port}`, right), /^TypeError: an authority is for addresses with https/)
  assert.throws(() => connect(address, { ca: `${cwd}/none` }), /ENOENT/)
})
