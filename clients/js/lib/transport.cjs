// The client's nodes and credentials, and the node that its next request goes to.
//
// An Operation waits in the Lanes for its turn. An Exchange then carries its Attempt to an
// Endpoint, alone or with others. Its Delivery decides about time limits and retries.

'use strict'

const { parseAddresses } = require('./arguments.cjs')
const { crypto, fs, util: { inspect } } = require('./builtins.cjs').builtins
const { ClientCertificate } = require('./certificate.cjs')
const { Binding } = require('./cluster.cjs')
const { Connections } = require('./connection.cjs')
const { parseDuration } = require('./duration.cjs')
const { Endpoint, Latency } = require('./endpoint.cjs')
const { Health } = require('./health.cjs')
const { Lanes } = require('./lanes.cjs')
const { Monitor, Probes } = require('./monitor.cjs')
const { Operation } = require('./operation.cjs')
const { Route } = require('./shared.cjs')

/** @typedef {import('./cluster.cjs').Cluster} Cluster */
/** @typedef {import('./lease.cjs').Reading} Reading */
/** @typedef {Record<string, string>} Strings */

/**
 * @typedef {object} Response
 * @property {any} value
 * @property {Reading} sent
 * @property {Reading} received
 * @property {boolean} retried an earlier attempt may still be in flight
 * @property {Cluster} cluster that responded
 */

/**
 * @typedef {object} Attempts what is known about the attempts of one request
 * @property {boolean} [sent] one of them may have had an effect
 * @property {boolean} [uncertain] one of them may have been executed without a response
 * @property {boolean} [overdue] the wait has ended without the cluster's result
 */

/**
 * @typedef {object} Request
 * @property {(document: any) => unknown} [matches] whether a document responds to this request
 * @property {import('./events.cjs').EventStream} [stream] receives the response instead. The
 *   request resolves when the stream begins.
 * @property {() => Strings} [query] evaluated for each attempt
 * @property {object} [params]
 * @property {Strings} [headers]
 * @property {readonly import('./abort.cjs').Signal[]} [signals]
 * @property {boolean} [urgent] the request renews or ends a hold or a wait
 * @property {boolean} [overtakes] the request precedes the backlog of its lane
 * @property {boolean} [background] the request does not keep the process running
 * @property {import('./policy.cjs').CallPolicy} [policy] default: a call with only this request
 * @property {number} [timeout] of that default call
 * @property {number} [attemptTimeout] how long to wait for one node. With `wait`, this excludes the
 *   time to connect, because each attempt needs a new connection and a TLS handshake.
 * @property {number} [wait] how long the cluster may delay its response
 * @property {() => number} [leaseLeft] the rest of the lease that the request renews. `timeout` is
 *   then the length of that lease.
 * @property {boolean} [repeatable] false if a late duplicate does harm. Such a request follows a
 *   probe, and is not interrupted once it has been sent.
 * @property {boolean} [hasFallback] a foreign response is final, as a proxy may block the route
 * @property {Attempts} [attempts] updated for the caller
 * @property {Cluster} [onlyIn] the request fails with WRONG_CLUSTER once the client has left it
 * @property {(cluster: Cluster) => void} [onQueued] called if a cluster has run during the wait,
 *   which then continues only there
 */

const maxTimeout = 86_400_000 // far below the delay at which Node's timers overflow
const maxHealthCheck = 500
const namedPath = /^\/(?:locks|elections|jobs|sequences)\/([^/]+)/

const keyBytes = 16
let entropy = Buffer.from('')
let entropyUsed = 0

/** The string of a randomUUID would need ten times the memory, for as long as its hold lasts. */
function idempotencyKey() {
  if (entropyUsed === entropy.length) {
    entropy = crypto.randomBytes(256 * keyBytes)
    entropyUsed = 0
  }
  const start = entropyUsed
  entropyUsed += keyBytes
  return { 'Idempotency-Key': entropy.toString('hex', start, entropyUsed) }
}

class Transport {
  #name = 'default' // of the latest request: a user may have access to only some names
  /** @type {Map<number, Promise<boolean>>} the checks of `serves` that are in flight */
  #checks = new Map()
  #authorization = ''
  binding = new Binding()
  connections = new Connections()
  health = new Health()
  lanes = new Lanes(this)
  probes = new Probes(this.binding)
  latency = new Latency() // of requests that do not wait
  current = 0 // the index of the endpoint for the next attempt
  /** Whether a node has accepted the client's credentials at least once. */
  loginAccepted = false
  /** @type {(() => void) | undefined} */
  onSuccess

