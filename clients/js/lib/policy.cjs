// How calls, waits and loops react to each class of error. All clients follow the table in
// clients/testdata/errors.json.

'use strict'

const { util: { inspect } } = require('./builtins.cjs').builtins
const { monotonic } = require('./clock.cjs')
const { milliseconds } = require('./duration.cjs')
const { WaitTimeout, classify, warn } = require('./errors.cjs')

/** @typedef {import('./errors.cjs').CoorddError} CoorddError */

/**
 * @typedef {object} Traits of a wait or a loop
 * @property {string} activity for warnings, such as 'the campaign for'
 * @property {string} name
 * @property {string} [hint] ends the warning of an outage
 * @property {'node' | 'leader'} [needs] the wait fails after one timeout without this
 * @property {boolean} [loop]
 * @property {boolean} [started] an earlier round of the loop has succeeded
 */

const leastPauses = [50, 250, 1250] // after the first, the second and each later throttled request
const loginRetry = 30_000 // a renewed certificate can arrive late
const waitOverrun = 1700 // leaves a margin to the 2 s by which a wait may exceed its limit
const minProcessPause = 500 // late timers on a busy machine must not add up to an overrun
const restartPause = 500

/** The policy of a call. All requests of the call share one timeout. */
class CallPolicy {
  /** How often the rate limit has rejected the call. */
  throttled = 0
  /** The monotonic time of the retry after the latest of these rejections. */
  retryAt = 0
  /** How long an outage may last before `outlasts` decides. */
  patience = Infinity
  /** `limit` is the end of a wait, which no backlog delays. */
  waits = false

  /** @param {number} limit the monotonic time at which the caller's time ends */
  constructor(limit) {
    this.limit = limit
    /** When the last request must have ended. */
    this.deadline = limit
  }

  /** @param {number} ms that were no outage, such as a pause of this process */
  extend(ms) {
    this.limit += ms
    this.deadline += ms
  }

  /**
   * Returns the pause before the same request is sent again, or Infinity to fail.
   * @param {CoorddError} err @param {number} backoff
   */
  pauseAfter(err, backoff) {
    switch (classify(err)) {
    case 'outage':
    case 'busy':
      return backoff
    case 'throttled':
      return this.pauseForTurn(err)
    default:
      return Infinity
    }
  }

  /** @protected @param {CoorddError} err */
  pauseForTurn(err) {
    this.throttled++
    const least = leastPauses[Math.min(this.throttled, leastPauses.length) - 1]
    const turn = milliseconds(err.details?.expires_in ?? '') || 0
    const pause = Math.max(turn, least) * (1 + Math.random() / 10)
    this.retryAt = monotonic() + pause
    return this.retryAt < this.limit ? pause : Infinity
  }

  /**
   * Returns the pause before the operation begins again with a new request, or Infinity to fail.
   * @param {unknown} _err
   */
  restartAfter(_err) { return Infinity }

  /**
   * Reports whether the operation continues in an outage that has lasted for `patience`.
   * @param {CoorddError} _err @param {boolean} _reachable
   */
  outlasts(_err, _reachable) { return false }

  /** Returns the error of a wait that reaches its limit while the cluster responds. */
  timeoutError(subject = 'a lock') {
    return new WaitTimeout(`timed out waiting for ${subject}`, { code: 'WAIT_TIMEOUT' })
  }

  /** Records that a node may have queued the request. */
  onQueued() {}

  /** Records a successful request, or a wait that a node has kept in the queue. */
  onSuccess() {}
}

/** The policy of a wait or a loop, which reports each cause of its retries once. */
class WaitPolicy extends CallPolicy {
  #client
  #traits
  #started
  #loginRejected = Infinity // the time of the first of the consecutive rejections
  /** @type {string[] | undefined} */
  #reported

  /**
   * @param {{ timeout: number, loginAccepted: boolean }} client
   * @param {number} limit @param {Traits} traits
   */
  constructor(client, limit, traits) {
    super(limit)
    this.deadline = limit + waitOverrun
    this.patience = client.timeout
    this.waits = true
    this.#client = client
    this.#traits = traits
    this.#started = traits.started
  }

  /**
   * Only a pause that passes the limit delays the end, so that the wait still gets its result.
   * @param {number} ms
   */
  extend(ms) {
    if (ms < minProcessPause) return
    const latest = monotonic() + waitOverrun
    this.deadline = Math.max(this.deadline, Math.min(this.deadline + ms, latest))
  }

  /** @param {CoorddError} err @param {number} backoff */
  pauseAfter(err, backoff) {
    switch (classify(err)) {
    case 'outage': // `outlasts` reports it, so that an ordinary failover causes no warning
      return backoff
    case 'busy':
      return this.#retry(err, backoff)
    case 'throttled':
      return this.#retry(err, this.pauseForTurn(err))
    case 'login':
      return this.#retriesLogin() ? this.#retry(err, backoff) : Infinity
    default:
      return Infinity
    }
  }

  #retriesLogin() {
    this.#loginRejected = Math.min(this.#loginRejected, monotonic())
    return this.#client.loginAccepted && monotonic() < this.#loginRejected + loginRetry
  }

  /** @param {any} err */
  restartAfter(err) {
    switch (classify(err)) {
    case 'lost':
      return this.#retry(err, restartPause)
    case 'quota':
      return this.#traits.loop && this.#started ? this.#retry(err, restartPause) : Infinity
    default:
      return Infinity
    }
  }

  /** @param {CoorddError} err @param {boolean} reachable */
  outlasts(err, reachable) {
    const { needs, hint } = this.#traits
    if (needs === 'leader' || needs === 'node' && !reachable) return false
    this.#report(err, hint)
    return true
  }

  timeoutError() { return super.timeoutError(inspect(this.#traits.name)) }

  onQueued() { this.#started = true }

  onSuccess() {
    this.throttled = 0
    this.#started = true
    this.#loginRejected = Infinity
    this.#reported = undefined
  }

  /** @param {CoorddError} err @param {number} pause */
  #retry(err, pause) {
    if (pause === Infinity || monotonic() >= this.limit) return Infinity
    this.#report(err)
    return pause
  }

  /** @param {CoorddError} err @param {string} [hint] */
  #report(err, hint) {
    const cause = classify(err)
    this.#reported ??= []
    if (this.#reported.includes(cause)) return
    this.#reported.push(cause)
    warnOfRetry(`${this.#traits.activity} ${inspect(this.#traits.name)}`, err, hint)
  }
}

/** @param {string} subject @param {CoorddError} err @param {string} hint */
function warnOfRetry(subject, err, hint = '') {
  // Released programs listen for COORDD_OUTAGE.
  const code = classify(err) === 'outage' ? 'COORDD_OUTAGE' : 'COORDD_RETRY'
  warn(code, `${subject} was interrupted; retrying: ${err.message}${hint}`)
}

module.exports.CallPolicy = CallPolicy
module.exports.WaitPolicy = WaitPolicy
module.exports.leastPauses = leastPauses
module.exports.loginRetry = loginRetry
module.exports.warnOfRetry = warnOfRetry
