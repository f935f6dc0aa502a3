// The hook: the events of each path, their order, their async context, and hooks that misbehave.

import assert from 'node:assert/strict'
import { AsyncLocalStorage } from 'node:async_hooks'
import { test } from 'node:test'
import { inspect } from 'node:util'
import { connect, LockLost } from '../coordd.mjs'
import { aborted, cluster, outputOf, program, queued, until, warnings } from './cluster.mjs'
import { recordingProxy, times } from './proxy.mjs'
import { grant, rejection, released, scriptedNode } from './servers.mjs'

const storage = new AsyncLocalStorage()
const nothing = () => {}
const fail = () => { throw new RangeError('own') }
const release = lock => lock.release()
const held = ['acquire acquired', 'release released']
const lost = ['acquire acquired', 'loss lost']

/** Each way to acquire and release a lock, with its mode. */
const paths = Object.entries({
  lock: ['exclusive', (c, name, options) => c.lock(name, options).then(release)],
  tryLock: ['exclusive', (c, name, options) => c.tryLock(name, options).then(release)],
  shared: ['shared', (c, name, options) => c.shared(name, options).then(release)],
  semaphore: ['semaphore', (c, name, options) => c.semaphore(name, 1, options).then(release)],
  withLock: ['exclusive', (c, name, options) => c.withLock(name, options, nothing)],
  campaign: ['election', (c, name, opts) => c.election(name).campaign('', opts).then(release)],
  run: ['election', (c, name, options) => c.election(name).run('', nothing, options)],
  once: ['exclusive', (c, name, options) => c.once(name, { key: 'k', ...options }, nothing)],
})

