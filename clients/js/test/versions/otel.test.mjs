// coordd/otel with the real OpenTelemetry SDK. Run it with clients/versions/run.sh.

import assert from 'node:assert/strict'
import { once } from 'node:events'
import { writeFileSync } from 'node:fs'
import { createRequire } from 'node:module'
import { join } from 'node:path'
import { text } from 'node:stream/consumers'
import { test } from 'node:test'
import { inspect } from 'node:util'
import { cluster, outputOf, packageDir, queued, run, until, variables } from '../cluster.mjs'
import { install, link, root } from '../project.mjs'
import { times } from '../proxy.mjs'
import { listen } from '../servers.mjs'

const require = createRequire(import.meta.url) // `import` ignores NODE_PATH
const { context, metrics, trace, SpanKind, SpanStatusCode } = require('@opentelemetry/api')
const { AsyncLocalStorageContextManager } = require('@opentelemetry/context-async-hooks')
const { HttpInstrumentation } = require('@opentelemetry/instrumentation-http')
const { MeterProvider, MetricReader } = require('@opentelemetry/sdk-metrics')
const { hook } = require('../../otel.cjs')

const oldest = process.env.COORDD_TEST_VERSIONS === 'oldest'
const TracerProvider = oldest
  ? require('@opentelemetry/sdk-trace-node').NodeTracerProvider
  : require('@opentelemetry/sdk-trace').TracerProvider

const seconds = ([whole, nanoseconds]) => whole + nanoseconds / 1e9
const parentOf = span => oldest ? span.parentSpanId : span.parentSpanContext?.spanId

function createSDK() {
  const spans = []
  const processor = { onStart() {}, onEnd: span => spans.push(span) }
  const tracerProvider = new TracerProvider({ spanProcessors: [processor] })
  if (oldest) tracerProvider.addSpanProcessor(processor)
  const reader = new MetricReader()
  const meterProvider = new MeterProvider({ readers: [reader] })
  async function histograms() {
    const { scopeMetrics } = (await reader.collect()).resourceMetrics
    return scopeMetrics.find(({ scope }) => scope.name === 'coordd').metrics
      .filter(({ dataPoints }) => dataPoints.length)
  }
  return { spans, histograms, providers: { tracerProvider, meterProvider } }
}

