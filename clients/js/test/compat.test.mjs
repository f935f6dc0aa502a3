// COORDD_COMPAT, which selects the behavior of release 0.2.0.

import assert from 'node:assert/strict'
import { once } from 'node:events'
import { test } from 'node:test'
import { NoLeader } from '../coordd.mjs'
import { emptyProfile } from './cluster.mjs'
import { grant, rejection, released, scriptedNode } from './servers.mjs'

const profile = emptyProfile()
const limit = { timeout: 60_000 }
const noLeader = rejection(503, 'NOT_LEADER', true)

async function start(t, settings, response, options) {
  const node = await scriptedNode(t, profile, ({ method }) =>
    method === 'DELETE' ? released('x') : response)
  process.env.COORDD_COMPAT = settings
  return { node, c: profile.client(t, node.address, options) }
}

test('an interrupted wait names the setting', limit, async t => {
  const { c } = await start(t, '', noLeader, { timeout: 3 })
  const ended = assert.rejects(c.lock('x'), { code: 'CLOSED' })
  const [warning] = await once(process, 'warning')
  assert.match(warning.message, /COORDD_COMPAT=wait-timeout/)
  await c.close()
  await ended
})

test('wait-timeout ends a wait without a leader', limit, async t => {
  const { c } = await start(t, 'job-orphans, wait-timeout', noLeader, { timeout: 1 })
  await assert.rejects(c.lock('x'), NoLeader)
})

test('close names the setting', limit, async t => {
  const { c } = await start(t, '', grant('x'))
  const lock = await c.lock('x')
  await c.close()
  assert.throws(() => lock.check(), { code: 'NOT_HELD', message: /COORDD_COMPAT=close-release/ })
})

test('close-release frees a lock without a loss', limit, async t => {
  const { c, node } = await start(t, 'close-release', grant('x'))
  const lock = await c.lock('x')
  await c.close()
  assert.equal(lock.lost, false, 'close reported the lock as lost')
  assert.throws(() => lock.check(), { code: 'RELEASED' })
  assert(node.sent('DELETE').length, 'close sent no release')
})

test('an unknown setting is reported', limit, async t => {
  const warned = once(process, 'warning')
  await start(t, 'wait_timeout', noLeader)
  const [warning] = await warned
  assert.match(warning.message, /unknown setting 'wait_timeout'/)
})
