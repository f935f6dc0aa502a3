// Acquires a lock, a leadership or the lock of a job, and cleans up after attempts that fail.

'use strict'

const { throwIfAborted, waitAtMost } = require('./abort.cjs')
const { checkOptions, checkSignal, rejectUnknown } = require('./arguments.cjs')
const { util: { inspect } } = require('./builtins.cjs').builtins
const { monotonic, sleep } = require('./clock.cjs')
const { formatDuration, milliseconds, optionalDuration, parseDuration } = require('./duration.cjs')
const { Locked, LockLost, WaitTimeout, classify, isTemporary } = require('./errors.cjs')
const { Hold } = require('./hold.cjs')
const { CallPolicy, WaitPolicy } = require('./policy.cjs')
const { isInteger } = require('./results.cjs')
const { idempotencyKey } = require('./transport.cjs')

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
  return {
    ttl: ttlMs,
    waits: waitMs > 0,
    deadline: monotonic() + waitMs,
    signal,
    params: {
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

class Acquisition {
  #context
  #target
  #terms
  #signals
  #reacquiredAtExit
  /** @type {import('./cluster.cjs').Cluster | undefined} that has run during the wait */
  #waitedIn

  /** @param {Context} context @param {Target} target @param {Terms} terms */
  constructor(context, target, terms) {
    this.#context = context
    const { name, path, mode, params, query, key, policy } = target
    this.#target = { name, path, mode, params, query, key, policy, ttl: terms.ttl }
    this.#terms = terms
    this.#signals = context.signals(terms.signal)
    this.#reacquiredAtExit = context.notifyingExit
  }

  /** @returns {Promise<{ hold?: Hold, document: any }>} no hold if the target is a finished job */
  async run() {
    const { name, key, policy } = this.#target
    const { waits, deadline } = this.#terms
    const { exitReleases } = this.#context
    if (exitReleases) await this.#withinLimit(exitReleases) // may include this lock
    for (;;) {
      const wait = waits ? Math.min(Math.max(deadline - monotonic(), 1), maxRequestWait) : 0
      try {
        const { response, spentKey } = await this.#request(wait)
        const document = response.value
        if (key !== undefined && document.state === 'DONE') return { document }
        const hold = await this.#start(response, spentKey)
        if (hold) return { hold, document }
        if (monotonic() >= deadline) {
          throw new LockLost(`the lock ${inspect(name)} was lost before it could be used`,
            { code: 'NOT_HELD' })
        }
      } catch (err) {
        throwIfAborted(this.#signals)
        const requestEnded = err instanceof Locked || err instanceof WaitTimeout
        if (requestEnded && monotonic() < deadline) continue
        const pause = policy.restartAfter(err)
        if (pause === Infinity) throw err
        await waitAtMost(Math.min(pause, deadline - monotonic()), { signals: this.#signals })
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

  /**
   * Sends one request under a new idempotency key. On failure, the key cancels whatever an attempt
   * without a response may hold or wait for.
   * @param {number} wait
   * @returns {Promise<{ response: Response, spentKey?: string }>} the key if it was sent only once
   */
  async #request(wait) {
    const context = this.#context
    const target = this.#target
    const signals = this.#signals
    // In V8, a spread that is followed by more properties is several times slower.
    const params = Object.assign({ wait: formatDuration(wait) }, target.params, this.#terms.params)
    const headers = idempotencyKey()
    /** @type {import('./transport.cjs').Attempts} */
    const attempts = {}
    const retryInterval = Math.max(target.ttl / 2, minAttemptTimeout)
    try {
      const response = await context.transport.request('POST', target.path, {
        params, headers, wait, signals, attempts,
        query: target.query,
        attemptTimeout: wait ? Math.min(retryInterval, context.transport.timeout) : undefined,
        onlyIn: this.#waitedIn,
        onQueued: cluster => { this.#waitedIn = cluster },
        policy: target.policy,
        matches: document => this.#matches(document),
      })
      return { response, spentKey: response.retried ? undefined : headers['Idempotency-Key'] }
    } catch (err) {
      const aborted = signals.some(signal => signal.aborted)
      const mayHold = attempts.uncertain ||
        attempts.sent && (aborted || attempts.overdue || isTemporary(err))
      let withdrawn = false
      // Nodes before 0.4.0 would reject a cancellation with by_time.
      const cancellation =
        { params: { ...params, by_time: undefined }, headers, onlyIn: this.#waitedIn }
      const delay = attempts.overdue ? 0 : inFlightDelay
      const withdrawal = mayHold ? this.#withdraw(cancellation, delay) : Promise.resolve(false)
      if (!attempts.overdue) throw err
      // A retry that began a new wait is as silent as a frozen node. Only a healthy cluster
      // responds to the withdrawal, or to the operations before it, in the time that is left.
      const overdueAt = monotonic()
      const work = withdrawal.then(result => { withdrawn = result })
      const timeLeft = Math.min(target.policy.deadline - monotonic(), context.transport.timeout)
      await waitAtMost(timeLeft, { work, signals })
      const responded = withdrawn || context.transport.health.respondedAt > overdueAt
      if (!responded && monotonic() >= this.#terms.deadline) throw err
      throw target.policy.timeoutError()
    }
  }

  /**
   * @param {import('./transport.cjs').Request} cancellation @param {number} delay
   * @returns {Promise<boolean>} whether the cluster has responded; never rejects
   */
  #withdraw(cancellation, delay) {
    const context = this.#context
    const released = sleep(delay).then(() => context.release(this.#target, cancellation))
    return context.track(released).then(err => !err || classify(err) === 'lost')
  }

  /**
   * @param {Response} grant @param {string | undefined} spentKey
   * @returns {Promise<Hold | undefined>} nothing if the grant has expired
   */
  async #start(grant, spentKey) {
    const hold = new Hold(this.#context, this.#target, grant, spentKey)
    hold.reacquiredAtExit = this.#reacquiredAtExit
    try {
      const expiredJob = this.#target.key !== undefined && !milliseconds(grant.value.expires_in)
      const renewal = { signals: this.#signals, policy: this.#target.policy }
      if (!expiredJob) await hold.start(grant, renewal)
      throwIfAborted(this.#signals)
      if (!expiredJob && hold.remaining()) {
        this.#context.add(hold)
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

/** @param {Context} context @param {Target} target @param {Terms} terms */
const acquire = (context, target, terms) =>
  context.track(new Acquisition(context, target, terms).run())

/** @param {Context} context @param {Target} target not a job @param {Terms} terms */
async function acquireHold(context, target, terms) {
  return /** @type {Hold} */ ((await acquire(context, target, terms)).hold)
}

module.exports = { acquire, acquireHold, parseTerms, policyOf }
