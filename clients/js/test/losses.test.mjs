// Losses that only a release reveals, in the forms that only JavaScript has.

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { LockLost } from '../coordd.mjs'
import { cluster, until, warnings } from './cluster.mjs'

test('losses', { timeout: 180_000 }, async t => {
  const nodes = await cluster(t, 1)
  const c = nodes.client(t, nodes.addresses, { ttl: '1h' }) // no renewal reveals the loss

  await t.test('await using rejects', async () => {
    const locks = [c.lock('a'), c.shared('b'), c.semaphore('c', 2), c.election('d').campaign()]
    for (const lock of await Promise.all(locks)) {
      await nodes.forceRelease(lock)
      await assert.rejects(lock[Symbol.asyncDispose](), LockLost)
    }
  })

  await t.test('await using does not repeat a loss that the scope received', async () => {
    const leadership = await c.election('received').campaign()
    await nodes.forceRelease(leadership)
    await assert.rejects(leadership.proclaim('late'), LockLost)
    await assert.doesNotReject(leadership[Symbol.asyncDispose]())
  })

  await t.test('await using warns of a close inside the scope', async t => {
    const messages = warnings(t, 'COORDD_RELEASE')
    const closed = nodes.client(t, nodes.addresses)
    const lock = await closed.lock('closed')
    await closed.close()
    await lock[Symbol.asyncDispose]()
    await until('the client warns', () => messages.length)
  })

  await t.test('release notifies the holder', async () => {
    const lock = await c.lock('released')
    const codes = []
    lock.onLost(err => codes.push(err.code))
    await nodes.forceRelease(lock)
    await lock.release()
    assert.deepEqual({ lost: lock.lost, codes }, { lost: true, codes: ['NOT_HELD'] })
  })
})
