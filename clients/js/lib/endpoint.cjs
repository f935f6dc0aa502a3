// One HTTP exchange with one node.

'use strict'

const { clearTimeout, monotonic, setTimeout } = require('./clock.cjs')
const { Pool } = require('./connection.cjs')
const { CoorddError, NoLeader, responseError } = require('./errors.cjs')
const { util: { inspect } } = require('./loader.cjs').builtins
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
/** @typedef {import('./connection.cjs').Connection} Connection */

/** The cause of the error of an attempt that timed out. */
const attemptTimedOut = new Error('request timed out')

/** Statuses of a proxy that has no healthy node, or no capacity, at the moment. */
const transientStatuses = [408, 429, 500, 502, 503, 504]

/** @param {AbortSignal[]} signals */
function throwIfAborted(signals) {
  for (const signal of signals) if (signal.aborted) throw signal.reason
}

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
  #pool
  /** Of probes. */
  latency = new Latency()

  /**
   * @param {URL} url @param {string | Buffer | undefined} ca
   * @param {import('./certificate.cjs').ClientCertificate} [certificate]
   */
  constructor(url, ca, certificate) {
    this.origin = url.origin
    if (ca && url.protocol !== 'https:') {
      throw new TypeError(`an authority is for addresses with https://, not for ${url.origin}`)
    }
    if (certificate && url.protocol !== 'https:') {
      throw new TypeError(`invalid address ${url.origin}: must begin with https:// if cert is set`)
    }
    this.#host = url.host
    this.#pool = new Pool(url, ca, certificate)
  }

  /**
   * Sends a request without an effect. Every release serves its path without a login, and without
   * its disk or its peers.
   * @param {Pick<Message, 'signals' | 'background'>} options
   * @param {Timeouts} timeouts @param {Attempt} attempt
   * @returns {Promise<number>} the status of the response
   */
  probe({ signals, background }, timeouts, attempt) {
    const message = { method: 'HEAD', path: '/livez', headers: '', signals, background }
    return this.send(message, timeouts, attempt)
  }

  /**
   * @param {Message} message @param {Timeouts} timeouts @param {Attempt} attempt
   * @returns {Promise<any>}
   */
  async send(message, timeouts, attempt) {
    const { method, matches, signals } = message
    throwIfAborted(signals)
    const connection = this.#pool.acquire()
    await this.#exchange(connection, message, timeouts, attempt)
    if (isStream(message, connection)) return connection
    const { error, certificateProblem, response: { status, body, done, reusable } } = connection
    this.#pool.release(connection)
    if (error && !done) {
      throwIfAborted(signals)
      // After a suspend or a failover, the other idle connections are probably dead too.
      this.closeIdleConnections()
      const reason = error.message || Reflect.get(error, 'code')
      throw new NoLeader(`no response from ${this.origin}: ${reason}`,
        { code: 'TIMEOUT', retryable: true, cause: error })
    }
    if (method === 'HEAD') return status
    const text = decodeUTF8(body)
    const document = parseJSON(text)
    if (status === 200 && document && matches?.(document)) return document
    // The idle connections may have the same expired certificate.
    if ((status === 401 || status === 503) && !reusable) this.closeIdleConnections()
    throwIfAborted(signals)
    if (status === 401 && certificateProblem) { // a retry may find the rotation complete
      throw new NoLeader(
        `${this.origin} rejected the previous client certificate: ${certificateProblem}`,
        { code: 'TIMEOUT', retryable: true })
    }
    throw responseError(document?.error) ?? this.#unexpected(status, text)
  }

  /**
   * Resolves when the response is complete, a stream has begun, or the connection has failed.
   * @param {Connection} connection
   * @param {Message} message @param {Timeouts} timeouts @param {Attempt} attempt
   * @returns {Promise<void>}
   */
  #exchange(connection, message, timeouts, attempt) {
    const { method, path, headers, body = '', signals, background } = message
    const length = body && `Content-Length: ${Buffer.byteLength(body)}\r\n`
    const head = `${method} ${path} HTTP/1.1\r\nHost: ${this.#host}\r\n${headers}${length}\r\n`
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
        attempt.sent ||= method !== 'HEAD'
        connection.write(head + body)
        allow(timeouts.silence ?? Infinity)
      }
      if (connection.ready) return onReady()
      connection.onChange = onReady
      allow(timeouts.connect)
    })
  }

  /** @param {number} status @param {string} text */
  #unexpected(status, text) {
    const excerpt = text.replace(/("(?:token|secret)"\s*:\s*")[^"]*/g, '$1***').slice(0, 100)
    const problem = status === 200 ? 'does not match the request' : 'is not from coordd'
    return new CoorddError(
      `the response of ${this.origin} ${problem}: status ${status}, ${inspect(excerpt)}`,
      { code: 'NOT_COORDD', retryable: transientStatuses.includes(status) })
  }

  closeIdleConnections() { this.#pool.closeIdle() }

  close() { this.#pool.close() }
}

module.exports = { Endpoint, Latency, attemptTimedOut, parseJSON, throwIfAborted }
