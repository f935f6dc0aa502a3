// Jobs that run once per key, period or scheduled run.

'use strict'

const { acquire, parseTerms, policyOf } = require('./acquire.cjs')
const { checkFunction, checkOptions, encodeName } = require('./arguments.cjs')
const { util: { inspect } } = require('./builtins.cjs').builtins
const { monotonic, wallClock } = require('./clock.cjs')
const { formatDuration, optionalDuration } = require('./duration.cjs')
const { CoorddError, LockLost, errorType, hasCode, warn } = require('./errors.cjs')
const { outcomeOf } = require('./hook.cjs')
const { Lock, runHeld } = require('./lock.cjs')
const { markOf, serializable } = require('./results.cjs')

/** @typedef {import('./context.cjs').Context} Context */
/** @typedef {import('./hold.cjs').Hold} Hold */
/** @typedef {import('../coordd.cjs').OnceOptions} OnceOptions */
/** @typedef {Record<string, string>} Selector the parameters that select a job's key */
/** @template T @typedef {(signal: AbortSignal, job: Job) => T | PromiseLike<T>} Work */
/** @template T @typedef {import('../coordd.cjs').JobResult<T>} JobResult */

const maxMetadataBytes = 4096
const timedKey = /^(\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d)Z\/(cron\/)?(\d+[hms])+$/

const byTimeIgnored =
  'a node does not support byTime, so an edited schedule may repeat this run: upgrade all nodes'
const markedAfterAbort = 'the function returned after its signal was aborted, so the job is ' +
  'marked as done but may be incomplete: call signal.throwIfAborted() to stop without a mark'

/** @param {string} key */
function scheduledAt(key) {
  const match = timedKey.exec(key)
  if (!match) return null
  const time = new Date(`${match[1]}Z`)
  return time.toJSON()?.startsWith(match[1]) ? time : null // Date accepts February 30
}

/**
 * Adds the schedule for the job's record, unless the metadata would exceed its limit.
 * @param {Record<string, string> | undefined} metadata
 * @param {Selector} selector @param {string} key @param {boolean | undefined} byTime
 */
function withSchedule(metadata, { cron, timezone }, key, byTime) {
  const valid = typeof (metadata ?? {}) === 'object' && !Array.isArray(metadata)
  if (!cron || !valid) return metadata
  const extended = { 'once.cron': cron, ...timezone && { 'once.zone': timezone }, ...metadata }
  const addedByNode = { once: key, ...byTime && { 'once.by_time': 'true' } }
  const size = Buffer.byteLength(Object.entries({ ...extended, ...addedByNode }).flat().join(''))
  return size <= maxMetadataBytes ? extended : metadata
}

class Job extends Lock {
  /** @param {Hold} hold @param {string} key */
  constructor(hold, key) {
    super(hold)
    this.key = key
    this.scheduledAt = scheduledAt(key)
  }

  toJSON() { return { ...super.toJSON(), key: this.key } }
}

