// One address of a client: its connections, the format of its requests, and its errors.

'use strict'

const { util: { inspect } } = require('./builtins.cjs').builtins
const { Pool } = require('./connection.cjs')
const { CoorddError, NoLeader } = require('./errors.cjs')

/** @typedef {import('./attempt.cjs').Message} Message */
/** @typedef {import('./cluster.cjs').Cluster} Cluster */

/**
 * @typedef {object} Sender what all endpoints of a client share
 * @property {import('./connection.cjs').Connections} connections
 * @property {string} authorization a header line, or empty
 * @property {string} namespace a query parameter, or empty
 * @property {(cluster: Cluster) => Message} lookup
 */

/**
 * Every release serves this path without a login, and without its disk or its peers.
 * @type {Message}
 */
const probeMessage = { method: 'HEAD', path: '/livez', query: '', throttled: 0 }

/** Statuses of a proxy that has no healthy node, or no capacity, at the moment. */
const transientStatuses = [408, 429, 500, 502, 503, 504]

/** A wrong CA, or another protocol than TLS or HTTP. */
const wrongProtocol = /CERT|SIGNATURE|EPROTO|WRONG_VERSION|PACKET_LENGTH|_ALERT_|NOT_HTTP/

/**
 * The errors that suggest that an address does not lead to coordd. A mismatch is a JSON document
 * that could be a node's response to another request. A rejection is the JSON error of another API.
 * @type {WeakMap<Error, 'foreign' | 'mismatch' | 'rejection'>}
 */
const wrongServices = new WeakMap()

/** @param {CoorddError} err of an attempt */
const wrongService = err => wrongServices.get(err)

/** The recent peak of a response time. */
class Latency {
  #peak = 0

  /** @param {number} sample */
  record(sample) { this.#peak = Math.max(sample, 0.8 * this.#peak) }

  /** @param {number} least @returns {number} the time after which a response is late */
  limit(least) { return Math.max(least, 3 * this.#peak) }
}

class Endpoint {
  #host
  #prefix
  /** @type {boolean | undefined} the node ignores Coordd-Cluster; undefined until it responds */
  needsLookup
  /** Of probes. */
  latency = new Latency()

  /**
   * @param {Sender} sender @param {URL} url @param {string | Buffer | undefined} ca
   * @param {import('./certificate.cjs').ClientCertificate} [certificate]
   */
  constructor(sender, url, ca, certificate) {
    this.sender = sender
    this.origin = url.origin
    if (ca && url.protocol !== 'https:') {
      throw new TypeError(`an authority is for addresses with https://, not for ${url.origin}; ` +
        'set an HTTPS address or COORDD_HTTP_URL, or omit ca')
    }
    if (certificate && url.protocol !== 'https:') {
      throw new TypeError(`invalid address ${url.origin}: must begin with https:// if cert is set`)
    }
    this.#host = ` HTTP/1.1\r\nHost: ${url.host}\r\n`
    this.#prefix = url.pathname.replace(/\/$/, '')
    this.pool = new Pool(sender.connections, url, ca, certificate)
  }

  /**
   * Returns the text of an HTTP request.
   * @param {Message} message @param {string} clusterID empty for any cluster
   */
  encode(message, clusterID) {
    const { method, path, query, headers, throttled, poll, body } = message
    const { authorization, namespace } = this.sender
    let lines = clusterID && `Coordd-Cluster: ${clusterID}\r\n`
    if (message === probeMessage) return `HEAD ${this.#prefix}${path}${this.#host}${lines}\r\n`
    lines += `${authorization}Coordd-Throttled: ${throttled}\r\n`
    if (poll !== undefined) lines += `Coordd-Poll: ${poll}ms\r\n`
    for (const name in headers) lines += `${name}: ${headers[name]}\r\n`
    if (body) lines += `Content-Length: ${Buffer.byteLength(body)}\r\n`
    const search = query && namespace ? `${namespace}&${query}` : query || namespace
    const target = `${this.#prefix}/api/v1${path}${search && '?'}${search}`
    return `${method} ${target}${this.#host}${lines}\r\n${body ?? ''}`
  }

  /**
   * Returns the error for a response that is neither a result nor an error of coordd.
   * @param {number} status @param {string} text @param {any} document
   * @param {boolean} transient the response does not suggest a wrong address
   */
  unexpected(status, text, document, transient = transientStatuses.includes(status)) {
    const mismatch = status === 200 && document !== undefined
    const excerpt = text.replace(/("(?:token|secret)"\s*:\s*")[^"]*/g, '$1***').slice(0, 100)
    const problem = mismatch ? 'does not match the request' : 'is not from coordd'
    const err = new CoorddError(
      `the response of ${this.origin} ${problem}: status ${status}, ${inspect(excerpt)}`,
      { code: 'NOT_COORDD', retryable: true })
    if (transient) return err
    const kind = document?.error ? 'rejection' : 'foreign'
    wrongServices.set(err, mismatch ? 'mismatch' : kind)
    return err
  }

  /** @param {Error & { code?: string, errors?: Error[] }} cause */
  noResponse(cause) {
    // Node reports the addresses of a name in one error without a message.
    const reason = cause.errors?.map(({ message }) => message).join(', ') ?? cause.message
    const err = new NoLeader(`no response from ${this.origin}: ${reason || cause.code}`,
      { code: 'TIMEOUT', retryable: true, cause })
    if (wrongProtocol.test(cause.code ?? '')) wrongServices.set(err, 'foreign')
    return err
  }
}

module.exports.Endpoint = Endpoint
module.exports.Latency = Latency
module.exports.probeMessage = probeMessage
module.exports.wrongService = wrongService
