// Acquires a lock, a leadership or the lock of a job, and cleans up after attempts that fail.

'use strict'

const { throwIfAborted, waitAtMost } = require('./abort.cjs')
const { checkOptions, checkSignal, rejectUnknown } = require('./arguments.cjs')
const { util: { inspect } } = require('./builtins.cjs').builtins
const { monotonic, sleep } = require('./clock.cjs')
const { formatDuration, milliseconds, optionalDuration, parseDuration } = require('./duration.cjs')
const { Locked, LockLost, WaitTimeout, classify, isTemporary } = require('./errors.cjs')
const { Hold } = require('./hold.cjs')
const { outcomeOf } = require('./hook.cjs')
const { CallPolicy, WaitPolicy } = require('./policy.cjs')
const { isInteger } = require('./results.cjs')
const { idempotencyKey } = require('./transport.cjs')

/** @typedef {import('./cluster.cjs').Cluster} Cluster */
/** @typedef {import('./context.cjs').Context} Context */
/** @typedef {import('./transport.cjs').Response} Response */

/**
 * @typedef {object} Target what to acquire
 * @property {string} name
 * @property {string} path
 * @property {import('../coordd.cjs').Mode} mode
 * @property {object} [params]
 * @property {() => Record<string, string>} [query] evaluated for each attempt to acquire
 * @property {string} [key] of a job
 * @property {CallPolicy} policy
 * @property {import('./hook.cjs').Step | undefined} step the wait, if the client has a hook
 */

/** @typedef {ReturnType<typeof parseTerms>} Terms */

const maxRequestWait = 3_600_000
const minAttemptTimeout = 250 // leaves a node the time to reject a TTL that is too short
const inFlightDelay = 100 // a cancellation must not overtake the request that it cancels

/** @param {unknown} value */
const isHeaderValue = value => typeof value === 'string' && /^[ -~]*$/.test(value)

/** @param {Context} context @param {import('../coordd.cjs').LockOptions} [options] */
function parseTerms(context, options = {}) {
  checkOptions(options)
  const { wait = Infinity, ttl, metadata, maxHold, delay, signal, ...rest } = options
  rejectUnknown(rest)
  checkSignal(signal)
  const ttlMs = ttl === undefined ? context.ttl : parseDuration('ttl', ttl)
  const waitMs = parseDuration('wait', wait)
  const usual = ttl === undefined && metadata === undefined && maxHold === undefined &&
    delay === undefined
  return {
    ttl: ttlMs,
    waits: waitMs > 0,
    deadline: monotonic() + waitMs,
    signal,
    params: usual ? context.usualParams : {
      owner: context.owner,
      ttl: formatDuration(ttlMs),
      metadata: metadata && typeof metadata === 'object' && !Array.isArray(metadata)
        ? { ...metadata } // a retry must repeat the parameters, even if the caller changes them
        : metadata,
      keep_place: true,
      max_hold: optionalDuration('maxHold', maxHold),
      delay: optionalDuration('delay', delay),
    },
  }
}

/**
 * Returns the policy of an acquisition, which is a call unless it may wait.
 * @param {Context} context @param {Terms} terms @param {import('./policy.cjs').Traits} traits
 * @returns {CallPolicy}
 */
function policyOf({ transport }, { waits, deadline }, traits) {
  return waits
    ? new WaitPolicy(transport, deadline, traits)
    : new CallPolicy(monotonic() + transport.timeout)
}

/**
 * Also serves as the description of its request, whose parts it creates on demand. A program may
 * start thousands of acquisitions at once, and V8 lets the heap grow to four times their size.
 * @template T
 */
class Acquisition {
  #context
  #target
  #terms
  #wrap
  #reacquiredAtExit
  /** @type {Record<string, string> | undefined} of the latest request */
  #headers

  wait = 0
  /** @type {import('./transport.cjs').Attempts} of the latest request */
  attempts = {}
  /** @type {Cluster | undefined} that has run during the wait */
  onlyIn

