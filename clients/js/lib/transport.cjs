// Sends requests to the cluster, with retries and failover between its nodes.

'use strict'

const { parseAddresses } = require('./arguments.cjs')
const { Attempt } = require('./attempt.cjs')
const { crypto, fs, util: { inspect } } = require('./builtins.cjs').builtins
const { ClientCertificate } = require('./certificate.cjs')
const { monotonic, now, sleep } = require('./clock.cjs')
const { Binding, OtherCluster, Survey } = require('./cluster.cjs')
const { parseDuration } = require('./duration.cjs')
const { Endpoint, Latency, attemptTimedOut } = require('./endpoint.cjs')
const { CoorddError, hasCode } = require('./errors.cjs')
const { Monitor } = require('./monitor.cjs')

/** @typedef {import('./cluster.cjs').Cluster} Cluster */
/** @typedef {import('./lease.cjs').Reading} Reading */
/** @typedef {Record<string, string>} Strings */

/**
 * @typedef {object} Response
 * @property {any} value
 * @property {Reading} sent
 * @property {Reading} received
 * @property {boolean} retried an earlier attempt may still be in flight
 * @property {Monitor} monitor of the node that responded
 * @property {Cluster} cluster that responded
 */

/**
 * @typedef {object} Attempts what is known about the attempts of one request
 * @property {boolean} sent a node may have received one
 * @property {boolean} uncertain one of them may have been executed without a response
 */

/**
 * @typedef {object} Request
 * @property {(document: any) => unknown} [matches] whether a document responds to this request;
 *   absent for an event stream
 * @property {() => Strings} [query] evaluated for each attempt
 * @property {object} [params]
 * @property {Strings} [headers]
 * @property {AbortSignal[]} [signals]
 * @property {boolean} [background] the request does not keep the process running
 * @property {number} [timeout] how long to retry
 * @property {number} [attemptTimeout] how long to wait for one node. With `wait`, this excludes the
 *   time to connect, because each attempt needs a new connection and a TLS handshake.
 * @property {number} [wait] how long the cluster may delay its response. During that time,
 *   `timeout` restarts whenever a node accepts the request.
 * @property {(err: CoorddError) => void} [onOutage] called instead of failing during `retryFor`
 * @property {(err: CoorddError) => void} [onDegraded] called when nodes have rejected a wait for
 *   longer than the timeout; throws to end the wait
 * @property {number} [retryFor] how long to outlast an outage; default: `wait`
 * @property {() => number} [leaseLeft] the rest of the lease that the request renews
 * @property {boolean} [repeatable] false if a late duplicate does harm. Such a request follows a
 *   probe, and is not interrupted once it has been sent.
 * @property {Attempts} [attempts] updated for the caller
 * @property {Cluster} [onlyIn] the request fails with WRONG_CLUSTER once the client has left it
 * @property {(cluster: Cluster) => void} [onQueued] called if a cluster has run during the wait,
 *   which then continues only there
 */

const maxTimeout = 86_400_000 // far below the delay at which Node's timers overflow
const waitGrace = 1000 // how late the response to a wait may arrive
const retryGrace = 2000 // how long after the end of a wait a failed attempt is retried
const minShare = 500 // a healthy node needs less time for a renewal
const maxHealthCheck = 500
const namedPath = /^\/(?:locks|elections|jobs|sequences)\/([^/]+)/
// A wrong CA, or another protocol than TLS or HTTP.
const permanentFailure = /CERT|SIGNATURE|EPROTO|WRONG_VERSION|PACKET_LENGTH|_ALERT_|NOT_HTTP/

/** Thrown when a wait has ended without a response. A retry may have begun a new wait. */
const waitOverdue = new Error('the wait ended without a response')

const idempotencyKey = () => ({ 'Idempotency-Key': crypto.randomUUID() })

/** @param {Strings} [headers] */
function headerLines(headers = {}) {
  let lines = ''
  for (const [name, value] of Object.entries(headers)) lines += `${name}: ${value}\r\n`
  return lines
}

