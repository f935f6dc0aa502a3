// ping: each kind of user, and each reason for which a client is not ready.

import assert from 'node:assert/strict'
import { appendFileSync } from 'node:fs'
import { test } from 'node:test'
import { Denied, NoLeader } from '../coordd.mjs'
import { cluster, plain, suspend, until } from './cluster.mjs'
import { recordingProxy, times } from './proxy.mjs'
import { rejection, scriptedNode } from './servers.mjs'

test('ping', { timeout: 180_000 }, async t => {
  const nodes = await cluster(t, 3, '--client-rate=0.01', '--namespace-rate=0.01')
  const c = nodes.client(t, nodes.addresses)

  await t.test('an ordinary user is ready despite rate limits, and creates no state', async () => {
    assert.deepEqual(await times(50, () => c.ping()), Array(50).fill(undefined))
    const { locks, sessions } = await nodes.api('/totals')
    assert.deepEqual({ locks, sessions }, { locks: '0', sessions: '0' })
  })

  await t.test('restricted users are ready only in their namespace', { skip: plain }, async t => {
    appendFileSync(nodes.usersFile,
      '  - {user: limited, password: secret, namespaces: [default], names: [mine]}\n' +
      '  - {user: reader, password: secret, namespaces: [default], read_only: true}\n')
    for (const pid of await nodes.pids()) process.kill(pid, 'SIGHUP')
    await c.lock('first', { ttl: '1h' }) // the fallback must not select this session
    for (const [user, unused] of [['limited', 'GET'], ['reader', 'PUT']]) {
      const proxy = await recordingProxy(t, nodes)
      const logIn = more => nodes.client(t, proxy.address, { user, password: 'secret', ...more })
      const restricted = logIn()
      await until(`the node knows ${user}`, () => restricted.ping().then(() => true, () => false))
      proxy.requests.length = 0
      await times(50, () => restricted.ping())
      assert.deepEqual(proxy.sent(unused), [], `${user} sent ${unused} requests, want none`)
      await assert.rejects(logIn({ namespace: 'foreign' }).ping(), Denied)
    }
  })

  await t.test('a wrong password is denied without the fallback', { skip: plain }, async t => {
    const proxy = await recordingProxy(t, nodes)
    await assert.rejects(nodes.client(t, proxy.address, { password: 'wrong' }).ping(), Denied)
    assert.deepEqual(proxy.sent('PUT'), [])
  })

  await t.test('an old node gets the fallback until the fallback is denied', async t => {
    let responses = { GET: rejection(404, 'NOT_FOUND'), PUT: rejection(404, 'SESSION_UNKNOWN') }
    const node = await scriptedNode(t, nodes, ({ method }) => responses[method])
    const old = nodes.client(t, node.address)
    async function pingTwice() {
      await old.ping()
      await old.ping()
      return { GET: node.sent('GET').length, PUT: node.sent('PUT').length }
    }
    assert.deepEqual(await pingTwice(), { GET: 1, PUT: 2 })
    responses = { GET: [200, { locks: '0' }], PUT: rejection(403, 'DENIED') }
    assert.deepEqual(await pingTwice(), { GET: 3, PUT: 3 })
  })

  await t.test('another service is not ready', async t => {
    const node = await scriptedNode(t, nodes, () => [200, { status: 'ok' }])
    await assert.rejects(nodes.client(t, node.address).ping(), { code: 'NOT_COORDD' })
  })

  await t.test('a frozen node is skipped', async t => {
    const node = await scriptedNode(t, nodes, () => {})
    node.freeze()
    await assert.doesNotReject(nodes.client(t, [node.address, ...nodes.addresses]).ping())
  })

  await t.test('the timeout, the signal and close end a ping at a frozen cluster', async t => {
    const patient = nodes.client(t, nodes.addresses, { timeout: '1h' })
    await nodes.pause(async () => {
      await times(50, () => assert.rejects(patient.ping({ timeout: '100ms' }), NoLeader))
      await assert.rejects(patient.ping({ signal: AbortSignal.timeout(10) }), /TimeoutError/)
      await Promise.all([assert.rejects(patient.ping(), { code: 'CLOSED' }), patient.close()])
    })
    await assert.rejects(patient.ping(), { code: 'CLOSED' })
  })

  await t.test('a ping overtakes a backlog of calls', async t => {
    const lock = { name: 'x', holders: [] }
    const node = await scriptedNode(t, nodes, () => [200, { locks: '0', lock }])
    const busy = nodes.client(t, node.address)
    await Promise.all([times(1000, () => busy.lockInfo('x')), busy.ping()])
    const earlier = node.sent('GET').findIndex(({ path }) => path === '/totals')
    assert(earlier < 500, `${earlier} of 1000 calls preceded the ping, want fewer than 500`)
  })

  await t.test('a backlog of pings does not extend the timeout', async t => {
    const node = await scriptedNode(t, nodes, () =>
      new Promise(resolve => setTimeout(resolve, 20, [200, { locks: '0' }])))
    const busy = nodes.client(t, node.address)
    const backlog = times(300, () => busy.ping())
    await assert.rejects(busy.ping({ timeout: '200ms' }), NoLeader)
    await backlog
  })

  await t.test('invalid options are rejected', async () => {
    for (const options of [1, { timeout: 0 }, { timeout: Infinity }, { signal: 1 }, { wait: 1 }]) {
      await assert.rejects(c.ping(options), TypeError)
    }
  })

  await t.test('a leader without a quorum is not ready', async t => {
    const followers = await until('two nodes follow', async () => {
      const found = (await nodes.api('/status'))?.nodes.filter(({ role }) => role === 'follower')
      return found?.length === 2 && found
    })
    const clients = nodes.addresses.map(address => nodes.client(t, address, { timeout: 1 }))
    if (!plain) {
      const login = { user: 'limited', password: 'secret' }
      clients.push(...nodes.addresses.map(address => nodes.client(t, address, login)))
    }
    await Promise.all(clients.map(each => each.ping({ timeout: 60 })))
    try {
      await suspend(...followers.map(({ pid }) => Number(pid)))
      await Promise.all(clients.map(each => assert.rejects(each.ping({ timeout: 1 }), NoLeader)))
    } finally {
      for (const { pid } of followers) process.kill(Number(pid), 'SIGCONT')
    }
  })
})