test('coordd/otel', { timeout: 180_000 }, async t => {
  const nodes = await cluster(t, 1)
  const other = nodes.client(t, nodes.addresses, { ttl: '1h' })
  context.setGlobalContextManager(new AsyncLocalStorageContextManager().enable())
  const instrumentation = new HttpInstrumentation()
  const http = require('node:http')

  for (const count of [1, 200]) {
    await t.test(`a contended lock is a child of its HTTP request, ${count} at once`, async t => {
      const c = nodes.client(t, nodes.addresses, { hook: hook() })
      await c.withLock('before the providers', () => {})
      const { spans, histograms, providers } = createSDK()
      trace.setGlobalTracerProvider(providers.tracerProvider)
      metrics.setGlobalMeterProvider(providers.meterProvider)
      instrumentation.setTracerProvider(providers.tracerProvider)
      t.after(() => { for (const part of [trace, metrics]) part.disable() })
      const port = await listen(t, http.createServer(async (request, response) => {
        const { spanId } = trace.getActiveSpan().spanContext()
        const name = request.url.slice(1)
        const fence = await c.withLock(name, (_signal, lock) => Number(lock.fence))
        response.end(JSON.stringify({ spanId, name, fence }))
      }))

      const holders = await times(Math.min(count, 10), i => other.lock(`orders/${i}`))
      const responses = times(count, async i => {
        const url = `http://127.0.0.1:${port}/orders/${i % holders.length}`
        const [response] = await once(http.get(url), 'response')
        return JSON.parse(await text(response))
      })
      for (const { name } of holders) await queued(other, name, count / holders.length)
      const queuedAt = performance.now()
      await other.ping()
      const leastWait = (performance.now() - queuedAt) / 1000
      await Promise.all(holders.map(holder => holder.release()))

      const labels = outcome => ({ 'coordd.lock.mode': 'exclusive', 'coordd.outcome': outcome })
      let totalWait = 0
      for (const { spanId, name, fence } of await responses) {
        const request = await until('the span of the request has ended', () => spans.find(
          span => span.kind === SpanKind.SERVER && span.spanContext().spanId === spanId))
        const children = spans.filter(span => parentOf(span) === spanId)
        const wait = children[0]?.attributes['coordd.lock.wait']
        const lock = { 'coordd.lock.name': name, 'coordd.lock.fence': fence }
        assert.deepEqual(children.map(span => [span.name, span.kind, { ...span.attributes }]), [
          ['coordd.acquire', SpanKind.CLIENT,
            { ...lock, ...labels('acquired'), 'coordd.lock.wait': wait }],
          ['coordd.hold', SpanKind.INTERNAL, { ...lock, ...labels('released') }],
        ])
        assert(wait >= leastWait, `the wait is ${wait} s, want at least ${leastWait} s`)
        const length = seconds(children[0].duration)
        assert(Math.abs(length - wait) < 1e-6, `the span lasts ${length} s, want ${wait} s`)
        const offset = seconds(children[0].startTime) - seconds(request.startTime)
        assert(offset > -0.002 && offset < seconds(request.duration),
          `the wait starts ${offset} s after its request, want a start during the request`)
        totalWait += wait
      }

      const collected = await histograms()
      assert.deepEqual(collected.flatMap(({ descriptor: { name, unit }, dataPoints }) =>
        dataPoints.map(({ attributes, value }) => [name, unit, { ...attributes }, value.count])), [
        ['coordd.lock.wait.duration', 's', labels('acquired'), count],
        ['coordd.lock.hold.duration', 's', labels('released'), count],
      ])
      const { sum, buckets: { boundaries } } = collected[0].dataPoints[0].value
      assert(Math.abs(sum - totalWait) < 1e-6, `the waits sum to ${sum} s, want ${totalWait} s`)
      assert.deepEqual([boundaries[0], boundaries.at(-1)], [0.001, 3600])
    })
  }

  await t.test('a failure sets the status and the type, but exports no message', async t => {
    const { spans, histograms, providers } = createSDK()
    const c = nodes.client(t, nodes.addresses, { ttl: '1h', hook: hook(providers) })
    const lock = await c.lock('failures')
    const signal = AbortSignal.abort()
    for (const options of [{ wait: 0 }, { signal }, { wait: '10ms' }, { ttl: '1ms' }]) {
      await assert.rejects(c.lock('failures', options))
    }
    await nodes.forceRelease(lock)
    await lock.release()
    await assert.rejects(c.once('report', { key: 'monday' }, () => {
      throw Object.assign(new RangeError('hunter2'), { code: 'hunter2' })
    }))
    const failed = spans.filter(({ status }) => status.code === SpanStatusCode.ERROR)
    assert.deepEqual(spans.filter(({ attributes }) => attributes['error.type']), failed)
    assert.deepEqual(failed.map(({ name, status, attributes }) =>
      [name, status.message, attributes['error.type'], attributes['coordd.job.key']]), [
      ['coordd.acquire', 'timeout', 'WAIT_TIMEOUT', undefined],
      ['coordd.acquire', 'error', 'BAD_REQUEST', undefined],
      ['coordd.hold', 'lost', 'NOT_HELD', undefined],
      ['coordd.job', 'failed', 'RangeError', 'monday'],
    ])
    assert.doesNotMatch(inspect(spans, { depth: 5 }), /hunter2/)
    const exported = JSON.stringify(await histograms())
    assert.match(exported, /coordd\.job\.duration/)
    assert.doesNotMatch(exported, /failures|report|monday|RangeError/)
  })

  await t.test('a fence above 2^53 is a string', () => {
    const { spans, providers } = createSDK()
    const event = { kind: 'release', outcome: 'released', start: new Date(), duration: 1 }
    for (const fence of [2n ** 53n, 2n ** 53n + 1n]) hook(providers)({ ...event, fence })
    assert.deepEqual(spans.map(({ attributes }) => attributes['coordd.lock.fence']),
      [2 ** 53, '9007199254740993'])
  })

  await t.test('invalid options are rejected', () => {
    for (const options of [null, { tracer: {} }, { tracerProvider: {} }, { meterProvider: {} }]) {
      assert.throws(() => hook(options), TypeError)
    }
  })

  await t.test('require, import and bundles reach the global provider', async t => {
    const usage = `
      const startSpan = name => ({ end: () => console.log(name) })
      trace.setGlobalTracerProvider({ getTracer: () => ({ startSpan }) })
      connectFromEnv({ hook: hook() }).withLock('package', () => {})`
    const imports = Object.entries(
      { hook: 'coordd/otel', connectFromEnv: 'coordd', trace: '@opentelemetry/api' })
    for (const source of [packageDir, root]) {
      const cwd = install(t, source)
      link(cwd, '@opentelemetry/api')
      const check = async file => {
        const child = run(t, process.execPath, [file], { cwd, env: variables(nodes) })
        assert.equal(await outputOf(child), 'coordd.acquire\ncoordd.hold')
      }
      for (const [file, format, load] of [
        ['app.cjs', 'cjs', ([name, from]) => `const { ${name} } = require('${from}')`],
        ['app.mjs', 'esm', ([name, from]) => `import { ${name} } from '${from}'`],
      ]) {
        writeFileSync(join(cwd, file), imports.map(load).join('\n') + usage)
        await check(file)
        for (const external of [[], ['--external:@opentelemetry/api']]) {
          const messages = await outputOf(run(t, 'esbuild', [
            file, '--bundle', '--minify', '--platform=node', '--log-level=warning',
            `--format=${format}`, `--outfile=bundled-${file}`, ...external,
          ], { cwd }))
          assert.equal(messages, '')
          await check(`bundled-${file}`)
        }
      }
    }
  })
})