class Transport {
  #endpoints
  #monitors
  #latency = new Latency() // of requests that do not wait
  #current = 0
  #lastRejection = -Infinity
  #headers = ''
  #namespace
  #name = 'default' // of the latest request: a user may have access to only some names
  binding = new Binding()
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
    this.#namespace = namespace === undefined ? '' : String(new URLSearchParams({ namespace }))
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
      this.#headers = headerLines({ Authorization: `Basic ${credentials}` })
    }
    const authority = ca && !ca.includes('-----BEGIN') ? fs.readFileSync(ca) : ca
    const certificate = hasCert ? new ClientCertificate(authority, cert, key) : undefined
    this.#endpoints = urls.map(url => new Endpoint(this, url, authority, certificate))
    this.#monitors = this.#endpoints.map(endpoint =>
      new Monitor(endpoint, this.#endpoints, this.#latency, (frozen, other) => {
        if (this.#endpoints[this.#current] !== frozen) return
        this.#current = this.#endpoints.indexOf(other)
      }))
  }

  get origins() { return this.#endpoints.map(endpoint => endpoint.origin) }

  /** Whether a node has recently reported that it is running but cannot serve requests. */
  get degraded() { return monotonic() - this.#lastRejection < this.timeout }

  /**
   * Sends an idempotent request to one node after another until one responds.
   * @param {string} method @param {string} path @param {Request} request
   * @returns {Promise<Response>}
   */
  async request(method, path, request) {
    const { timeout = this.timeout, wait = 0, repeatable = true } = request
    const { retryFor = wait, leaseLeft = () => Infinity } = request
    const { attempts = { sent: false, uncertain: false } } = request
    let { attemptTimeout = this.timeout / 3 } = request
    const maxAttemptTimeout = 4 * attemptTimeout
    // An unreachable node must not use up a wait's timeout, or its place in the queue.
    const minConnectTimeout = Math.min(this.timeout / 3, attemptTimeout)
    let connectTimeout = minConnectTimeout
    let start = monotonic()
    let end = start + timeout + retryFor
    const outageEnd = start + retryFor
    const waitEnd = wait ? start + wait : Infinity
    const unusable = new Set()
    let retried = false
    let failures = 0
    let interruptions = 0
    let rejectedSince = Infinity
    let uncertainError, retryableError
    let { onlyIn } = request
    /** @type {Survey | undefined} */
    let survey
    const foreign = new Map() // the other cluster that each address has reported
    let backoff = 20
    let index = 0
    const name = namedPath.exec(path)?.[1]
    this.#name = name ?? this.#name
    for (;;) {
      const cluster = this.binding.current
      const { responses } = cluster
      if (onlyIn && onlyIn !== cluster) throw onlyIn.leftError()
      if (survey?.cluster !== cluster) survey = undefined
      index = survey ? (index + 1) % this.#endpoints.length : this.#current
      const began = monotonic()
      const limit = Math.min(
        attemptTimeout + (wait ? connectTimeout : 0), start + timeout - began, end - began,
        Math.max(0, waitEnd - began) + waitGrace, this.#share(leaseLeft()))
      const timeouts = wait
        ? { connect: Math.min(connectTimeout, limit), response: limit, silence: attemptTimeout }
        : { connect: limit, response: limit }
      const endpoint = this.#endpoints[index]
      const monitor = this.#monitors[index]
      const attempt = new Attempt(monitor.watch)
      attempt.cluster = cluster
      attempt.interruptions = interruptions
      attempt.repeatable = repeatable
      // A retry of a short wait could arrive after its end, and begin another wait.
      attempt.queued = wait > 0 && (retried || wait <= waitGrace)
      try {
        const message = this.#message(method, path, request)
        // Only the first attempt follows a probe, because a proxy may drop every probe.
        if (!repeatable && !retried) await endpoint.probe(message, timeouts, attempt)
        const sent = now()
        const value = await endpoint.send(message, timeouts, attempt)
        if (!wait) this.#latency.record(monotonic() - began)
        if (wait) request.onQueued?.(cluster)
        survey?.abandon()
        this.onSuccess?.()
        return { value, sent, received: now(), retried, monitor, cluster }
      } catch (err) {
        const delivered = attempt.sent
        attempts.sent ||= delivered
        // Silence alone proves nothing: it may come from a new cluster that is starting.
        if (wait && (attempt.confirmed || cluster.responses > responses)) {
          onlyIn = cluster
          request.onQueued?.(cluster)
        }
        if (!(err instanceof CoorddError && (err.retryable || err.code === 'NOT_COORDD'))) {
          if (!wait) this.#latency.record(monotonic() - began)
          survey?.abandon()
          throw err
        }
        retried = true
        interruptions = attempt.interrupted ? interruptions + 1 : 0
        if (request.signals?.some(signal => signal.aborted && signal.reason === err)) throw err
        const cause = /** @type {any} */ (err.cause)
        const rejected = !cause && err.code !== 'NOT_COORDD'
        const timedOut = cause === attemptTimedOut
        const failed = monotonic()
        const mayStay = wait && delivered && timedOut && failed < waitEnd && !attempt.interrupted
        const stays = mayStay && await this.#serves(endpoint, `/locks/${name}`, request, limit)
        if (this.#current === index && !stays) this.#current = (index + 1) % this.#endpoints.length
        if (cause instanceof OtherCluster) {
          foreign.set(index, cause.reported)
          survey ??= new Survey(this.binding, cluster, cause)
        } else {
          foreign.delete(index)
        }
        if (survey?.add(cause, this.#endpoints.length)) {
          start += failed - began // a survey must be able to finish
          end += failed - began
          continue
        }
        survey?.abandon()
        survey = undefined
        if (foreign.size === this.#endpoints.length && new Set(foreign.values()).size > 1) {
          throw new CoorddError(`the addresses belong to several clusters: ${err.message}`,
            { code: 'WRONG_CLUSTER', cause })
        }
        if (rejected) this.#lastRejection = failed
        if (delivered && hasCode(err, 'TIMEOUT', 'OUTCOME_UNKNOWN', 'NOT_COORDD')) {
          attempts.uncertain = true
          if (err.retryable) uncertainError = err
        }
        if (timedOut && delivered && failed >= waitEnd) throw waitOverdue
        // An attempt overruns its timeout only if this process was paused, which is no outage.
        const paused = Math.max(0, failed - began - (delivered ? limit : timeouts.connect))
        start += paused
        end += paused
        if (wait && delivered) {
          // The time of an attempt does not count, because the request may have been queued.
          rejectedSince = rejected ? Math.min(rejectedSince + failed - began, failed) : Infinity
          if (failed - rejectedSince >= timeout) request.onDegraded?.(uncertainError ?? err)
          connectTimeout = minConnectTimeout
          start = rejected || timedOut ? failed : start + failed - began - paused
        } else if (timedOut && wait) {
          connectTimeout = Math.min(2 * connectTimeout, this.timeout)
        } else if (timedOut) {
          attemptTimeout = Math.min(2 * attemptTimeout, maxAttemptTimeout)
        }
        if (!err.retryable || permanentFailure.test(cause?.code)) unusable.add(index)
        if (unusable.size === this.#endpoints.length) {
          throw new CoorddError(err.message, { code: 'NOT_COORDD', cause })
        }
        if (err.retryable) retryableError = err
        backoff = Math.min(backoff, Math.max(20, this.#share(leaseLeft()) / 5))
        const next = failed + backoff
        failures++
        const triedAll = failures >= this.#endpoints.length
        const waitOver = retryFor > 0 && triedAll && next >= end - timeout + retryGrace
        if (waitOver || next >= Math.min(start + timeout, end)) {
          // A rejection by the last node must not hide that an earlier attempt may have succeeded.
          if (!request.onOutage || next >= outageEnd) throw uncertainError ?? retryableError ?? err
          request.onOutage(retryableError ?? err)
          start = next
        }
      } finally {
        attempt.end()
      }
      const wake = monotonic() + backoff
      await sleep(backoff, request.background)
      const paused = Math.max(0, monotonic() - wake)
      start += paused
      end += paused
      backoff = Math.min(2 * backoff, 500)
    }
  }

  /**
   * Reports whether a node at which a wait was silent reaches the leader. A probe would not
   * suffice, because a partitioned node keeps its waits silent too.
   * @param {Endpoint} endpoint @param {string} path @param {Request} request @param {number} limit
   */
  async #serves(endpoint, path, { signals, background }, limit) {
    if (this.#endpoints.length === 1 || !this.binding.current.id) return false
    const timeout = Math.min(limit / 4, maxHealthCheck)
    const check = new Attempt()
    const message = this.#message('HEAD', path, { signals, background })
    // The next attempt reports an abort.
    const status = await endpoint.send(message, { connect: timeout, response: timeout }, check)
      .catch(() => 0)
    return status === 200 && check.confirmed
  }

  /**
   * Returns a read that needs no leader. Every release rejects it in another cluster.
   * @param {Cluster} cluster
   */
  lookup({ id }) {
    const query = () => ({ cluster: id || 'unknown' })
    const { method, path, headers } = this.#message('GET', `/stale/locks/${this.#name}`, { query })
    return { method, path, headers }
  }

  /**
   * Returns how much of the remaining lease one attempt may use. The rest must suffice for a
   * minority of silent nodes and then a healthy one. A single address may be a load balancer.
   * @param {number} left
   */
  #share(left) {
    return Math.max(minShare, left / Math.max(3, Math.floor(this.#endpoints.length / 2) + 2))
  }

  /** @param {string} method @param {string} path @param {Request} request */
  #message(method, path, { query, params, headers, matches, signals = [], background }) {
    const fields = query ? String(new URLSearchParams(query())) : ''
    const search = fields && this.#namespace
      ? `${this.#namespace}&${fields}`
      : fields || this.#namespace
    return {
      method,
      path: `/api/v1${path}${search && '?'}${search}`,
      headers: this.#headers + headerLines(headers),
      body: params && JSON.stringify(params),
      matches,
      signals,
      background,
    }
  }

  close() {
    for (const endpoint of this.#endpoints) endpoint.close()
  }
}

module.exports = { Transport, idempotencyKey, maxTimeout, waitOverdue }