  /**
   * @param {import('../coordd.cjs').Addresses | undefined} addresses
   * @param {import('../coordd.cjs').ConnectOptions} options
   */
  constructor(addresses, { user, password, ca, cert, key, namespace, timeout = 5 }) {
    const urls = parseAddresses(addresses)
    this.timeout = parseDuration('timeout', timeout)
    if (this.timeout > maxTimeout) {
      throw new TypeError(`timeout is a number of seconds up to 86,400, not ${inspect(timeout)}`)
    }
    this.namespace = namespace === undefined ? '' : String(new URLSearchParams({ namespace }))
    user ??= decodeURIComponent(urls[0].username)
    password ??= decodeURIComponent(urls[0].password)
    const hasCert = cert !== undefined && cert !== null
    if (key && !hasCert) throw new TypeError('invalid credentials: key requires cert')
    if (hasCert && user && !password) {
      throw new TypeError('invalid credentials: omit user, because cert identifies the user')
    }
    this.hasLogin = Boolean(user) || hasCert
    if (user) {
      const credentials = Buffer.from(`${user}:${password}`).toString('base64')
      this.#authorization = `Authorization: Basic ${credentials}\r\n`
    }
    const authority = ca && !ca.includes('-----BEGIN') ? fs.readFileSync(ca) : ca
    const certificate = hasCert ? new ClientCertificate(authority, cert, key) : undefined
    /** @type {Endpoint[]} */
    this.endpoints = urls.map(url => new Endpoint(this, url, authority, certificate))
    this.monitors = this.endpoints.map(endpoint =>
      new Monitor(endpoint, this.endpoints, this.probes, this.latency, (frozen, other) => {
        if (this.endpoints[this.current] !== frozen) return
        this.current = this.endpoints.indexOf(other)
      }))
    this.routes = this.endpoints.map(endpoint => new Route(() => this.probes.isAlive(endpoint)))
  }

  get authorization() { return this.#authorization }

  get origins() { return this.endpoints.map(endpoint => endpoint.origin) }

  /**
   * Sends an idempotent request to one node after another until one responds.
   * @param {string} method @param {string} path @param {Request} request
   * @returns {Promise<Response>}
   */
  request(method, path, request) {
    this.#name = namedPath.exec(path)?.[1] ?? this.#name
    return new Operation(this, method, path, request).run()
  }

  /** @param {number} index of an endpoint that has failed */
  leave(index) {
    if (this.current === index) this.current = (index + 1) % this.endpoints.length
  }

  /**
   * Reports whether a node at which a wait was silent reaches the leader. A probe would not
   * suffice, because a partitioned node keeps its waits silent too.
   * @param {number} index @param {string} path @param {number} limit
   */
  async serves(index, path, limit) {
    if (this.endpoints.length === 1 || !this.binding.current.id) return false
    const check = this.#checks.get(index) ?? this.#check(index, path, limit)
    this.#checks.set(index, check)
    return check
  }

  /** @param {number} index @param {string} path @param {number} limit */
  async #check(index, path, limit) {
    const timeout = Math.min(limit / 4, maxHealthCheck)
    const name = namedPath.exec(path)?.[1]
    const message = { method: 'HEAD', path: `/locks/${name}`, query: '', throttled: 0 }
    const { status, confirmed } = await this.probes.send(this.endpoints[index], message, timeout)
    this.#checks.delete(index)
    return status === 200 && confirmed
  }

  /**
   * Returns a read that needs no leader. Every release rejects it in another cluster.
   * @param {Cluster} cluster @returns {import('./attempt.cjs').Message}
   */
  lookup({ id }) {
    const query = String(new URLSearchParams({ cluster: id || 'unknown' }))
    return { method: 'GET', path: `/stale/locks/${this.#name}`, query, throttled: 0 }
  }

  close() { this.connections.close() }
}

module.exports.Transport = Transport
module.exports.idempotencyKey = idempotencyKey
module.exports.maxTimeout = maxTimeout
