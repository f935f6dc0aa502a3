// Operations that share one POST /operations, and the addresses that do not serve that route.

'use strict'

const { attemptTimedOut, routeBlocked, routeBusy } = require('./attempt.cjs')
const { monotonic } = require('./clock.cjs')
const { Exchange } = require('./exchange.cjs')
const { decodeUTF8, parseJSON } = require('./response.cjs')

/** @typedef {import('./attempt.cjs').Attempt} Attempt */
/** @typedef {import('./attempt.cjs').Message} Message */
/** @typedef {import('./connection.cjs').Connection} Connection */

const maxBytes = 250 << 10 // the shipped proxy files allow 256 KiB
const maxPath = 4096
const framingBytes = 256 // of an operation: its method, its headers and the JSON around them
const sharedPath = /^\/(?:locks|elections|jobs|ids|sequences)\b/
const loneSurrogate = /\\ud[89a-f]/ // makes a node reject the whole request

const headTimeout = 2000 // a node sends the head within 0.1 s, but a buffering proxy does not
const minSilence = 400 // an attempt with a shorter timeout proves nothing about the route
const endTimeout = 1000 // from the last result to the end of the response
const maxStrikes = 3
const blockedFor = 30_000
const maxAbandoned = 64

/**
 * Returns an upper bound of an operation's size in a shared request.
 * @param {string} path @param {string} query @param {string | undefined} body
 * @returns {number} Infinity if the operation needs its own request
 */
function sharedSize(path, query, body = '') {
  const target = path.length + query.length
  if (target > maxPath || !sharedPath.test(path) || loneSurrogate.test(body)) return Infinity
  const size = framingBytes + target + Buffer.byteLength(body)
  return size > maxBytes / 2 ? Infinity : size
}

/** @param {Message} message whose path and query are percent-encoded */
function encodeOperation({ method, path, query, headers, throttled, poll, body }) {
  let text = `{"method":"${method}","path":"${path}${query && '?'}${query}",` +
    `"headers":{"Coordd-Throttled":"${throttled}"`
  if (poll !== undefined) text += `,"Coordd-Poll":"${poll}ms"`
  for (const name in headers) text += `,"${name}":${JSON.stringify(headers[name])}`
  return body ? `${text}},"body":${body}}` : `${text}}}`
}

/** Whether one address serves shared requests. */
class Route {
  #isAlive
  #blockedUntil = 0
  /** @type {Map<object, { count: number, at: number }>} by lane */
  #strikes = new Map()

