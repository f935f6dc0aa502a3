// Durations. Callers pass seconds or strings; the library computes in milliseconds.

'use strict'

const { util: { inspect } } = require('./builtins.cjs').builtins
const { warn } = require('./errors.cjs')

/** @type {Record<string, bigint>} */
const nanoseconds = {
  ns: 1n, us: 1000n, µs: 1000n, ms: 10n ** 6n, s: 10n ** 9n,
  m: 60n * 10n ** 9n, h: 3600n * 10n ** 9n, d: 86_400n * 10n ** 9n,
}
const component = /(\d*)(?:\.(\d+))?(ns|us|µs|ms|s|m|h|d)/gy

/** @param {string} text such as 1h30m @returns {number} NaN if the text is not a duration */
function parseText(text) {
  let total = 0n
  let consumed = 0
  for (const [match, whole, fraction = '', unit] of text.matchAll(component)) {
    if (!whole && !fraction) return NaN
    total += BigInt(whole + fraction) * nanoseconds[unit] / 10n ** BigInt(fraction.length)
    consumed += match.length
  }
  return consumed && consumed === text.length ? Number(`${total}e-6`) : NaN
}

/**
 * Parses the syntax of the command line, which is that of Go's time.ParseDuration.
 * @param {string} text @returns {number} NaN if the text is not a duration, or is negative
 */
function parseGoDuration(text) {
  if (text.includes('d')) return NaN
  // Go also accepts a plus sign, a point without a fraction, and the Greek letter mu.
  return parseText(text.replace(/^\+|(?<=(?:^|[^\d.])\d+)\.(?![\d.])/g, '').replace(/\u03bc/g, 'u'))
}

/** @type {Set<string>} */
const warned = new Set()
const maxWarnings = 100

/** @param {string} option @param {number} seconds */
function warnIfMilliseconds(option, seconds) {
  const wholeDays = seconds % 86_400 === 0 && seconds < 86_400_000
  if (seconds < 1000 || seconds % 500 !== 0 || wholeDays) return
  const setting = `${option}: ${seconds}`
  if (warned.has(setting) || warned.size >= maxWarnings) return
  warned.add(setting)
  const length = seconds < 7200
    ? `${Math.round(seconds / 60)} minutes`
    : `${Math.round(seconds / 3600)} hours`
  warn('COORDD_DURATION', `${setting} is read as seconds (about ${length}), not milliseconds; ` +
    `write '${seconds / 1000}s' if you meant milliseconds, or '${seconds}s' to keep the value`)
}

/** @param {string} option @param {unknown} value @returns {number} milliseconds */
function parseDuration(option, value) {
  if (typeof value === 'number' && value >= 0) {
    if (value === Infinity) return value
    warnIfMilliseconds(option, value)
    // Shift the decimal point: in floating point, 2.007 * 1000 exceeds 2007.
    const [digits, exponent] = value.toExponential().split('e')
    return Number(`${digits}e${Number(exponent) + 3}`)
  }
  const ms = typeof value === 'string' ? parseText(value) : NaN
  if (Number.isNaN(ms)) {
    throw new TypeError(
      `${option} is a number of seconds or a string such as '30s', not ${inspect(value)}`)
  }
  return ms
}

/** @param {number} ms @returns {string} a duration for a request */
const formatDuration = ms => `${Math.ceil(ms)}ms`

/** @param {string} option @param {unknown} value @returns {string | undefined} for a request */
function optionalDuration(option, value) {
  return value === undefined ? undefined : formatDuration(parseDuration(option, value))
}

const usualFormat = /^\d{1,9}\.\d{3}s$/

/**
 * Parses a duration of a response, such as 12.548s.
 * @param {string} text
 * @returns {number} rounded down, so that a lease never seems longer than it is; NaN if malformed
 */
function milliseconds(text) {
  if (usualFormat.test(text)) return Math.round(parseFloat(text) * 1000)
  const [, whole, fraction = ''] = /^(-?\d+)(?:\.(\d+))?s$/.exec(text) ?? []
  return Number(whole + fraction.padEnd(3, '0').slice(0, 3))
}

module.exports = { formatDuration, milliseconds, optionalDuration, parseDuration, parseGoDuration }
