// Jobs that run once per key, period or scheduled run.

'use strict'

const { acquire, parseTerms } = require('./acquire.cjs')
const { checkFunction, checkOptions, encodeName } = require('./arguments.cjs')
const { monotonic, wallClock } = require('./clock.cjs')
const { formatDuration, optionalDuration } = require('./duration.cjs')
const { CoorddError, LockLost, hasCode, warn } = require('./errors.cjs')
const { util: { inspect } } = require('./loader.cjs').builtins
const { Lock, runHeld } = require('./lock.cjs')
const { markOf, serializable } = require('./results.cjs')

/** @typedef {import('./context.cjs').Context} Context */
/** @typedef {import('./hold.cjs').Hold} Hold */
/** @typedef {import('../coordd.cjs').OnceOptions} OnceOptions */
/** @typedef {Record<string, string>} Selector the parameters that select a job's key */

class Job extends Lock {
  /** @param {Hold} hold @param {string} key */
  constructor(hold, key) {
    super(hold)
    this.key = key
  }

  toJSON() { return { ...super.toJSON(), key: this.key } }
}

/** @param {OnceOptions} options */
function parseOptions(options) {
  checkOptions(options)
  const { key, per, cron, timezone, keep, ...lockOptions } = options
  if ([key, per, cron].filter(value => value !== undefined).length !== 1) {
    throw new TypeError('once takes exactly one of the options key, per and cron')
  }
  if (timezone !== undefined && cron === undefined) {
    throw new TypeError('timezone applies only to cron; remove it or set cron')
  }
  const durations = { per: optionalDuration('per', per), keep: optionalDuration('keep', keep) }
  /** @type {Selector} */
  const selector = {}
  for (const [option, value] of Object.entries({ key, cron, timezone, ...durations })) {
    if (value === undefined) continue
    if (typeof value !== 'string' || !value || Buffer.from(value).toString('utf8') !== value) {
      throw new TypeError(
        `${option} must be a non-empty, well-formed string, not ${inspect(value)}`)
    }
    selector[option] = value
  }
  return { selector, lockOptions }
}

/**
 * Reads the job's key and mark. The key is fixed before the wait, because a wait may need several
 * requests and outlast the period. The read also validates `keep` before the job runs.
 * @param {Context} context @param {string} path @param {Selector} selector
 * @param {import('./transport.cjs').Request} request
 */
async function readJob(context, path, selector, request) {
  const began = monotonic()
  /** @param {boolean} withTime */
  const read = withTime => context.request('GET', path, {
    ...request,
    query() {
      const query = { ...selector }
      if (withTime) query.time = new Date(wallClock()).toISOString()
      // A retry must still select the run for which the scheduler started this call.
      if (selector.cron) query.elapsed = formatDuration(Math.floor(monotonic() - began))
      return query
    },
    matches: ({ key }) => typeof key === 'string' && key && key === (selector.key ?? key),
  })
  try {
    return (await read(!selector.key)).value
  } catch (err) {
    // Release 0.2.0 rejects `time`, which is optional for a period.
    if (!selector.per || !hasCode(err, 'BAD_REQUEST')) throw err
    return (await read(false)).value
  }
}

/**
 * @param {string} name @param {{ key: string }} result @param {any} cause
 * @param {boolean} uncertain whether the mark may have been set
 */
function unmarkedError(name, result, cause, uncertain) {
  const ran = `the job ${inspect(result.key)} of ${inspect(name)} ran, but`
  const consequence = `so it may run again: ${cause.message}`
  const ErrorClass = cause instanceof LockLost ? LockLost : CoorddError
  const error = uncertain && !(cause instanceof LockLost)
    ? new CoorddError(`${ran} its mark is unconfirmed, ${consequence}`,
      { code: 'OUTCOME_UNKNOWN', cause })
    : new ErrorClass(`${ran} was not marked, ${consequence}`, { code: cause.code, cause })
  return Object.assign(error, { result })
}

/**
 * @template T
 * @param {Context} context @param {string} name @param {OnceOptions} options
 * @param {(signal: AbortSignal, job: Job) => T | PromiseLike<T>} fn
 * @returns {Promise<import('../coordd.cjs').JobResult<T>>}
 */
async function once(context, name, options, fn) {
  const path = `/jobs/${encodeName('a job', name)}`
  const { selector, lockOptions } = parseOptions(options)
  checkFunction('once', fn)
  const terms = parseTerms(context, lockOptions)
  const onOutage = context.outageReporter(`the wait for the job ${inspect(name)}`)

  let state = { key: selector.key, mark: undefined, warning: '' }
  if (!selector.key || selector.keep) {
    const wait = terms.waits ? Math.max(terms.deadline - monotonic(), 1) : 0
    const signals = context.signals(terms.signal)
    state = await readJob(context, path, selector, { signals, retryFor: wait, onOutage })
  }
  const { key } = state
  const warning = state.warning || null
  if (warning) warn('COORDD_JOB', `job ${inspect(name)}: ${warning}`)
  /** @param {unknown} mark */
  const skipped = mark => serializable({
    ran: /** @type {const} */ (false), key, value: undefined, mark: markOf(mark), warning,
  })
  if (state.mark) return skipped(state.mark)

  const { hold, document } = await acquire(
    context, { name, path, mode: 'EXCLUSIVE', key, params: { key }, onOutage }, terms)
  if (!hold) return skipped(document.mark)
  try {
    const value = await runHeld(hold, terms.signal, signal => fn(signal, new Job(hold, key)))
    const result = { ran: /** @type {const} */ (true), key, value, mark: markOf(null), warning }
    serializable(result)
    if (!hold.remaining()) throw unmarkedError(name, result, hold.ended, false)
    const attempts = { sent: false, uncertain: false }
    const response = await hold.releaseWith(`${path}/done`, {
      params: { key, keep: selector.keep },
      attempts,
      matches: done => done.name === name && done.key === key && done.state === 'DONE',
    }).catch(err => { throw unmarkedError(name, result, err, attempts.uncertain) })
    result.mark = markOf(response.value.mark)
    return result
  } finally {
    await hold.release()
  }
}

module.exports = { once }