  /** @param {() => Promise<boolean>} isAlive probes the address */
  constructor(isAlive) { this.#isAlive = isAlive }

  get blocked() { return this.#blockedUntil > 0 && monotonic() < this.#blockedUntil }

  block() {
    this.#blockedUntil = monotonic() + blockedFor
    this.#strikes.clear()
  }

  /** @param {object} lane in which a node has responded to a shared request */
  onResponse(lane) { this.#strikes.delete(lane) }

  /**
   * Counts a shared request without a node's response. Concurrent requests count once, because the
   * failure of a node ends them all.
   * @param {object} lane @param {number} began
   */
  async onNoResponse(lane, began) {
    const { count, at } = this.#strikes.get(lane) ?? { count: 0, at: 0 }
    if (began < at) return
    const strikes = { count: count + 1, at: monotonic() }
    this.#strikes.set(lane, strikes)
    if (strikes.count < maxStrikes) return
    const alive = await this.#isAlive()
    if (!this.#strikes.has(lane)) return
    if (alive) this.block()
    else this.#strikes.delete(lane)
  }
}

class SharedExchange extends Exchange {
  #route
  #lane
  #accepted = false
  #abandoned = 0 // streams that the node still serves
  #pending = 0 // operations whose result the node has not sent

  /**
   * @param {import('./endpoint.cjs').Endpoint} endpoint
   * @param {import('./cluster.cjs').Cluster} cluster @param {Attempt[]} attempts
   * @param {Route} route @param {object} lane
   */
  constructor(endpoint, cluster, attempts, route, lane) {
    super(endpoint, cluster, attempts)
    this.#route = route
    this.#lane = lane
  }

  /** @param {Connection} connection */
  async perform(connection) {
    this.attempts = this.attempts.filter(attempt => !attempt.ended)
    this.#pending = this.attempts.length
    const operations = this.attempts.map(({ message }) => encodeOperation(message))
    const body = `{"operations":[${operations.join()}]}`
    const message = { method: 'POST', path: '/operations', query: '', throttled: 0, body }
    this.limit = monotonic() + headTimeout
    await this.send(connection, message, () => this.#receive(connection))
    if (this.#accepted || !this.wanted) return
    if (connection.response.done) {
      this.#onRejected(connection)
    } else if (connection.error !== attemptTimedOut || monotonic() - this.sentAt >= minSilence) {
      this.#route.onNoResponse(this.#lane, this.began)
    }
  }

  /** @param {Connection} connection */
  #receive(connection) {
    const { response } = connection
    if (!this.#accepted) {
      if (response.status !== 200 || !/\ncontent-type:.*x-ndjson/.test(response.head)) return
      this.#accepted = true
      this.limit = Infinity
      this.#route.onResponse(this.#lane)
      if (!this.#isOwnCluster(connection, undefined)) return
    }
    const text = response.takeLines()
    if (!text) return
    this.heardAt = monotonic()
    const identified = Boolean(response.clusterID) // a proxy may remove the header
    for (const line of text.split('\n')) {
      const result = line && parseJSON(line)
      const attempt = Number.isInteger(result?.index) && this.attempts[result.index]
      if (!attempt) continue
      if (!identified && !this.#isOwnCluster(connection, result.body)) return
      this.#onLine(attempt, result)
    }
    if (this.wanted) return
    if (response.done) {
      this.end()
    } else if (this.#pending > 0) {
      this.close()
    } else {
      this.limit = this.heardAt + endTimeout
      this.setAlarm()
    }
  }

  /** @param {Connection} connection @param {any} document */
  #isOwnCluster(connection, document) {
    const other = this.identify(connection, document)
    if (!other) return true
    this.failAll(this.otherCluster(other))
    this.close()
    return false
  }

  /** @param {Attempt} attempt @param {{ status?: number, body?: any, events?: string }} line */
  #onLine(attempt, { status, body, events }) {
    const { stream } = attempt.message
    if (typeof status === 'number') this.#pending--
    if (attempt.ended) return
    if (typeof status !== 'number') {
      if (stream && typeof events === 'string') attempt.receiveEvents(events)
    } else if (stream && status === 200 && body === null) {
      attempt.receiveEvents('')
      this.fail(attempt, undefined)
    } else {
      this.deliver(attempt, status, body)
    }
  }

  /**
   * Handles a response to the request itself. The node has run no operation.
   * @param {Connection} connection
   */
  #onRejected(connection) {
    const { status, body } = connection.response
    const text = decodeUTF8(body)
    const document = parseJSON(text)
    if (!this.#isOwnCluster(connection, document)) return
    const rejection = this.rejection(status, document)
    const concernsAll = status === 401 || status === 429 || status >= 500 ||
      status === 409 && rejection
    if (!concernsAll) {
      this.#route.block()
      this.failAll(routeBlocked)
      return
    }
    if (rejection) this.#route.onResponse(this.#lane)
    else if (status !== 429) this.#route.onNoResponse(this.#lane, this.began)
    const err = rejection ?? this.endpoint.unexpected(status, text, document, true)
    for (const attempt of this.attempts) {
      attempt.confirmed = connection.servedBy === this.cluster
      this.fail(attempt, status === 429 && attempt.urgent ? routeBusy : err)
    }
  }

  /** @param {Attempt} attempt */
  abandon(attempt) {
    if (attempt.streaming && !attempt.ended) this.#abandoned++
    super.abandon(attempt)
    // Only the end of the request frees the node from the abandoned streams.
    if (this.#abandoned > Math.max(maxAbandoned, 3 * this.wanted)) this.displace()
  }
}

module.exports.Route = Route
module.exports.SharedExchange = SharedExchange
module.exports.maxBytes = maxBytes
module.exports.sharedSize = sharedSize
