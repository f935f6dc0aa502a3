// Reads the settings of a client from the environment variables of the command line.

'use strict'

const { checkOptions, defaultAddress, parseAddresses } = require('./arguments.cjs')
const { fs, util: { inspect } } = require('./builtins.cjs').builtins
const { ClientCertificate } = require('./certificate.cjs')
const { parseGoDuration } = require('./duration.cjs')

/** @typedef {import('../coordd.cjs').Addresses} Addresses */
/** @typedef {import('../coordd.cjs').ConnectOptions} ConnectOptions */

const maxDuration = 86_400_000

/** @param {...string} variables */
const firstSet = (...variables) => variables.find(variable => process.env[variable])

/**
 * Names the source of a setting in the error of its validation.
 * @template T @param {string} source @param {() => T} validate
 */
function validated(source, validate) {
  try {
    return validate()
  } catch (/** @type {any} */ cause) {
    throw new TypeError(`invalid ${source}: ${cause.message}`, { cause })
  }
}

/** @param {string} variable @param {(text: string) => string} parse */
function read(variable, parse = text => text) {
  const text = process.env[variable]
  return text ? validated(variable, () => parse(text)) : undefined
}

/** @param {string} text @param {string} least */
function duration(text, least) {
  const ms = parseGoDuration(text)
  if (ms >= parseGoDuration(least) && ms <= maxDuration) return `${ms}ms`
  throw new TypeError(`${inspect(text)} must be a duration from ${least} to 24h, such as 1m30s`)
}

/** @param {string} text */
function namespaceName(text) {
  if (/^[\w-]{1,64}$/.test(text)) return text
  throw new TypeError(`${inspect(text)} must be 1 to 64 characters from A-Za-z0-9_-`)
}

/** @param {string} path @param {'CERTIFICATE' | 'PRIVATE KEY'} label */
function pemFile(path, label) {
  // The error of readFileSync would quote the value, which may be a private key.
  if (path.includes('-----BEGIN')) throw new TypeError('must be the path of a PEM file')
  if (fs.readFileSync(path).toString().includes(`${label}-----`)) return path
  throw new TypeError(`${path} contains no PEM ${label.toLowerCase()}`)
}

/** @param {ConnectOptions} explicit */
function readTLS(explicit) {
  const ca = explicit.ca ?? read('COORDD_TLS_CA', path => pemFile(path, 'CERTIFICATE'))
  const cert = explicit.cert ?? read('COORDD_TLS_CERT', path => pemFile(path, 'CERTIFICATE'))
  const key = explicit.key ?? read('COORDD_TLS_KEY', path => pemFile(path, 'PRIVATE KEY'))
  if (cert && !explicit.cert || key && !explicit.key) {
    if (!cert) throw new TypeError('COORDD_TLS_KEY requires a certificate: set COORDD_TLS_CERT')
    validated('COORDD_TLS_CERT or COORDD_TLS_KEY', () => new ClientCertificate('', cert, key))
  }
  return { ca, cert, key }
}

/** @param {boolean} secure */
function readAddresses(secure) {
  const text = process.env.COORDD_HTTP_URL
  if (text) return validated('COORDD_HTTP_URL', () => parseAddresses(text))
  // The local default could belong to another cluster than the command line uses.
  const other = firstSet('COORDD_NATS_URL', 'COORDD_CONFIG')
  if (other) {
    throw new TypeError(`${other} is set, but this client does not read it: ` +
      "set COORDD_HTTP_URL to the nodes' HTTP addresses")
  }
  return parseAddresses(secure ? defaultAddress.replace('http:', 'https:') : defaultAddress)
}

/** @param {URL[]} urls @param {ConnectOptions} explicit */
function checkScheme(urls, { ca, cert }) {
  const variable = ca === undefined && firstSet('COORDD_TLS_CA') ||
    cert === undefined && firstSet('COORDD_TLS_CERT')
  const plain = urls.find(url => url.protocol !== 'https:')
  if (!variable || !plain) return
  throw new TypeError(`${variable} requires TLS, but the address is ${plain.origin}: ` +
    `use https:// in COORDD_HTTP_URL or addresses, or unset ${variable}`)
}

/** @param {ConnectOptions} explicit @param {URL} url @param {string | undefined} cert */
function readLogin(explicit, url, cert) {
  // As on the command line, a login in the address precedes the variables.
  const user = explicit.user ?? (url.username ? undefined : read('COORDD_USER'))
  const password = explicit.password ?? (url.password ? undefined : read('COORDD_PASSWORD'))
  // NATS needs the name of a certificate's user, but HTTP rejects a name without a password.
  if (cert && !password && !url.password) return { user: '' }
  const natsLogin = firstSet('COORDD_CREDS', 'COORDD_NKEY')
  if (natsLogin && !user && !url.username && !cert) {
    throw new TypeError(`${natsLogin} is a login for NATS, but this client uses HTTP: ` +
      'set COORDD_USER and COORDD_PASSWORD, or COORDD_TLS_CERT and COORDD_TLS_KEY')
  }
  return { user, password }
}

/**
 * Returns the arguments of `connect`. A variable is not validated if an option replaces it.
 * @param {ConnectOptions & { addresses?: Addresses }} options
 * @returns {{ urls: URL[], settings: ConnectOptions }}
 */
function readEnvironment(options) {
  if (typeof options === 'string' || options instanceof URL || Array.isArray(options)) {
    throw new TypeError('connectFromEnv takes only options: pass an address as { addresses }')
  }
  checkOptions(options)
  const { addresses, ...explicit } = options
  const tls = readTLS(explicit)
  const urls = addresses === undefined
    ? readAddresses(Boolean(tls.ca || tls.cert))
    : parseAddresses(addresses)
  checkScheme(urls, explicit)
  const settings = {
    ...explicit,
    ...tls,
    ...readLogin(explicit, urls[0], tls.cert),
    namespace: explicit.namespace ?? read('COORDD_NAMESPACE', namespaceName),
    owner: explicit.owner ?? read('COORDD_OWNER'),
    timeout: explicit.timeout ?? read('COORDD_TIMEOUT', text => duration(text, '1ms')),
    ttl: explicit.ttl ?? read('COORDD_TTL', text => duration(text, '1s')),
  }
  return { urls, settings }
}

module.exports = { readEnvironment }
