// Validation of arguments. An invalid argument throws a TypeError before any request is sent.

'use strict'

const { util: { inspect } } = require('./builtins.cjs').builtins

const defaultAddress = 'http://127.0.0.1:8411'
// A proxy's path prefix ends with a slash, which that of the shipped proxy files may omit.
const proxyPrefix = /\/(coordd)?$/

/**
 * @param {string} kind with its article, such as 'a lock'
 * @param {unknown} name
 * @returns {string} the name as one path segment
 */
function encodeName(kind, name) {
  if (typeof name !== 'string' || name === '') {
    throw new TypeError(`the name of ${kind} must be a non-empty string, not ${inspect(name)}`)
  }
  try {
    return encodeURIComponent(name)
  } catch (cause) {
    throw new TypeError(`the name of ${kind} has a lone surrogate: ${inspect(name)}`, { cause })
  }
}

/** @param {string} what @param {unknown} value @returns {number} */
function checkCount(what, value) {
  if (!Number.isSafeInteger(value) || Number(value) < 1) {
    throw new TypeError(`${what} is a whole number of at least 1, not ${inspect(value)}`)
  }
  return Number(value)
}

/** @param {unknown} options */
function checkOptions(options) {
  if (typeof options !== 'object' || options === null) {
    throw new TypeError(`options are an object such as { ttl: '5s' }, not ${inspect(options)}`)
  }
}

/** @param {object} rest the options that remain after the known ones were removed */
function rejectUnknown(rest) {
  const [name] = Object.keys(rest)
  if (name !== undefined) throw new TypeError(`there is no option ${name}`)
}

/** @param {unknown} signal */
function checkSignal(signal) {
  if (signal !== undefined && !(signal instanceof AbortSignal)) {
    throw new TypeError(`signal is an AbortSignal, not ${inspect(signal)}`)
  }
}

/** @param {string} method @param {unknown} value */
function checkFunction(method, value) {
  if (typeof value !== 'function') {
    throw new TypeError(`${method} takes a function, not ${inspect(value)}`)
  }
}

/**
 * Hides what may be a password, even one with unescaped delimiters.
 * @param {string} address
 */
function redact(address) {
  return address.replace(/^(\s*\w+:\/\/)?.*@/s, '$1***@')
    // A comma in a password ends the address before its @.
    .replace(/^(\s*\w+:\/\/[^:/@[]*:)(?!\d+(?:[/?#\s]|$)).+/s, '$1***')
}

/** @param {unknown} address @returns {URL} */
function parseAddress(address) {
  try {
    const url = new URL(String(address).trim())
    const validPath = proxyPrefix.test(url.pathname) && !url.pathname.includes('/api/v1/')
    if (/^https?:$/.test(url.protocol) && validPath && !url.search && !url.hash) return url
  } catch {
    // Reported below.
  }
  const text = address instanceof URL ? String(address) : address
  const shown = typeof text === 'string' ? inspect(redact(text)) : inspect(text, { depth: -1 })
  throw new TypeError(`${shown} is not the address of a node; use a URL such as ${defaultAddress}`)
}

/** @param {unknown} addresses @returns {URL[]} */
function parseAddresses(addresses = process.env.COORDD_HTTP_URL?.trim() || defaultAddress) {
  const list = typeof addresses === 'string'
    ? addresses.split(/,|\s(?=https?:\/\/)/i).filter(address => address.trim())
    : addresses
  return (Array.isArray(list) && list.length ? list : [addresses]).map(parseAddress)
}

module.exports = {
  checkCount, checkFunction, checkOptions, checkSignal, defaultAddress, encodeName, parseAddresses,
  rejectUnknown,
}
