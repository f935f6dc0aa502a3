// What jobs report to the cluster, and how the cluster identifies their runs.

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { inspect } from 'node:util'
import { cluster, outputOf, program, queued, until, warnings } from './cluster.mjs'
import { grant, rejection, released, scriptedNode } from './servers.mjs'

// One scheduled time under two schedules.
const daily = '2026-01-05T02:00:00Z/cron/24h'
const twiceDaily = '2026-01-05T02:00:00Z/cron/12h'

class ReportError extends Error {}

const succeed = () => {}
const fail = () => { throw new ReportError('password=secret') }

/** @param {string} what @param {unknown} got @param {unknown} want */
function expect(what, got, want) {
  assert.deepEqual(got, want, `${what}: got ${inspect(got)}, want ${inspect(want)}`)
}

/** Responds as a node does to a job that must run. @param {{ method: string, path: string }} r */
function runnable({ method, path }) {
  if (method === 'GET') return [200, { key: daily }]
  if (method === 'DELETE') return released('x')
  return grant('x', { key: daily, state: path.endsWith('/done') ? 'DONE' : 'RUN' })
}

test('job records', { timeout: 300_000 }, async t => {
  const nodes = await cluster(t, 1)
  const { client } = nodes
  const c = client(t, nodes.addresses)

  await t.test('the record has the schedule and the error type', async () => {
    const options = { cron: '@yearly', timezone: 'Asia/Tokyo', wait: 0 }
    const errors =
      [new ReportError('secret'), AbortSignal.abort().reason, 'secret', { name: 'ann' }, undefined]
    for (const error of errors) {
      await assert.rejects(c.once('typed', options, () => { throw error }), err => err === error)
    }
    const { job } = await until('a node responds', () => nodes.api('/jobs/typed/record'))
    const { record } = job
    expect('recorded schedule', [record.cron, record.timezone], ['@yearly', 'Asia/Tokyo'])
    expect('recorded reasons', record.attempts.map(attempt => attempt.reason).reverse(),
      ['ReportError', 'AbortError', 'String', 'Object', 'undefined'])
  })

  await t.test('every failure has its reason', async t => {
    let running = false // the client renews a slow grant before it starts the job
    const untilLost = signal => new Promise(resolve => {
      running = true
      signal.addEventListener('abort', resolve)
    })
    const rejectMark = request =>
      request.path.endsWith('/done') ? rejection(429, 'QUOTA') : runnable(request)
    const shortLease = request => running && request.method === 'PUT'
      ? rejection(503, 'NOT_LEADER')
      : grant('x', { key: daily, state: 'RUN', expires_in: '1s' })
    for (const [want, respond, fn] of [
      ['ReportError', runnable, fail],
      ['mark rejected: QUOTA', rejectMark, succeed],
      ['lock was about to expire', shortLease, untilLost],
    ]) {
      const node = await scriptedNode(t, nodes,
        request => request.path.endsWith('/fail') ? released('x') : respond(request))
      await assert.rejects(client(t, node.address).once('x', { key: daily }, fn))
      const reports = node.sent('POST').filter(request => request.path.endsWith('/fail'))
      expect('reported reasons', reports.map(request => request.params.reason), [want])
    }
  })

  await t.test('a failure report falls back to a release', async t => {
    const rejections = [rejection(404, 'NOT_FOUND'), rejection(403, 'DENIED'), [403, 'blocked']]
    for (const response of [...rejections, 'reset']) {
      const lost = response === 'reset'
      const node = await scriptedNode(t, nodes,
        request => request.path.endsWith('/fail') ? response : runnable(request))
      const scripted = client(t, node.address, { timeout: lost ? 2 : 30 })
      await assert.rejects(scripted.once('x', { key: daily }, fail), ReportError)
      if (lost) await until('the client releases the lock', () => node.sent('DELETE').length)
      else expect(`releases after ${inspect(response)}`, node.sent('DELETE').length, 1)
    }
  })

  await t.test('the schedule is omitted at the metadata limit', async () => {
    const metadataOf = async (_, job) => (await c.lockInfo(job.name)).holders[0].metadata
    const options = { cron: '@yearly', byTime: true }
    const { value: added } = await c.once('limit', options, metadataOf)
    const room = 4096 - Object.entries(added).flat().join('').length
    for (const excess of [0, 1]) {
      const metadata = { ä: 'x'.repeat(room - 2 + excess) }
      const { value } = await c.once(`limit-${excess}`, { ...options, metadata }, metadataOf)
      expect(`schedule present, ${excess} bytes over the limit`, 'once.cron' in value, excess === 0)
    }
  })

  await t.test('the scheduled time comes from the key', async () => {
    const time = new Date('2026-01-05T02:00:00Z')
    for (const [key, want] of [
      [daily, time], ['2026-01-05T02:00:00Z/1h30m', time], ['2026-01-05', null],
      ['2026-02-30T02:00:00Z/1h', null], ['2026-13-01T02:00:00Z/1h', null],
    ]) {
      const { value } = await c.once('timed', { key }, (_, job) => job.scheduledAt)
      expect(`scheduledAt of ${key}`, value, want)
    }
  })

  await t.test('byTime keeps the key of the first attempt', async () => {
    await assert.rejects(c.once('stable', { key: daily, byTime: true }, fail), ReportError)
    const result = await c.once('stable', { key: twiceDaily, byTime: true }, (_, job) => job.key)
    expect('keys of the job and the result', [result.value, result.key], [daily, daily])
  })

  await t.test('byTime decides whether an edit repeats a run', async () => {
    for (const [byTime, ...want] of
      [[true, false, false], [false, true, false], [undefined, true, true]]) {
      await c.once(`edit-${byTime}`, { key: daily }, succeed)
      const result = await c.once(`edit-${byTime}`, { key: twiceDaily, byTime }, succeed)
      expect(`[ran, warned] with byTime ${byTime}`, [result.ran, Boolean(result.warning)], want)
    }
  })

  await t.test('a warning is printed once by default', async t => {
    await c.once('printed', { key: daily }, succeed)
    const source = "await connect().once('printed', { key: args[0], keep: '2d' }, () => {})"
    const output = String(await outputOf(program(t, nodes, source, twiceDaily)))
    expect(`warnings in ${inspect(output)}`, output.match(/COORDD_JOB/g)?.length, 1)
  })

  await t.test('a cancelled waiter with byTime leaves the queue', async () => {
    await c.withLock('queue', async () => {
      const stop = new AbortController()
      const options = { cron: '@daily', byTime: true, ttl: '10m', signal: stop.signal }
      const waiter = c.once('queue', options, fail)
      await queued(c, 'queue')
      stop.abort()
      await assert.rejects(waiter, { name: 'AbortError' })
      await queued(c, 'queue', 0)
    })
  })

  await t.test('byTime is dropped for an old node', async t => {
    for (const method of ['GET', 'POST']) {
      const unsupported = request => request.method === method && 'by_time' in request.params
      const node = await scriptedNode(t, nodes,
        request => unsupported(request) ? rejection(400, 'BAD_REQUEST') : runnable(request))
      for (const byTime of [true, false]) {
        const result = await client(t, node.address).once('x', { cron: '@daily', byTime }, succeed)
        expect(`[ran, warned] after a rejected ${method} with byTime ${byTime}`,
          [result.ran, Boolean(result.warning)], [true, byTime])
      }
    }
  })

  await t.test('each attempt to start reports the wait, unless the node is old', async t => {
    const queries = []
    const responses = [rejection(503, 'NOT_LEADER', true), rejection(400, 'BAD_REQUEST')]
    const node = await scriptedNode(t, nodes, request => {
      if (request.method !== 'POST' || request.path.endsWith('/done')) return runnable(request)
      queries.push(request.params)
      return responses.shift() ?? runnable(request)
    })
    await client(t, node.address).once('x', { key: daily, keep: '1h' }, succeed)
    expect('[has elapsed, has keep] of the attempts',
      queries.map(params => ['elapsed' in params, 'keep' in params]),
      [[true, true], [true, true], [false, false]])
    assert.notEqual(queries[1].elapsed, queries[0].elapsed, 'the retry reported the same wait')
  })

  await t.test('an invalid byTime is rejected', async () => {
    for (const options of [{ cron: '@daily', byTime: 'false' }, { per: '1h', byTime: true }]) {
      await assert.rejects(c.once('invalid', options, fail), TypeError)
    }
  })

  await t.test('a wait covers an outage at each step, and keeps the start time', async t => {
    for (const method of ['GET', 'POST']) {
      const outages = warnings(t, 'COORDD_OUTAGE')
      const node = await scriptedNode(t, nodes,
        request => request.method === method && !outages.length ? 'reset' : runnable(request))
      const call = client(t, node.address, { timeout: 2 })
        .once('x', { cron: '@daily', wait: '1m' }, succeed)
      const started = Date.now()
      expect(`ran after an outage of ${method}`, (await call).ran, true)
      const { time, elapsed } = node.sent('GET').at(-1).params
      const drift = Date.parse(time) - parseInt(elapsed) - started
      assert(drift < 100, `the lookup dated the call ${drift} ms late, want less than 100 ms`)
    }
  })

  await t.test('a return after an abort is marked with a warning', async () => {
    const stop = new AbortController()
    const result = await c.once('aborted', { key: 'k', signal: stop.signal }, () => stop.abort())
    assert.match(result.warning, /may be incomplete/)
    expect('the next call ran', (await c.once('aborted', { key: 'k' }, succeed)).ran, false)
  })
})