/** @param {OnceOptions} options */
function parseOptions(options) {
  checkOptions(options)
  const { key, per, cron, timezone, keep, byTime, ...lockOptions } = options
  if ([key, per, cron].filter(value => value !== undefined).length !== 1) {
    throw new TypeError('once takes exactly one of the options key, per and cron')
  }
  if (timezone !== undefined && cron === undefined) {
    throw new TypeError('timezone applies only to cron; remove it or set cron')
  }
  if (byTime !== undefined && typeof byTime !== 'boolean') {
    throw new TypeError(`byTime must be true or false, not ${inspect(byTime)}`)
  }
  if (byTime !== undefined && per !== undefined) {
    throw new TypeError('byTime does not apply to per; remove byTime or use cron')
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
  return { selector, byTime, lockOptions }
}

/**
 * @param {string} name @param {{ key: string }} result @param {any} cause
 * @param {boolean} uncertain whether the mark may have been set
 */
function unmarkedError(name, result, cause, uncertain) {
  const ran = `the job ${inspect(result.key)} of ${inspect(name)} ran, but`
  const consequence = `so it may run again: ${cause.message}`
  const code = hasCode(cause, 'WRONG_CLUSTER') ? 'NOT_HELD' : cause.code
  const ErrorClass = cause instanceof LockLost || code === 'NOT_HELD' ? LockLost : CoorddError
  const error = uncertain && !(cause instanceof LockLost)
    ? new CoorddError(`${ran} its mark is unconfirmed, ${consequence}`,
      { code: 'OUTCOME_UNKNOWN', cause })
    : new ErrorClass(`${ran} was not marked, ${consequence}`, { code, cause })
  return Object.assign(error, { result })
}

/** One call of `once`. */
class Once {
  #context
  #name
  #path
  #selector
  #byTime
  #terms
  #policy
  #began = monotonic()
  #key // that the call acquires and marks
  #stableKey = '' // that the caller sees
  /** @type {string[]} */
  #warnings = []
  /** @type {import('./hook.cjs').Step | undefined} */
  #wait
  /** @type {Hold | undefined} once the function has started */
  #hold

  /** @param {Context} context @param {string} name @param {OnceOptions} options */
  constructor(context, name, options) {
    this.#context = context
    this.#name = name
    this.#path = `/jobs/${encodeName('a job', name)}`
    const { selector, byTime, lockOptions } = parseOptions(options)
    this.#selector = selector
    this.#key = selector.key
    this.#byTime = byTime
    this.#terms = parseTerms(context, lockOptions)
    this.#policy = policyOf(context, this.#terms, { activity: 'the wait for the job', name })
  }

  /** @template T @param {Work<T>} fn @param {import('./hook.cjs').Hook} hook */
  async runAndReport(fn, hook) {
    const step = hook.begin(this.#name, 'exclusive')
    /** @param {import('../coordd.cjs').HookEvent['outcome']} outcome @param {unknown} [err] */
    const report = (outcome, err) => {
      step.fence = this.#wait?.fence
      step.key = this.#stableKey || this.#key
      step.report('job', outcome, err)
    }
    try {
      const result = await this.run(fn)
      report(result.ran ? 'done' : 'skipped')
      return result
    } catch (err) {
      report(this.#outcomeOf(err), err)
      throw err
    }
  }

  /** @param {unknown} err of `run` */
  #outcomeOf(err) {
    if (!this.#hold) return outcomeOf(err, this.#terms.signal)
    return this.#hold.lost || this.#wait?.call.lost ? 'lost' : 'failed'
  }

  /** @template T @param {Work<T>} fn @returns {Promise<JobResult<T>>} */
  async run(fn) {
    if (!this.#key || this.#selector.keep) {
      const state = await this.#withFallback(() => this.#resolve())
      this.#key = state.key
      this.#apply(state)
      if (state.mark) return this.#result(false, undefined, state.mark)
    }
    this.#wait = this.#context.hook?.begin(this.#name, 'exclusive')
    let started
    try {
      started = await this.#withFallback(() => this.#start())
    } catch (err) {
      this.#wait?.report('acquire', outcomeOf(err, this.#terms.signal), err)
      throw err
    }
    const { hold, document } = started
    this.#apply(document)
    if (!hold) return this.#result(false, undefined, document.mark)
    try {
      const job = new Job(hold, this.#stableKey)
      const value = await runHeld(hold, this.#terms.signal, signal => {
        this.#hold = hold
        return fn(signal, job)
      })
      return await this.#finish(hold, value)
    } catch (err) {
      hold.failure ??= errorType(err)
      throw err
    } finally {
      await hold.release()
    }
  }

  /** @template {boolean} R @template T @param {R} ran @param {T} value @param {unknown} mark */
  #result(ran, value, mark) {
    const warning = this.#warnings.join('; ') || null
    return serializable({ ran, key: this.#stableKey, value, mark: markOf(mark), warning })
  }

  /** @param {string | undefined} warning */
  #warn(warning) {
    // The lookup and the acquire can return the same warning.
    if (!warning || this.#warnings.some(earlier => earlier.includes(warning))) return
    this.#warnings.push(warning)
    warn('COORDD_JOB', `job ${inspect(this.#name)}: ${warning}`)
  }

  /** @param {{ first_key?: string, warning?: string }} document */
  #apply(document) {
    this.#stableKey = document.first_key || this.#key
    this.#warn(document.warning)
  }

  /**
   * Retries a rejected step without `by_time`, which nodes before 0.4.0 do not support.
   * @template T @param {() => Promise<T>} step
   */
  async #withFallback(step) {
    const byTime = this.#byTime
    try {
      return await step()
    } catch (err) {
      if (byTime === undefined || !hasCode(err, 'BAD_REQUEST')) throw err
    }
    this.#byTime = undefined
    const result = await step()
    if (byTime) this.#warn(byTimeIgnored)
    return result
  }

  /**
   * Reads the job's key and mark. The key is fixed before the wait, because a wait may need several
   * requests and outlast the period. The read also validates `keep` before the job runs.
   */
  async #resolve() {
    try {
      return await this.#read(!this.#selector.key)
    } catch (err) {
      // Release 0.2.0 rejects `time`, which is optional for a period.
      if (!this.#selector.per || !hasCode(err, 'BAD_REQUEST')) throw err
      return this.#read(false)
    }
  }

  /** @param {boolean} withTime */
  async #read(withTime) {
    const { value } = await this.#context.request('GET', this.#path, {
      signals: this.#context.signals(this.#terms.signal),
      policy: this.#policy,
      query: () => this.#query(withTime),
      matches: ({ key }) => typeof key === 'string' && key && key === (this.#selector.key ?? key),
    })
    return value
  }

  /** @param {boolean} withTime */
  #query(withTime) {
    const query = { ...this.#selector }
    if (this.#byTime !== undefined) query.by_time = String(this.#byTime)
    if (withTime) query.time = new Date(wallClock()).toISOString()
    // A retry must still select the run for which the scheduler started this call.
    if (query.cron) query.elapsed = this.#elapsed()
    return query
  }

  #elapsed() {
    return formatDuration(Math.floor(monotonic() - this.#began))
  }

  /** Acquires the lock, and lets the leader detect that a mark may have expired during the wait. */
  async #start() {
    const { keep } = this.#selector
    try {
      return await this.#acquire(() => ({ elapsed: this.#elapsed(), ...(keep && { keep }) }))
    } catch (err) {
      if (!hasCode(err, 'BAD_REQUEST')) throw err
    }
    return this.#acquire() // nodes before 0.5.0 reject both parameters
  }

  /** @param {() => Record<string, string>} [query] */
  #acquire(query) {
    const key = this.#key
    const { params } = this.#terms
    const metadata = withSchedule(params.metadata, this.#selector, key, this.#byTime)
    return acquire(this.#context, {
      name: this.#name,
      path: this.#path,
      mode: 'EXCLUSIVE',
      key,
      params: { key, by_time: this.#byTime },
      query,
      policy: this.#policy,
      step: this.#wait,
    }, { ...this.#terms, params: { ...params, metadata } })
  }

  /**
   * Marks the key and releases the lock, in one log entry.
   * @template T @param {Hold} hold @param {T} value
   */
  async #finish(hold, value) {
    const name = this.#name
    const key = this.#key
    const aborted = this.#terms.signal?.aborted
    const unmarked = this.#result(true, value, null)
    if (!hold.remaining()) {
      hold.failure = 'lock was about to expire'
      throw unmarkedError(name, unmarked, hold.ended, false)
    }
    const attempts = { sent: false, uncertain: false }
    const response = await hold.releaseWith(`${this.#path}/done`, {
      params: { key, keep: this.#selector.keep },
      attempts,
      matches: done => done.name === name && done.key === key && done.state === 'DONE',
    }).catch(err => { throw unmarkedError(name, unmarked, err, attempts.uncertain) })
    if (aborted) this.#warn(markedAfterAbort)
    return this.#result(true, value, response.value.mark)
  }
}

/**
 * @template T
 * @param {Context} context @param {string} name @param {OnceOptions} options @param {Work<T>} fn
 */
async function once(context, name, options, fn) {
  const call = new Once(context, name, options)
  checkFunction('once', fn)
  return context.hook ? call.runAndReport(fn, context.hook) : call.run(fn)
}

module.exports = { once }
