// Error classes. This module needs no built-in module, so it can be loaded before an entry point.

'use strict'

class CoorddError extends Error {
  /** @param {string} message @param {import('../coordd.cjs').Told} fields */
  constructor(message, { code, retryable = false, details, cause }) {
    super(message, cause === undefined ? undefined : { cause })
    this.name = new.target.name
    this.code = code
    this.retryable = retryable
    this.details = details
  }
}
class Locked extends CoorddError {}
class WaitTimeout extends CoorddError {}
class LockLost extends CoorddError {}
class Denied extends CoorddError {}
class NoLeader extends CoorddError {}

/**
 * Fixes the names of error classes, because a minifier renames classes.
 * @param {Record<string, Function>} classes
 */
function nameErrors(classes) {
  for (const [value, type] of Object.entries(classes)) {
    Object.defineProperty(type, 'name', { value })
    Object.defineProperty(type.prototype, 'name', { value, writable: true, configurable: true })
  }
}
nameErrors({ CoorddError, Locked, WaitTimeout, LockLost, Denied, NoLeader })

const classByCode = new Map([
  ['LOCKED', Locked],
  ['WAIT_TIMEOUT', WaitTimeout],
  ['NOT_HELD', LockLost],
  ['DENIED', Denied],
  ['NOT_LEADER', NoLeader],
  ['TIMEOUT', NoLeader],
])

/** @type {WeakSet<object>} the errors with HTTP status 401, which no public field shows */
const rejectedLogins = new WeakSet()

/**
 * Converts the `error` member of a response.
 * @param {any} error @param {number} [status] of the response
 * @returns {CoorddError | undefined} undefined if the value is not an error of coordd
 */
function responseError(error, status) {
  const { code, message, details, retryable } = error ?? {}
  if (typeof code !== 'string' || typeof retryable !== 'boolean') return undefined
  const ErrorClass = classByCode.get(code) ?? CoorddError
  // Every request of this client is safe to retry, even if its outcome is unknown.
  const fields = { code, details, retryable: retryable || code === 'OUTCOME_UNKNOWN' }
  const err = new ErrorClass(message, fields)
  if (status === 401) rejectedLogins.add(err)
  return err
}

/**
 * Returns the class of an error, which alone decides how calls, waits and loops react.
 * @param {unknown} err
 * @returns {'outage' | 'busy' | 'throttled' | 'quota' | 'login' | 'lost' | 'other_cluster'
 *   | 'final'}
 */
function classify(err) {
  if (!(err instanceof CoorddError)) return 'final'
  switch (err.code) {
  case 'BUSY':
  case 'WINDOW_FULL':
  case 'CHANGE_IN_PROGRESS':
    return err.details?.reason === 'rate_limit' ? 'throttled' : 'busy'
  case 'QUOTA':
    return 'quota'
  case 'DENIED':
    return rejectedLogins.has(err) ? 'login' : 'final'
  case 'NOT_HELD':
  case 'SESSION_EXPIRED':
  case 'SESSION_UNKNOWN':
  case 'LEASE_LOST':
    return 'lost'
  case 'WRONG_CLUSTER':
    return 'other_cluster'
  default:
    return err.retryable ? 'outage' : 'final'
  }
}

/** @param {unknown} err @param {...ReturnType<typeof classify>} classes */
const hasClass = (err, ...classes) => classes.includes(classify(err))

/**
 * Reports whether the same request may succeed without a change by its caller or an operator.
 * @param {unknown} err
 */
const isTemporary = err => hasClass(err, 'outage', 'busy', 'throttled')

/** @param {unknown} err @param {...string} codes */
const hasCode = (err, ...codes) => err instanceof CoorddError && codes.includes(err.code)

/** @param {any} err @returns {any[]} the error and its chain of causes */
function causesOf(err) {
  const chain = new Set()
  for (; err && !chain.has(err); err = err.cause) chain.add(err)
  return [...chain]
}

/**
 * Reports whether `err` is `cause` or wraps it, as Node's AbortError wraps a signal's reason.
 * @param {unknown} err @param {unknown} cause
 */
const causedBy = (err, cause) => causesOf(err).includes(cause)

/**
 * Returns the type of a thrown value, because its message can contain secrets.
 * @param {any} err
 */
function errorType(err) {
  // A subclass inherits the name "Error" unless the subclass sets its own.
  const name = err instanceof Error && err.name !== 'Error' ? err.name : err?.constructor?.name
  return name && typeof name === 'string' ? name : typeof err
}

/** @param {string} code @param {string} message */
function warn(code, message) {
  process.emitWarning(message, { type: 'CoorddWarning', code })
}

module.exports.CoorddError = CoorddError
module.exports.Locked = Locked
module.exports.WaitTimeout = WaitTimeout
module.exports.LockLost = LockLost
module.exports.Denied = Denied
module.exports.NoLeader = NoLeader
module.exports.causedBy = causedBy
module.exports.causesOf = causesOf
module.exports.classify = classify
module.exports.errorType = errorType
module.exports.hasClass = hasClass
module.exports.hasCode = hasCode
module.exports.isTemporary = isTemporary
module.exports.nameErrors = nameErrors
module.exports.responseError = responseError
module.exports.warn = warn
