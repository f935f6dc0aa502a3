// Run-once jobs on a healthy node.

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { Locked, WaitTimeout } from '../coordd.mjs'
import { aborted, cluster } from './cluster.mjs'
import { lossyProxy } from './servers.mjs'

const never = () => assert.fail('the job ran')

test('jobs', { timeout: 180_000 }, async t => {
  const nodes = await cluster(t, 1)
  const { client } = nodes
  const c = client(t, nodes.addresses, { owner: 'first' })

  await t.test('one of many callers runs a key', async () => {
    const results = await Promise.all(Array.from({ length: 6 },
      () => c.once('report', { key: 'a/ä&b', keep: '1h' }, (_, job) => job.fence)))
    const ran = results.filter(result => result.ran)
    assert.equal(ran.length, 1)
    for (const { key, mark } of results) {
      assert.deepEqual([key, mark.owner, mark.fence], ['a/ä&b', 'first', ran[0].value])
      assert(mark.expiresIn > 3000 && mark.expiresIn <= 3600 && mark.doneAt.getFullYear() > 2000)
    }
    const json = JSON.parse(JSON.stringify(ran[0]))
    assert.deepEqual([json.value, json.mark.fence], Array(2).fill(String(ran[0].value)))
    assert.equal((await c.once('report', { key: 'next' }, () => {})).ran, true)
  })

  await t.test('a failure, a loss or a release leaves no mark', async () => {
    const options = { key: 'k', wait: 0 }
    await assert.rejects(c.once('fails', options, () => { throw new Error('own') }), /own/)
    const unmarked = { name: 'LockLost', message: /ran, but was not marked/ }
    await assert.rejects(c.once('fails', options, (_, job) => job.release()), unmarked)
    await assert.rejects(c.once('fails', { ...options, maxHold: 2 }, aborted), unmarked)
    await assert.rejects(c.once('fails', { key: 'k' },
      (_, job) => nodes.forceRelease(job)), unmarked)
    assert.equal((await c.once('fails', { key: 'k' }, () => {})).ran, true)
  })

  await t.test('a running job blocks other callers', async () => {
    await c.once('busy', { key: 'k' }, async (_, job) => {
      assert.equal(JSON.parse(JSON.stringify(job)).key, 'k')
      await assert.rejects(c.once('busy', { key: 'k', wait: 0 }, never), Locked)
      await assert.rejects(c.once('busy', { key: 'other', wait: '100ms' }, never), WaitTimeout)
    })
  })

  await t.test('periods and schedules select the key', async () => {
    for (const [options, pattern] of [
      [{ per: '365d' }, /Z\/8760h$/],
      [{ cron: '0 2 1 1 *', timezone: 'Europe/Berlin' }, /-01-01T01:00:00Z\/cron\//],
    ]) {
      const first = await c.once('scheduled', options, (_, job) => job.key)
      assert.match(first.key, pattern)
      assert.equal(first.value, first.key)
      assert.deepEqual((await c.once('scheduled', options, never)).mark.fence, first.mark.fence)
    }
  })

  await t.test('the mark survives a lost response', async t => {
    const proxy = await lossyProxy(t, nodes, 'reset')
    proxy.only = '/done'
    const result = await client(t, [proxy.address, ...nodes.addresses])
      .once('lossy', { key: 'k' }, (_, job) => job.fence)
    assert.equal(proxy.lost, 1)
    assert.equal(result.mark.fence, result.value)
  })

  await t.test('invalid options are rejected before the job runs', async () => {
    for (const options of [
      undefined, {}, { key: 'k', per: '1d' }, { key: '' }, { key: 7 }, { key: '\ud800' },
      { per: '1d', timezone: 'UTC' }, { per: 'daily' }, { key: 'k', tll: 5 },
    ]) {
      await assert.rejects(c.once('invalid', options, never), TypeError)
    }
    await assert.rejects(c.once('invalid', { key: 'k' }), TypeError)
    for (const options of [{ key: 'k', keep: '1ms' }, { cron: 'often' }, { per: '1500ms' }]) {
      await assert.rejects(c.once('invalid', options, never), { code: 'BAD_REQUEST' })
    }
  })
})
