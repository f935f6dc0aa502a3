// Nodes that stop or die under holders, waiters and observers.

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { NoLeader } from '../coordd.mjs'
import { aborted, cluster, sleep, until } from './cluster.mjs'

test('outages', { timeout: 300_000 }, async t => {
  const nodes = await cluster(t)
  const { client } = nodes
  const c = client(t, nodes.addresses, { timeout: 15 })
  const state = async name => (await c.lockInfo(name)).state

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
    await nodes.pids() // the killed node restarts
  })
})
