// Checks the login, the namespace and the quorum, with requests that create no state and that rate
// limits exempt.

'use strict'

const { Cancellation } = require('./abort.cjs')
const { Alarm } = require('./alarm.cjs')
const { checkOptions, checkSignal, rejectUnknown } = require('./arguments.cjs')
const { util: { inspect } } = require('./builtins.cjs').builtins
const { monotonic } = require('./clock.cjs')
const { parseDuration } = require('./duration.cjs')
const { NoLeader, classify, hasCode } = require('./errors.cjs')
const { CallPolicy } = require('./policy.cjs')
const { isInteger } = require('./results.cjs')
const { maxTimeout } = require('./transport.cjs')

/** @typedef {import('./transport.cjs').Request} Request */

const noSession = '/sessions/9223372036854775807' // session IDs count from 1

/** @param {unknown} err */
const lacksPermission = err => hasCode(err, 'DENIED') && classify(err) !== 'login'

/** @param {unknown} timeout */
function parseTimeout(timeout) {
  const ms = parseDuration('timeout', timeout)
  if (ms > 0 && ms <= maxTimeout) return ms
  throw new TypeError(`invalid timeout ${inspect(timeout)}: must be positive and at most 24h`)
}

class Pinger {
  #context
  #usesRenewal = false // remembered, because a node logs each denial of the totals

  /** @param {import('./context.cjs').Context} context */
  constructor(context) { this.#context = context }

  /** @param {{ signal?: AbortSignal, timeout?: import('../coordd.cjs').Duration }} [options] */
  async ping(options = {}) {
    checkOptions(options)
    const { signal, timeout, ...rest } = options
    rejectUnknown(rest)
    checkSignal(signal)
    const { transport } = this.#context
    const ms = timeout === undefined ? transport.timeout : parseTimeout(timeout)
    const deadline = monotonic() + ms
    // The policy alone would extend the timeout for a backlog and for a last retry.
    const expiry = new Cancellation()
    const alarm = new Alarm(() => expiry.abort(this.#timeoutError(ms)))
    alarm.set(deadline)
    try {
      await this.#check({
        signals: [...this.#context.signals(signal), expiry],
        policy: new CallPolicy(deadline),
        attemptTimeout: Math.min(ms, transport.timeout) / 3,
        overtakes: true, // a backlog of calls must not make the program seem unready
      })
    } finally {
      alarm.clear()
    }
  }

  /** @param {number} ms */
  #timeoutError(ms) {
    const cause = this.#context.transport.health.failure?.err
    const message = `no leader responded to the ping within ${ms / 1000} s`
    return new NoLeader(cause ? `${message}: ${cause.message}` : message,
      { code: 'TIMEOUT', retryable: true, cause })
  }

  /** @param {Request} request */
  async #check(request) {
    if (this.#usesRenewal) {
      try {
        await this.#renewWithoutSecret(request)
        return
      } catch (err) {
        if (!lacksPermission(err)) throw err
        this.#usesRenewal = false
      }
    }
    try {
      const matches = (/** @type {any} */ totals) => isInteger(totals.locks)
      await this.#context.request('GET', '/totals', { ...request, matches })
    } catch (err) {
      // A user with `names` cannot read the totals, and release 0.2.0 has none.
      if (!lacksPermission(err) && !hasCode(err, 'NOT_FOUND', 'BAD_REQUEST')) throw err
      await this.#renewWithoutSecret(request)
      this.#usesRenewal = true
    }
  }

  /** @param {Request} request */
  async #renewWithoutSecret(request) {
    try {
      await this.#context.request('PUT', noSession, request)
    } catch (err) {
      // Only a leader reports these errors.
      if (!hasCode(err, 'SESSION_UNKNOWN', 'SESSION_EXPIRED')) throw err
    }
  }
}

module.exports.Pinger = Pinger