test('the hook', { timeout: 180_000 }, async t => {
  const nodes = await cluster(t, 1)
  const other = nodes.client(t, nodes.addresses, { ttl: '1h' })

  /** `expect` compares the kinds and outcomes of the new events, and returns those events. */
  function observed(t, options, addresses = nodes.addresses) {
    const events = []
    const hook = event => events.push({ ...event, context: storage.getStore() })
    function expect(...want) {
      assert.deepEqual(events.map(({ kind, outcome }) => `${kind} ${outcome}`), want)
      return events.splice(0)
    }
    return { c: nodes.client(t, addresses, { ttl: '1h', hook, ...options }), events, expect }
  }
  const scripted = async (t, script, options) =>
    observed(t, options, (await scriptedNode(t, nodes, script)).address)

  for (const [name, [mode, use]] of paths) {
    await t.test(`${name} reports each outcome before it returns`, async t => {
      const { c, expect } = observed(t)
      const job = outcome => name === 'once' ? [`job ${outcome}`] : []
      const holder = await (name === 'semaphore' ? other.semaphore(name, 1) : other.lock(name))
      const waits = [['timeout', { wait: '20ms' }], ['timeout', {}, () => AbortSignal.timeout(20)]]
      for (const [outcome, options, signal] of [
        ['locked', { wait: 0 }],
        ['canceled', {}, () => AbortSignal.abort()],
        ['error', { ttl: '1ms' }],
        ...name === 'tryLock' ? [] : waits,
      ]) {
        const err = await storage.run(name, use, c, name, { ...options, signal: signal?.() })
          .catch(err => err)
        for (const event of expect(`acquire ${outcome}`, ...job(outcome))) {
          assert.deepEqual([event.error, event.fence, event.context], [err, undefined, name])
        }
      }
      await storage.run(name, use, c, `free/${name}`)
      for (const event of expect(...held, ...job('done'))) {
        const key = event.kind === 'job' ? 'k' : undefined
        assert.deepEqual(event,
          { ...event, name: `free/${name}`, mode, key, error: undefined, context: name })
        assert(event.fence > holder.fence, `got fence ${event.fence}, want above ${holder.fence}`)
      }
    })
  }

  await t.test('the events measure the wait and the hold in seconds', async t => {
    const { c, expect } = observed(t)
    const seconds = () => performance.now() / 1000
    const between = (what, value, least, most) =>
      assert(least <= value && value <= most, `${what} is ${value}, want ${least} to ${most}`)
    const holder = await other.lock('timed')
    const wall = Date.now()
    const before = seconds()
    const waiting = c.lock('timed')
    const called = seconds()
    const calledWall = Date.now()
    await queued(other, 'timed')
    const freed = seconds()
    const [lock] = await Promise.all([waiting, holder.release()])
    const acquired = seconds()
    await c.ping()
    const worked = seconds()
    await Promise.all([lock.release(), lock.release()])
    const [wait, hold] = expect(...held)
    between('the start', wait.start.getTime(), wall, calledWall)
    between('the wait', wait.duration, freed - called, acquired - before)
    between('the hold', hold.duration, worked - acquired, seconds() - freed)
    assert.deepEqual([wait.fence, hold.fence], [lock.fence, lock.fence])
  })

  await t.test('calls that share requests keep their contexts, also in close', async t => {
    const proxy = await recordingProxy(t, nodes)
    const { c, events, expect } = observed(t, {}, proxy.address)
    const locks = await times(200, i => storage.run(`many/${i}`, () => c.lock(`many/${i}`)))
    await storage.run('releaser', () => Promise.all(locks.slice(100).map(release)))
    await storage.run('closer', () => c.close())
    assert.deepEqual(events.filter(({ name, context, error }) => name !== context || error), [])
    expect(...held.flatMap(step => Array(200).fill(step)))
    assert(proxy.requests.some(({ shared }) => shared), 'no request was shared, want one')
  })

  await t.test('expiries on one timer keep their contexts, and signal holders first', async t => {
    const signaled = new Set()
    const losses = []
    const hook = ({ kind, name, error }) => {
      if (kind !== 'acquire') losses.push([name, storage.getStore(), signaled.has(error)])
    }
    const c = nodes.client(t, nodes.addresses, { hook })
    const locks = await times(5, i => storage.run(i, () => c.lock(`expiry/${i}`, { maxHold: 3 })))
    for (const { signal } of locks) aborted(signal).then(() => signaled.add(signal.reason))
    await until('the hook has received all losses', () => losses.length === locks.length)
    await Promise.all(locks.map(release))
    assert.deepEqual(losses.sort(), locks.map(({ name }, i) => [name, i, true]))
  })

  await t.test('a release or a close reveals a loss', async t => {
    const { c, events, expect } = observed(t)
    for (const end of [release, () => c.close()]) {
      const lock = await c.lock('revealed')
      let eventsAtSignal
      lock.onLost(() => { eventsAtSignal = events.length })
      await nodes.forceRelease(lock)
      await end(lock)
      assert.equal(expect(...lost)[1].error.name, 'LockLost')
      assert.equal(eventsAtSignal, 1)
    }
  })

  await t.test('an election reports each term', async t => {
    const { c, expect } = observed(t)
    let terms = 0
    await c.election('terms').run('', async (_signal, leadership) => {
      if (terms++) return
      await nodes.forceRelease(leadership)
      await leadership.proclaim('late')
    })
    expect(...lost, ...held)
  })

  await t.test('close cancels a wait', async t => {
    const { c, expect } = observed(t)
    await other.lock('closed')
    const waiting = assert.rejects(c.lock('closed'), { code: 'CLOSED' })
    await queued(other, 'closed')
    await c.close()
    expect('acquire canceled')
    await waiting
  })

  await t.test('a job reports its result', async t => {
    const { c, expect } = observed(t)
    const once = (fn, options) => c.once('job', { key: 'k', ...options }, fn)
    await assert.rejects(once(fail), RangeError)
    assert.equal(expect(...held, 'job failed')[2].error.message, 'own')
    await assert.rejects(once((_signal, job) => job.release()), LockLost)
    expect(...held, 'job failed')
    for (const end of [nothing, fail]) {
      await assert.rejects(once((_signal, job) => nodes.forceRelease(job).then(end)))
      expect(...lost, 'job lost')
    }
    await once(nothing)
    expect(...held, 'job done')
    for (const keep of [undefined, '1h']) {
      await once(fail, { keep })
      const [{ key, fence }] = expect('job skipped')
      assert.deepEqual([key, fence], ['k', undefined])
    }
    const { key } = await c.once('job', { per: '1d' }, nothing)
    assert.equal(expect(...held, 'job done')[2].key, key)
    await assert.rejects(c.once('job', { cron: 'never' }, fail), { code: 'BAD_REQUEST' })
    expect('job error')
    await assert.rejects(once(() => c.close(), { key: 'closed' }), LockLost)
    expect(...held, 'job lost')
  })

  await t.test('retries, fallbacks and an expired grant are one acquire', async t => {
    const responses = [
      rejection(503, 'NOT_LEADER', true),
      rejection(400, 'BAD_REQUEST'),
      grant('x', { state: 'RUN', key: 'k', expires_in: '0.000s' }),
      grant('x', { state: 'RUN', key: 'k' }),
      rejection(429, 'QUOTA'),
    ]
    const { c, expect } = await scripted(t,
      ({ method }) => method === 'POST' && responses.shift() || released('x'))
    await assert.rejects(c.once('x', { key: 'k' }, nothing), /was not marked/)
    assert.deepEqual(expect(...held, 'job failed').map(({ error }) => error?.code),
      [undefined, undefined, 'QUOTA'])
  })

  await t.test('an outage is an error, and no timeout', async t => {
    const { c, expect } =
      await scripted(t, () => rejection(503, 'NOT_LEADER', true), { timeout: 0.3 })
    await assert.rejects(c.lock('x', { wait: 0.1 }), { name: 'NoLeader' })
    expect('acquire error')
  })

  await t.test('a rejected or unconfirmed release has an error', async t => {
    await Promise.all([rejection(403, 'DENIED'), new Promise(nothing)].map(async response => {
      const { c, expect } =
        await scripted(t, ({ method }) => method === 'DELETE' ? response : grant('x'),
          { timeout: 2 })
      await c.election('x').campaign()
      await c.close()
      assert.match(expect(...held)[1].error.code, /DENIED|TIMEOUT|OUTCOME_UNKNOWN/)
    }))
  })

  await t.test('IDs, reads and invalid arguments have no events', async t => {
    const { c, expect } = observed(t)
    await Promise.all([c.newUUID(), c.snowflake().next(), c.sequence('s').next(), c.lockInfo('x')])
    await assert.rejects(c.lock(''), TypeError)
    await c.close()
    expect()
    assert.throws(() => connect(nodes.addresses, { hook: {} }), /hook takes a function/)
  })

  await t.test('a failing or pending hook changes no result, and warns once', async t => {
    const messages = warnings(t, 'COORDD_HOOK')
    const unprintable = () => Promise.reject({ [inspect.custom]: fail })
    const hooks = [fail, async () => fail(), unprintable, () => new Promise(nothing)]
    for (const [i, hook] of hooks.entries()) {
      const c = nodes.client(t, nodes.addresses, { hook })
      for (const [, [, use]] of paths) await use(c, `failing/${i}`, { wait: 0 })
      assert.equal((await c.lockInfo(`failing/${i}`)).state, 'FREE')
    }
    assert.deepEqual(messages.map(text => /RangeError: own|unprintable/.exec(text)?.[0]),
      ['RangeError: own', 'RangeError: own', 'unprintable'])
  })

  await t.test('a hook may close its client', async t => {
    const kinds = []
    const c = nodes.client(t, nodes.addresses, {
      hook({ kind }) {
        kinds.push(kind)
        return c.close()
      },
    })
    await assert.rejects(c.withLock('reentrant', fail), LockLost)
    assert.deepEqual(kinds, ['acquire', 'release'])
    assert.equal((await other.lockInfo('reentrant')).state, 'FREE')
  })

  await t.test('the end of the process delivers the final event', t => Promise.all([
    ['', 'released undefined'],
    ['process.exit()', 'lost NOT_HELD'],
    ['lock.release(); process.exit()', 'released OUTCOME_UNKNOWN'],
  ].map(async ([ending, want], i) => {
    const child = program(t, nodes, `
      const hook = ({ outcome, error }) => console.log(outcome + ' ' + error?.code)
      const lock = await connect(undefined, { hook, timeout: 60 }).lock('exit/${i}')
      ${ending}`)
    assert.equal(await outputOf(child), `acquired undefined\n${want}`)
  })))
})
