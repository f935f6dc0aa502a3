// One HTTP exchange with one node.

'use strict'

const { clearTimeout, setTimeout } = require('./clock.cjs')
const { CoorddError, NoLeader, responseError } = require('./errors.cjs')
const { events, http, https, util: { inspect } } = require('./loader.cjs').builtins

/**
 * @typedef {object} Message
 * @property {string} method
 * @property {string} path with its query
 * @property {Record<string, string>} headers
 * @property {string} [body]
 * @property {(document: any) => unknown} [matches] whether a document responds to this request.
 *   Without it, the response must be an event stream, which is returned unread.
 * @property {AbortSignal[]} signals
 * @property {boolean} [background] the request does not keep the process running
 */

/**
 * @typedef {{ connect: number, response: number, silence?: number }} Timeouts `silence` counts from
 *   the moment when the request has been sent, the others from the start of the exchange
 */
/** @typedef {import('./attempt.cjs').Attempt} Attempt */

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

/** The recent peak of a response time. */
class Latency {
  #peak = 0

  /** @param {number} sample */
  record(sample) { this.#peak = Math.max(sample, 0.8 * this.#peak) }

  /** @param {number} least @returns {number} the time after which a response is late */
  limit(least) { return Math.max(least, 3 * this.#peak) }
}

class Endpoint {
  #protocol
  #target
  /** Of probes. */
  latency = new Latency()

  /** @param {URL} url @param {string | Buffer | undefined} ca */
  constructor(url, ca) {
    this.origin = url.origin
    this.#protocol = url.protocol === 'https:' ? https : http
    if (ca && this.#protocol === http) {
      throw new TypeError(`an authority is for addresses with https://, not for ${url.origin}`)
    }
    const agent = new this.#protocol.Agent(ca ? { keepAlive: true, ca } : { keepAlive: true })
    this.#target = { host: url.hostname.replace(/^\[|\]$/g, ''), port: url.port, agent }
  }

  /**
   * Sends a request without an effect. Every release serves its path without a login, and without
   * its disk or its peers.
   * @param {Pick<Message, 'signals' | 'background'>} options
   * @param {Timeouts} timeouts @param {Attempt} attempt
   * @returns {Promise<number>} the status of the response
   */
  probe({ signals, background }, timeouts, attempt) {
    const message = { method: 'HEAD', path: '/livez', headers: {}, signals, background }
    return this.send(message, timeouts, attempt)
  }

  /**
   * @param {Message} message @param {Timeouts} timeouts @param {Attempt} attempt
   * @returns {Promise<any>}
   */
  async send({ method, path, headers, body, matches, signals, background }, timeouts, attempt) {
    throwIfAborted(signals)
    const request = this.#protocol.request({ ...this.#target, method, path, headers })
    let timedOut = false
    const expire = () => {
      timedOut = true
      request.destroy(attemptTimedOut)
    }
    const onSent = () => { attempt.sent ||= method !== 'HEAD' }
    attempt.onInterrupt = expire
    const timer = setTimeout(expire, timeouts.response)
    const connectTimer = !request.reusedSocket && timeouts.connect < timeouts.response
      ? setTimeout(expire, timeouts.connect)
      : undefined
    connectTimer?.unref()
    /** @type {ReturnType<typeof setTimeout> | undefined} */
    let silenceTimer
    let ended = false
    const abort = () => {
      if (request.socket && !request.socket.connecting) onSent() // 'finish' follows the write
      request.destroy()
    }
    for (const signal of signals) signal.addEventListener('abort', abort)
    request.on('error', () => {}) // an error can also arrive after the response has begun
    request.on('finish', () => {
      clearTimeout(connectTimer)
      if (timeouts.silence && !ended) silenceTimer = setTimeout(expire, timeouts.silence)
      silenceTimer?.unref()
      onSent()
    })
    if (background) {
      timer.unref()
      request.on('socket', socket => socket.unref())
    }
    try {
      request.end(body)
      const [response] = await events.once(request, 'response')
      const { statusCode } = response.setEncoding('utf8')
      if (!matches && statusCode === 200 && /event-stream/.test(response.headers['content-type'])) {
        return response
      }
      let text = ''
      for await (const chunk of response) text += chunk
      if (method === 'HEAD') return statusCode
      const document = parseJSON(text)
      if (statusCode === 200 && document && matches?.(document)) return document
      throw responseError(document?.error) ?? this.#unexpected(statusCode, text)
    } catch (/** @type {any} */ err) {
      throwIfAborted(signals)
      if (err instanceof CoorddError) throw err
      // After a suspend or a failover, the other idle connections are probably dead too.
      this.closeIdleConnections()
      const cause = timedOut ? attemptTimedOut : err
      throw new NoLeader(`no response from ${this.origin}: ${cause.message || cause.code}`,
        { code: 'TIMEOUT', retryable: true, cause })
    } finally {
      ended = true
      clearTimeout(timer)
      clearTimeout(silenceTimer)
      clearTimeout(connectTimer)
      for (const signal of signals) signal.removeEventListener('abort', abort)
    }
  }

  /** @param {number} status @param {string} text */
  #unexpected(status, text) {
    const excerpt = text.replace(/("(?:token|secret)"\s*:\s*")[^"]*/g, '$1***').slice(0, 100)
    const problem = status === 200 ? 'does not match the request' : 'is not from coordd'
    return new CoorddError(
      `the response of ${this.origin} ${problem}: status ${status}, ${inspect(excerpt)}`,
      { code: 'NOT_COORDD', retryable: transientStatuses.includes(status) })
  }

  closeIdleConnections() {
    for (const socket of Object.values(this.#target.agent.freeSockets).flat()) socket.destroy()
  }

  close() { this.#target.agent.destroy() }
}

module.exports = { Endpoint, Latency, attemptTimedOut, parseJSON, throwIfAborted }
