// Elections on a healthy node.

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { Locked, LockLost, WaitTimeout } from '../coordd.mjs'
import { aborted, cluster, queued, until, warnings } from './cluster.mjs'
import { lossyProxy } from './servers.mjs'

test('elections', { timeout: 180_000 }, async t => {
  const nodes = await cluster(t, 1)
  const { client, connect } = nodes
  const c = client(t, nodes.addresses, { owner: 'first' })
  const other = client(t, nodes.addresses, { owner: 'second' })

  await t.test('campaign, proclaim and resign', async () => {
    const [election, rival] = [c.election('a/b'), other.election('a/b')]
    assert.equal(await election.leader(), null)
    const leadership = await election.campaign('node-ä')
    assert.deepEqual(await rival.leader(),
      { owner: 'first', fence: leadership.fence, value: Buffer.from('node-ä'), text: 'node-ä' })
    await assert.rejects(rival.campaign('b', { wait: 0 }), Locked)
    await assert.rejects(rival.campaign('b', { wait: '100ms' }), WaitTimeout)

    await Promise.all(['x', '', new Uint8Array([255, 0])].map(value => leadership.proclaim(value)))
    const leader = await rival.leader()
    assert.deepEqual([leader.value, leader.text], [Buffer.from([255, 0]), null])
    assert.deepEqual(leadership.value, leader.value)
    const json = { fence: String(leader.fence), value: '/wA=', text: null }
    assert.deepEqual(JSON.parse(JSON.stringify([leader, leadership])),
      [{ ...json, owner: 'first' }, { ...json, name: 'a/b', mode: 'EXCLUSIVE' }])
    await assert.rejects(leadership.proclaim(42), TypeError)

    const next = rival.campaign('b')
    await queued(c, 'a/b')
    await leadership.resign()
    assert((await next).fence > leadership.fence)
    await assert.rejects(leadership.proclaim('late'), LockLost)
    assert.equal((await election.leader()).text, 'b')
  })

  await t.test('observe yields the leader and each change', async () => {
    const stop = new AbortController()
    const changes = other.election('observed').observe({ signal: stop.signal })
    const next = async () => (await changes.next()).value?.text ?? null
    assert.equal(await next(), null)
    const first = await c.election('observed').campaign('a')
    assert.equal(await next(), 'a')
    const waiting = other.election('observed').campaign('c')
    await queued(c, 'observed')
    await first.proclaim('a') // not a change
    await first.proclaim('b')
    assert.equal(await next(), 'b')
    await first.resign()
    assert.equal(await next(), 'c')
    await (await waiting).resign()
    assert.equal(await next(), null)
    const pending = next()
    stop.abort(new Error('stop'))
    await assert.rejects(pending, /stop/)
  })

  await t.test('observe notices a change that its stream does not deliver', async t => {
    const proxy = await lossyProxy(t, nodes, 'silent')
    proxy.only = 'nothing yet'
    const changes = client(t, proxy.address).election('silent').observe()
    assert.equal((await changes.next()).value, null)
    proxy.only = '' // also matches the open stream
    await c.election('silent').campaign('a')
    await until('the event is lost', () => proxy.lost)
    proxy.only = 'nothing more'
    assert.equal((await changes.next()).value.text, 'a')
  })

  await t.test('close ends observers and leader functions', async () => {
    const closing = connect(nodes.addresses)
    const election = closing.election('closed')
    const running = assert.rejects(election.run('a', aborted), { code: 'CLOSED' })
    await assert.rejects(async () => {
      for await (const leader of election.observe()) if (leader) closing.close()
    }, { code: 'CLOSED' })
    await Promise.all([running, closing.close()])
    assert.equal(await c.election('closed').leader(), null)
  })

  await t.test('run resigns after a result and after an error', async () => {
    const election = c.election('run')
    assert.equal(await election.run('a', async () => (await election.leader()).text), 'a')
    assert.equal(await election.leader(), null)
    await assert.rejects(election.run('a', () => { throw new Error('own') }), /own/)
    assert.equal(await election.leader(), null)
    const foreign = new LockLost('another lock', { code: 'NOT_HELD' })
    await assert.rejects(election.run('a', () => { throw foreign }), foreign)
  })

  await t.test('run campaigns again after a loss, once the function has ended', async t => {
    const messages = warnings(t, 'COORDD_LEADER_ERROR')
    const fences = []
    const result = await c.election('again').run('a', async (signal, leadership) => {
      if (fences.push(leadership.fence) === 3) return 'finished'
      await nodes.forceRelease(leadership)
      await assert.rejects(leadership.proclaim('b'), LockLost)
      assert(signal.aborted)
      assert.equal(await c.election('again').leader(), null)
      if (fences.length === 2) throw new Error('stale write')
      return 'too late'
    })
    assert.equal(result, 'finished')
    assert(fences[0] < fences[1] && fences[1] < fences[2])
    assert.equal(messages.length, 1)
    assert.match(messages[0], /stale write/)
  })

  await t.test('a signal stops run, as a leader and as a candidate', async () => {
    const stop = new AbortController()
    const { signal } = stop
    const election = c.election('stopped')
    const leading = election.run('a', async signal => {
      await aborted(signal)
      return (await election.leader()).text
    }, { signal })
    await until('it leads', () => election.leader())
    const waiting = election.run('b', () => assert.fail('the candidate led'), { signal })
    await queued(c, 'stopped')
    stop.abort(new Error('stop'))
    await assert.rejects(waiting, /stop/)
    assert.equal(await leading, 'a')
    await until('no candidate leads', async () => !await election.leader())
  })
})
