// Turns the events of the hook into OpenTelemetry spans and histogram samples. Each entry point
// loads the API in its own syntax, so that a bundler may leave the API outside the bundle.

'use strict'

const { checkOptions, rejectUnknown } = require('./arguments.cjs')
const { CoorddError, errorType } = require('./errors.cjs')

/** @typedef {import('../coordd.cjs').HookEvent} HookEvent */
/** @typedef {import('@opentelemetry/api').MeterProvider} MeterProvider */
/** @typedef {import('@opentelemetry/api').TracerProvider} TracerProvider */
/**
 * @typedef {object} API
 * @property {{ active(): import('@opentelemetry/api').Context }} context
 * @property {{ getMeterProvider(): MeterProvider }} metrics
 * @property {TracerProvider} trace
 * @property {{ CLIENT: number, INTERNAL: number }} SpanKind
 * @property {{ ERROR: number }} SpanStatusCode
 */

const scope = 'coordd'
const buckets = [
  0.001, 0.0025, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1, 2.5, 5, 10, 30, 60, 300, 900, 3600,
]
const spanNames =
  { acquire: 'coordd.acquire', release: 'coordd.hold', loss: 'coordd.hold', job: 'coordd.job' }
const failures = ['timeout', 'error', 'lost', 'failed']

/** @param {MeterProvider} provider */
function createHistograms(provider) {
  const meter = provider.getMeter(scope)
  /** @param {string} name @param {string} description */
  const create = (name, description) => meter.createHistogram(name,
    { description, unit: 's', advice: { explicitBucketBoundaries: [...buckets] } })
  const acquire = create('coordd.lock.wait.duration', 'Time spent waiting for a lock.')
  const hold = create('coordd.lock.hold.duration', 'Time for which a lock was held.')
  const job = create('coordd.job.duration', 'Duration of a run-once call.')
  return { provider, acquire, release: hold, loss: hold, job }
}

/**
 * The SDK would have to guess the origin of a plain number.
 * @param {Date} start @param {number} seconds after `start` @returns {[number, number]}
 */
function hrTime(start, seconds) {
  const nanoseconds = start.getTime() % 1000 * 1e6 + Math.round(seconds * 1e9)
  return [Math.floor(start.getTime() / 1000) + Math.floor(nanoseconds / 1e9), nanoseconds % 1e9]
}

/** @param {HookEvent} event whose name would create a time series for each lock */
const metricAttributes = ({ mode, outcome }) =>
  ({ 'coordd.lock.mode': mode, 'coordd.outcome': outcome })

/** @param {HookEvent} event */
function spanAttributes(event) {
  const { kind, name, fence, key, duration, outcome, error } = event
  /** @type {Record<string, string | number>} */
  const attributes = metricAttributes(event)
  attributes['coordd.lock.name'] = name
  if (fence) attributes['coordd.lock.fence'] = fence > 2n ** 53n ? String(fence) : Number(fence)
  if (kind === 'acquire') attributes['coordd.lock.wait'] = duration
  if (key) attributes['coordd.job.key'] = key
  if (failures.includes(outcome)) {
    attributes['error.type'] = error instanceof CoorddError && error.code || errorType(error)
  }
  return attributes
}

/** @param {string} option @param {any} provider @param {string} method */
function checkProvider(option, provider, method) {
  if (provider !== undefined && typeof provider?.[method] !== 'function') {
    throw new TypeError(`invalid ${option}: must have the method ${method}`)
  }
}

/**
 * @param {API} api
 * @param {{ tracerProvider?: TracerProvider, meterProvider?: MeterProvider }} [options]
 * @returns {(event: HookEvent) => void}
 */
function createHook({ context, metrics, trace, SpanKind, SpanStatusCode }, options = {}) {
  checkOptions(options)
  const { tracerProvider, meterProvider, ...rest } = options
  rejectUnknown(rest)
  checkProvider('tracerProvider', tracerProvider, 'getTracer')
  checkProvider('meterProvider', meterProvider, 'getMeter')
  /** @type {ReturnType<typeof createHistograms> | undefined} */
  let histograms
  // Each event looks up the global providers, because the program may register them later.
  return event => {
    const { kind, start, duration, outcome } = event
    const caller = context.active()
    const tracer = (tracerProvider ?? trace).getTracer(scope)
    const span = tracer.startSpan(spanNames[kind], {
      kind: kind === 'acquire' ? SpanKind.CLIENT : SpanKind.INTERNAL,
      startTime: hrTime(start, 0),
      attributes: spanAttributes(event),
    }, caller)
    if (failures.includes(outcome)) span.setStatus({ code: SpanStatusCode.ERROR, message: outcome })
    span.end(hrTime(start, duration))

    const provider = meterProvider ?? metrics.getMeterProvider()
    if (histograms?.provider !== provider) histograms = createHistograms(provider)
    histograms[kind].record(duration, metricAttributes(event), caller)
  }
}

module.exports = { createHook }
