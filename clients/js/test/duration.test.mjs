// Durations keep the value that the caller or the node wrote.

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { Locked, milliseconds } from '../coordd.mjs'
import { emptyProfile, warnings } from './cluster.mjs'
import { rejection, scriptedNode } from './servers.mjs'

const profile = emptyProfile()

async function setup(t, options) {
  const node = await scriptedNode(t, profile, () => rejection(423, 'LOCKED'))
  const c = profile.client(t, node.address, options)
  const paramsOf = async options => {
    await assert.rejects(c.tryLock('x', options), Locked)
    return node.sent('POST').at(-1).params
  }
  return { c, paramsOf }
}

test('durations of responses are never rounded up', () => {
  const cases = { '0s': 0, '15s': 15000, '1.14s': 1140, '2.007s': 2007, '0.999999999s': 999 }
  for (const [text, want] of Object.entries(cases)) assert.equal(milliseconds(text), want, text)
})

test('durations of requests are exact', async t => {
  const { paramsOf } = await setup(t, { ttl: '1m', timeout: '30s' })
  assert.equal((await paramsOf({})).ttl, '60000ms')
  for (const [value, ms] of [
    [2.007, 2007], [1.14, 1140], [1e-7, 1], ['2.007s', 2007], ['500ms', 500], ['.5s', 500],
    ['1h30m', 5_400_000], ['35d', 3_024_000_000], ['1500us', 2], ['1ns', 1],
  ]) {
    const sent = await paramsOf({ ttl: value, maxHold: value, delay: value })
    assert.deepEqual([sent.ttl, sent.max_hold, sent.delay], Array(3).fill(`${ms}ms`), `${value}`)
  }
})

test('invalid durations are rejected', async t => {
  const { c } = await setup(t)
  for (const option of ['wait', 'ttl', 'maxHold', 'delay']) {
    for (const value of ['10', '', 's', '5 s', '-1s', '1h30', '5sec', '1.s', null, NaN, -1, 10n]) {
      await assert.rejects(c.lock('x', { [option]: value }),
        RegExp(`^TypeError: ${option} is a number of seconds or a string`))
    }
  }
})

test('a number that looks like milliseconds causes one warning', async t => {
  const messages = warnings(t, 'COORDD_DURATION')
  const { paramsOf } = await setup(t)
  for (const ttl of [15, 600, 1800, 3600, 86_400, '30000s']) await paramsOf({ ttl })
  assert.deepEqual(messages, [])
  for (let i = 0; i < 2; i++) assert.equal((await paramsOf({ ttl: 30000 })).ttl, '30000000ms')
  assert.equal(messages.length, 1)
  assert.match(messages[0], /^ttl: 30000 is read as seconds \(about 8 hours\).* '30s'/)
  await (await setup(t, { timeout: 5000 })).paramsOf({ maxHold: 60000 })
  assert.deepEqual(messages.map(text => text.split(':')[0]), ['ttl', 'timeout', 'maxHold'])
})
