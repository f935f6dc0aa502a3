// One HTTP exchange with one node.

'use strict'

const { throwIfAborted } = require('./abort.cjs')
const { util: { inspect } } = require('./builtins.cjs').builtins
const { clearTimeout, monotonic, pendingIO, setTimeout } = require('./clock.cjs')
const { OtherCluster, clusterInBody } = require('./cluster.cjs')
const { Pool } = require('./connection.cjs')
const { CoorddError, NoLeader, hasClass, responseError } = require('./errors.cjs')
const { decodeUTF8 } = require('./response.cjs')

/**
 * @typedef {object} Message
 * @property {string} method
 * @property {string} path with its query
 * @property {string} headers each line ends with CRLF
 * @property {string} [body]
 * @property {(document: any) => unknown} [matches] whether a document responds to this request.
 *   Without it, the response must be an event stream, whose connection is returned.
 * @property {AbortSignal[]} signals
 * @property {boolean} [background] the request does not keep the process running
 */

/**
 * @typedef {{ connect: number, response: number, silence?: number }} Timeouts `silence` counts from
 *   the moment when the request has been sent, the others from the start of the exchange
 */
/** @typedef {import('./attempt.cjs').Attempt} Attempt */
/** @typedef {import('./cluster.cjs').Cluster} Cluster */
/** @typedef {import('./connection.cjs').Connection} Connection */

/**
 * @typedef {object} Sender what an endpoint needs to keep requests within the client's cluster
 * @property {import('./cluster.cjs').Binding} binding
 * @property {(cluster: Cluster) => Pick<Message, 'method' | 'path' | 'headers'>} lookup
 */

/** Every release serves this path without a login, and without its disk or its peers. */
const probePath = '/livez'

/** The cause of the error of an attempt that timed out. */
const attemptTimedOut = new Error('request timed out')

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

/** @param {string} text @returns {any} undefined if the text is not JSON */
function parseJSON(text) {
  try {
    return JSON.parse(text)
  } catch {
    return undefined
  }
}