  /**
   * @param {Context} context @param {Target} target @param {Terms} terms
   * @param {(hold: Hold | undefined, document: any) => T} wrap no hold if a job is already done
   */
  constructor(context, target, terms, wrap) {
    this.#context = context
    this.#target = target
    this.#terms = terms
    this.#wrap = wrap
    this.#reacquiredAtExit = context.notifyingExit
    this.signals = context.signals(terms.signal)
  }

  get policy() { return this.#target.policy }

  get query() { return this.#target.query }

  get headers() { return this.#headers ??= idempotencyKey() }

  /** In V8, a spread that is followed by more properties is several times slower. */
  get params() {
    const wait = formatDuration(this.wait)
    return Object.assign({ wait }, this.#target.params, this.#terms.params)
  }

  get matches() { return (/** @type {any} */ document) => this.#matches(document) }

  get attemptTimeout() {
    const silenceLimit = Math.max(this.#terms.ttl / 2, minAttemptTimeout)
    return this.wait ? Math.min(silenceLimit, this.#context.transport.timeout) : undefined
  }

  /** @param {Cluster} cluster */
  onQueued(cluster) { this.onlyIn = cluster }

  /** @returns {Promise<T>} */
  run() {
    const { exitReleases } = this.#context // may include this lock
    this.#context.beginWork()
    const first = exitReleases
      ? this.#withinLimit(exitReleases).then(() => this.#request())
      : this.#request()
    const finish = () => this.#finish(first)
    return first.then(finish, finish)
  }

  /** @param {Promise<Response>} first @returns {Promise<T>} */
  async #finish(first) {
    let result
    try {
      result = await this.#complete(first)
    } catch (err) {
      // A job reports its own failure, because it may retry with other parameters.
      const { key, step } = this.#target
      if (key === undefined) step?.report('acquire', outcomeOf(err, this.#terms.signal), err)
      this.#context.endWork()
      return this.#context.fail(err)
    }
    this.#context.endWork()
    return result
  }

  /** @param {Promise<Response>} request @returns {Promise<T>} */
  async #complete(request) {
    const { name, key, policy } = this.#target
    const { deadline } = this.#terms
    for (; ; request = this.#request()) {
      /** @type {Response | undefined} */
      let response
      try {
        response = await request
        const document = response.value
        if (key !== undefined && document.state === 'DONE') return this.#wrap(undefined, document)
        const hold = await this.#start(response)
        if (hold) return this.#wrap(hold, document)
        if (monotonic() >= deadline) {
          throw new LockLost(`the lock ${inspect(name)} was lost before it could be used`,
            { code: 'NOT_HELD' })
        }
      } catch (failure) {
        const err = response ? failure : await this.#cleanUp(failure)
        throwIfAborted(this.signals)
        const requestEnded = err instanceof Locked || err instanceof WaitTimeout
        if (requestEnded && monotonic() < deadline) continue
        const pause = policy.restartAfter(err)
        if (pause === Infinity) throw err
        await waitAtMost(Math.min(pause, deadline - monotonic()), { signals: this.signals })
      }
    }
  }

  /**
   * Waits for cleanup, which continues in the background once the call's time has ended.
   * @param {Promise<unknown>} work
   */
  #withinLimit(work) {
    return waitAtMost(this.#target.policy.deadline - monotonic(), { work })
  }

  /** @param {any} document */
  #matches(document) {
    const { name, mode, key } = this.#target
    if (document.name !== name || document.key !== key) return false
    if (key !== undefined && document.state !== 'RUN') return document.state === 'DONE'
    return (document.mode ?? mode) === mode && isInteger(document.fence) &&
      isHeaderValue(document.token) && milliseconds(document.expires_in) >= 0
  }

  /** Sends one request under a new idempotency key. */
  #request() {
    const { waits, deadline } = this.#terms
    this.wait = waits ? Math.min(Math.max(deadline - monotonic(), 1), maxRequestWait) : 0
    this.attempts = { sent: false, uncertain: false, overdue: false }
    this.#headers = undefined
    return this.#context.transport.request('POST', this.#target.path, this)
  }

  /**
   * Cancels whatever the key of a failed request may hold or wait for.
   * @param {unknown} err of that request @returns {Promise<unknown>} the error to report
   */
  async #cleanUp(err) {
    const { health, timeout } = this.#context.transport
    const { policy } = this.#target
    const { signals } = this
    const { sent, uncertain, overdue } = this.attempts
    const aborted = signals.some(signal => signal.aborted)
    const mayHold = uncertain || sent && (aborted || overdue || isTemporary(err))
    const withdrawal = mayHold && this.#withdraw(overdue ? 0 : inFlightDelay)
    if (!overdue) return err
    // A retry that began a new wait is as silent as a frozen node. Only a healthy cluster
    // responds to the withdrawal, or to the operations before it, in the time that is left.
    const overdueAt = monotonic()
    let withdrawn = false
    if (withdrawal) {
      const work = withdrawal.then(result => { withdrawn = result })
      await waitAtMost(Math.min(policy.deadline - overdueAt, timeout), { work, signals })
    }
    const responded = withdrawn || health.respondedAt > overdueAt
    return responded || monotonic() < this.#terms.deadline ? policy.timeoutError() : err
  }

  /**
   * @param {number} delay
   * @returns {Promise<boolean>} whether the cluster has responded; never rejects
   */
  #withdraw(delay) {
    const context = this.#context
    // Nodes before 0.4.0 would reject a cancellation with by_time.
    const params = { ...this.params, by_time: undefined }
    const cancellation = { params, headers: this.headers, onlyIn: this.onlyIn }
    const released = sleep(delay).then(() => context.release(this.#subject, cancellation))
    return context.track(released).then(err => !err || classify(err) === 'lost')
  }

  /** The part of the target that outlives the acquisition. */
  get #subject() {
    const { name, path, mode } = this.#target
    return { name, path, mode, ttl: this.#terms.ttl }
  }

  /** @param {Response} grant @returns {Promise<Hold | undefined>} nothing if it has expired */
  async #start(grant) {
    const spentKey = grant.retried ? undefined : this.headers['Idempotency-Key']
    const hold = new Hold(this.#context, this.#subject, grant, spentKey)
    hold.reacquiredAtExit = this.#reacquiredAtExit
    try {
      const expiredJob = this.#target.key !== undefined && !milliseconds(grant.value.expires_in)
      const renewal = { signals: this.signals, policy: this.#target.policy }
      if (!expiredJob) await hold.start(grant, renewal)
      throwIfAborted(this.signals)
      if (!expiredJob && hold.remaining()) {
        this.#context.add(hold)
        if (this.#target.step) this.#context.hook?.onAcquired(this.#target.step, hold)
        return hold
      }
    } catch (err) {
      if (err !== hold.ended) {
        if (this.#target.key !== undefined) hold.failure = 'start canceled'
        await this.#withinLimit(hold.release())
        throw err
      }
    }
    await this.#withinLimit(hold.release())
    return undefined
  }
}

/**
 * Acquires the lock of a job.
 * @param {Context} context @param {Target} target @param {Terms} terms
 */
const acquire = (context, target, terms) =>
  new Acquisition(context, target, terms, (hold, document) => ({ hold, document })).run()

/**
 * @template T
 * @param {Context} context @param {Target} target not a job @param {Terms} terms
 * @param {(hold: Hold) => T} wrap
 */
const acquireHold = (context, target, terms, wrap) =>
  new Acquisition(context, target, terms, /** @type {(hold?: Hold) => T} */ (wrap)).run()

module.exports = { acquire, acquireHold, parseTerms, policyOf }