/** @param {Message} message @param {Connection} connection */
const isStream = ({ method, matches }, { response: { status, head } }) =>
  !matches && method === 'GET' && status === 200 && /\ncontent-type:.*event-stream/.test(head)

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
  #pool
  #sender
  /** @type {boolean | undefined} the node ignores Coordd-Cluster; undefined until it responds */
  #needsLookup
  /** Of probes. */
  latency = new Latency()

  /**
   * @param {Sender} sender @param {URL} url @param {string | Buffer | undefined} ca
   * @param {import('./certificate.cjs').ClientCertificate} [certificate]
   */
  constructor(sender, url, ca, certificate) {
    this.#sender = sender
    this.origin = url.origin
    if (ca && url.protocol !== 'https:') {
      throw new TypeError(`an authority is for addresses with https://, not for ${url.origin}; ` +
        'set an HTTPS address or COORDD_HTTP_URL, or omit ca')
    }
    if (certificate && url.protocol !== 'https:') {
      throw new TypeError(`invalid address ${url.origin}: must begin with https:// if cert is set`)
    }
    this.#host = url.host
    this.#prefix = url.pathname.replace(/\/$/, '')
    this.#pool = new Pool(url, ca, certificate)
  }

  /**
   * Sends a request without an effect.
   * @param {Pick<Message, 'signals' | 'background'>} options
   * @param {Timeouts} timeouts @param {Attempt} attempt
   * @returns {Promise<number>} the status of the response
   */
  probe({ signals, background }, timeouts, attempt) {
    const message = { method: 'HEAD', path: probePath, headers: '', signals, background }
    return this.send(message, timeouts, attempt)
  }

  /**
   * @param {Message} message @param {Timeouts} timeouts @param {Attempt} attempt
   * @returns {Promise<any>}
   */
  send(message, timeouts, attempt) {
    return this.#send(message, timeouts, attempt).catch(err => {
      // The idle connections may lead to the same node, or have the same expired certificate.
      if (hasClass(err, 'outage', 'login')) this.avoid(attempt)
      throw err
    })
  }

  /** @param {Attempt} attempt that has failed or is late */
  avoid({ connection }) {
    if (connection) this.#pool.avoid(connection)
  }

  /** @param {Message} message @param {Timeouts} timeouts @param {Attempt} attempt */
  async #send(message, timeouts, attempt) {
    const { method, matches, signals } = message
    const cluster = attempt.cluster ??= this.#sender.binding.current
    // A request on a closed connection would seem to have reached the node.
    if (this.#pool.mayBeStale) await pendingIO()
    throwIfAborted(signals)
    const { failures } = this.#pool
    let connection = this.#pool.acquire()
    attempt.connection = connection
    const unchecked = this.#needsLookup ?? Boolean(cluster.id)
    if (unchecked && connection.lookedUp !== cluster && message.path !== probePath) {
      await this.#lookUp(connection, cluster, message, timeouts, attempt)
      if (connection.response.done && !connection.reusable) {
        connection.close()
        connection = this.#pool.acquire()
        attempt.connection = connection
      }
    }
    if (!connection.error) {
      const header = cluster.id && `Coordd-Cluster: ${cluster.id}\r\n`
      await this.#exchange(connection, message, timeouts, attempt, header, method !== 'HEAD')
    }
    if (isStream(message, connection)) return connection
    const { error, certificateProblem, response } = connection
    const { status, body, done } = response
    if (error && !done) {
      attempt.confirmed ||= attempt.sent && connection.servedBy === cluster
      throwIfAborted(signals)
      throw this.#noResponse(error)
    }
    const text = decodeUTF8(body)
    const document = body ? parseJSON(text) : undefined
    await this.#checkResponse(connection, cluster, document, message, timeouts, attempt)
    // A node that has just failed another request still responds to a probe.
    if (method === 'HEAD' && failures !== this.#pool.failures) connection.close()
    this.#pool.release(connection)
    if (method === 'HEAD') return status
    if (status === 200 && document && matches?.(document)) return document
    throwIfAborted(signals)
    if (status === 401 && certificateProblem) { // a retry may find the rotation complete
      throw new NoLeader(
        `${this.origin} rejected the previous client certificate: ${certificateProblem}`,
        { code: 'TIMEOUT', retryable: true })
    }
    throw responseError(document?.error, status) ?? this.#unexpected(status, text, document)
  }

  /**
   * Checks the cluster of a node that may execute a request for any cluster.
   * @param {Connection} connection @param {Cluster} cluster
   * @param {Message} message @param {Timeouts} timeouts @param {Attempt} attempt
   */
  async #lookUp(connection, cluster, { signals, background }, { connect }, attempt) {
    const expected = cluster.id
    const lookup = { ...this.#sender.lookup(cluster), matches: Boolean, signals, background }
    await this.#exchange(connection, lookup, { connect, response: connect }, attempt)
    const { done, status, body, clusterID, fromNode } = connection.response
    if (!done) return
    let reported = clusterID
    if (fromNode && !reported) {
      reported = status === 200 ? expected : clusterInBody(parseJSON(body))
      if (status === 409 && expected && !reported) {
        this.#pool.release(connection)
        throw new NoLeader(`${this.origin} has not joined a cluster yet`,
          { code: 'NOT_LEADER', retryable: true })
      }
    }
    if (status < 500) { // after a denial, only the responses can reveal the cluster
      connection.lookedUp = cluster
      this.#needsLookup = fromNode && !clusterID
    }
    if (!reported) return
    if (!cluster.confirm(reported)) throw this.#reject(connection, cluster, reported, attempt)
    connection.servedBy = cluster
  }

  /**
   * Rejects if the response is from another cluster.
   * @param {Connection} connection @param {Cluster} cluster @param {any} document
   * @param {Message} message @param {Timeouts} timeouts @param {Attempt} attempt
   */
  async #checkResponse(connection, cluster, document, message, timeouts, attempt) {
    const { status, clusterID, fromNode } = connection.response
    const lookedUp = connection.lookedUp === cluster
    if (!fromNode || !lookedUp) connection.servedBy = undefined
    if (!fromNode && !clusterID) return
    this.#needsLookup = !clusterID
    const reported = clusterID || clusterInBody(document)
    if (reported) {
      if (!cluster.confirm(reported)) {
        await this.#undo(connection, document?.token, message, timeouts, attempt)
        throw this.#reject(connection, cluster, reported, attempt)
      }
      connection.servedBy = cluster
    } else if (!cluster.id && !lookedUp && status < 500 && status !== 401 && connection.reusable) {
      await this.#lookUp(connection, cluster, message, timeouts, attempt)
    }
    attempt.confirmed = connection.servedBy === cluster
  }

  /**
   * Releases a grant of another cluster. If the release fails, the TTL frees the lock.
   * @param {Connection} connection @param {unknown} token
   * @param {Message} acquire @param {Timeouts} timeouts @param {Attempt} attempt
   */
  async #undo(connection, token, acquire, timeouts, attempt) {
    if (typeof token !== 'string' || !/^[\w-]+$/.test(token) || !connection.reusable) return
    const release = { ...acquire, method: 'DELETE', body: undefined }
    await this.#exchange(connection, release, timeouts, attempt, `Coordd-Token: ${token}\r\n`)
  }

  /**
   * Returns the error of an attempt at a node of another cluster.
   * @param {Connection} connection @param {Cluster} cluster @param {string} reported
   * @param {Attempt} attempt
   */
  #reject(connection, cluster, reported, attempt) {
    connection.close() // behind a load balancer, a new connection may reach another node
    attempt.sent = false
    const cause = new OtherCluster(this.origin, reported, cluster.id)
    return new NoLeader(cause.message, { code: 'TIMEOUT', retryable: true, cause })
  }

  /**
   * Resolves when the response is complete, a stream has begun, or the connection has failed.
   * @param {Connection} connection
   * @param {Message} message @param {Timeouts} timeouts @param {Attempt} attempt
   * @param {string} header an extra line @param {boolean} counts as the attempt's own request
   * @returns {Promise<void>}
   */
  #exchange(connection, message, timeouts, attempt, header = '', counts = false) {
    const { method, path, body = '', signals, background } = message
    const headers = message.headers + header
    const length = body && `Content-Length: ${Buffer.byteLength(body)}\r\n`
    const head = `${method} ${this.#prefix}${path} HTTP/1.1\r\n` +
      `Host: ${this.#host}\r\n${headers}${length}\r\n`
    const deadline = monotonic() + timeouts.response
    const expire = () => connection.close(attemptTimedOut)
    const abort = () => connection.close()
    /** @type {NodeJS.Timeout | undefined} */
    let timer
    /** @param {number} limit */
    const allow = limit => {
      clearTimeout(timer)
      timer = setTimeout(expire, Math.max(1, Math.min(limit, deadline - monotonic())))
      timer.unref() // the socket keeps the process running
    }
    if (background) connection.socket.unref()
    else connection.socket.ref()
    for (const signal of signals) signal.addEventListener('abort', abort)
    attempt.onInterrupt = expire
    return new Promise(resolve => {
      const onResponse = () => {
        if (!connection.error && !connection.response.done && !isStream(message, connection)) return
        connection.onChange = attempt.onInterrupt = () => {}
        clearTimeout(timer)
        for (const signal of signals) signal.removeEventListener('abort', abort)
        resolve()
      }
      const onReady = () => {
        connection.onChange = onResponse
        if (connection.error) return onResponse()
        attempt.sent ||= counts
        connection.write(head + body)
        allow(timeouts.silence ?? Infinity)
      }
      if (connection.ready) return onReady()
      connection.onChange = onReady
      allow(timeouts.connect)
    })
  }

  /** @param {number} status @param {string} text @param {any} document */
  #unexpected(status, text, document) {
    const mismatch = status === 200 && document !== undefined
    const excerpt = text.replace(/("(?:token|secret)"\s*:\s*")[^"]*/g, '$1***').slice(0, 100)
    const problem = mismatch ? 'does not match the request' : 'is not from coordd'
    const err = new CoorddError(
      `the response of ${this.origin} ${problem}: status ${status}, ${inspect(excerpt)}`,
      { code: 'NOT_COORDD', retryable: true })
    if (transientStatuses.includes(status)) return err
    const kind = document?.error ? 'rejection' : 'foreign'
    wrongServices.set(err, mismatch ? 'mismatch' : kind)
    return err
  }

  /** @param {Error & { code?: string, errors?: Error[] }} cause */
  #noResponse(cause) {
    // Node reports the addresses of a name in one error without a message.
    const reason = cause.errors?.map(({ message }) => message).join(', ') ?? cause.message
    const err = new NoLeader(`no response from ${this.origin}: ${reason || cause.code}`,
      { code: 'TIMEOUT', retryable: true, cause })
    if (wrongProtocol.test(cause.code ?? '')) wrongServices.set(err, 'foreign')
    return err
  }

  close() { this.#pool.close() }
}

module.exports = { Endpoint, Latency, attemptTimedOut, parseJSON, wrongService }
