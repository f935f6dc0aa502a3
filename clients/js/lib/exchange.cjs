// One HTTP request to one node: its connection, the time limits of its attempts, and the check of
// the node's cluster. A PlainExchange carries one attempt, and a SharedExchange many.

'use strict'

const { Alarm } = require('./alarm.cjs')
const { attemptTimedOut, displaced, stillQueued } = require('./attempt.cjs')
const { monotonic, pendingIO } = require('./clock.cjs')
const { OtherCluster, clusterInBody } = require('./cluster.cjs')
const { probeMessage } = require('./endpoint.cjs')
const { NoLeader, hasClass, responseError } = require('./errors.cjs')
const { decodeUTF8, parseJSON } = require('./response.cjs')

/** @typedef {import('./attempt.cjs').Attempt} Attempt */
/** @typedef {import('./attempt.cjs').Message} Message */
/** @typedef {import('./connection.cjs').Connection} Connection */

const slowAfter = 200
const minStall = 100
const maxStallGrace = 250
const timeoutStep = 10 // limits the scans of a request whose attempts expire one after another

class Exchange {
  #alarm = new Alarm(() => this.#onAlarm())
  #start = 0 // of the current step
  #lookingUp = false
  #avoided = false
  #stalled = false

  began = monotonic()
  /** When the request was written to its connection; Infinity until then. */
  sentAt = Infinity
  /** When the node last sent a result. */
  heardAt = 0
  /** The request ends at this time, whatever its attempts allow. */
  limit = Infinity
  /** Of the operations, in bytes. */
  meanSize = 0
  slowAfter = slowAfter
  slow = false
  interrupted = false
  ended = false
  /** @type {Connection | undefined} */
  connection
  /** @type {((exchange: Exchange) => void) | undefined} */
  onSlow
  /** @type {((exchange: Exchange) => void) | undefined} called when the connection is free */
  onEnd

  /**
   * @param {import('./endpoint.cjs').Endpoint} endpoint
   * @param {import('./cluster.cjs').Cluster} cluster @param {Attempt[]} attempts
   */
  constructor(endpoint, cluster, attempts) {
    this.endpoint = endpoint
    this.cluster = cluster
    this.attempts = attempts
    /** The number of attempts that have not ended. */
    this.wanted = attempts.length
    for (const attempt of attempts) attempt.exchange = this
  }

  /** Never rejects. */
  async run() {
    const { endpoint, cluster } = this
    const [{ message, followsProbe }] = this.attempts
    try {
      // A request on a closed connection would seem to have reached the node.
      if (endpoint.pool.mayBeStale) await pendingIO()
      if (!this.wanted) return
      let connection = this.#connect()
      if (followsProbe) {
        await this.roundTrip(connection, probeMessage, cluster.id)
        connection = this.#reuse(connection)
      }
      const unchecked = endpoint.needsLookup ?? Boolean(cluster.id)
      if (unchecked && connection.lookedUp !== cluster && message !== probeMessage) {
        await this.lookUp(connection)
        connection = this.#reuse(connection)
      }
      if (!connection.ready) await this.#ready(connection)
      if (!connection.error) await this.perform(connection)
      if (this.wanted) this.#onBroken(connection)
    } catch (err) {
      this.failAll(err)
    } finally {
      this.end()
      // An ended exchange can survive until a full garbage collection, but its operations must not.
      this.attempts = []
    }
  }

  /**
   * Sends the request, and ends the attempts that get a response.
   * @abstract @param {Connection} _connection @returns {Promise<void>}
   */
  async perform(_connection) {}

  #connect() {
    this.connection = this.endpoint.pool.acquire()
    this.#start = monotonic()
    return this.connection
  }

  /** @param {Connection} connection that has carried a preliminary request */
  #reuse(connection) {
    this.#start = monotonic()
    if (!this.wanted || !connection.response.done || connection.reusable) return connection
    connection.close()
    return this.#connect()
  }

  /** @param {Connection} connection @returns {Promise<void>} */
  #ready(connection) {
    this.setAlarm()
    return new Promise(resolve => {
      connection.onChange = resolve
      if (connection.error) resolve()
    })
  }

  /**
   * Sends a request that precedes or follows the attempts' own request.
   * @protected @param {Connection} connection @param {Message} message @param {string} clusterID
   */
  async roundTrip(connection, message, clusterID) {
    this.#lookingUp = true
    this.#start = monotonic()
    if (!connection.ready) await this.#ready(connection)
    if (!connection.error) await this.#write(connection, message, clusterID, () => {})
    this.#lookingUp = false
  }

  /**
   * Sends the attempts' own request.
   * @protected @param {Connection} connection @param {Message} message
   * @param {() => void} onData called after each part of the response
   */
  send(connection, message, onData) {
    this.sentAt = monotonic()
    for (const attempt of this.attempts) attempt.sent = message.method !== 'HEAD'
    return this.#write(connection, message, this.cluster.id, onData)
  }

  /**
   * @param {Connection} connection @param {Message} message @param {string} clusterID
   * @param {() => void} onData
   * @returns {Promise<void>} resolves when the response is complete, or the connection has failed
   */
  #write(connection, message, clusterID, onData) {
    this.setAlarm()
    /** @type {Promise<void>} whose callbacks do not keep the message in memory */
    const done = new Promise(resolve => {
      connection.onChange = () => {
        if (!connection.error) onData()
        if (connection.error || connection.response.done) resolve()
      }
    })
    connection.write(this.endpoint.encode(message, clusterID))
    return done
  }

  /** @param {Connection} connection */
  #onBroken(connection) {
    const served = connection.servedBy === this.cluster
    for (const attempt of this.attempts) attempt.confirmed ||= attempt.sent && served
    this.failAll(this.endpoint.noResponse(connection.error ?? new Error('a result is missing')))
  }

  /**
   * Checks the cluster of a node that may execute a request for any cluster.
   * @protected @param {Connection} connection
   */
  async lookUp(connection) {
    const { endpoint, cluster } = this
    if (connection.error) return
    const expected = cluster.id
    await this.roundTrip(connection, endpoint.sender.lookup(cluster), '')
    const { done, status, body, clusterID, fromNode } = connection.response
    if (!done) return
    let reported = clusterID
    if (fromNode && !reported) {
      reported = status === 200 ? expected : clusterInBody(parseJSON(body))
      if (status === 409 && expected && !reported) {
        throw new NoLeader(`${endpoint.origin} has not joined a cluster yet`,
          { code: 'NOT_LEADER', retryable: true })
      }
    }
    if (status < 500) { // after a denial, only the responses can reveal the cluster
      connection.lookedUp = cluster
      endpoint.needsLookup = fromNode && !clusterID
    }
    if (!reported) return
    if (!cluster.confirm(reported)) throw this.otherCluster(reported)
    connection.servedBy = cluster
  }

  /**
   * Records which cluster has sent the connection's response.
   * @protected @param {Connection} connection @param {any} document
   * @returns {string} the ID of another cluster, or empty
   */
  identify(connection, document) {
    const { cluster } = this
    const { clusterID, fromNode } = connection.response
    if (!fromNode || connection.lookedUp !== cluster) connection.servedBy = undefined
    if (!fromNode && !clusterID) return ''
    this.endpoint.needsLookup = !clusterID
    const reported = clusterID || clusterInBody(document)
    if (!reported) return ''
    if (!cluster.confirm(reported)) return reported
    connection.servedBy = cluster
    return ''
  }

  /**
   * Returns the error of the attempts at a node of another cluster.
   * @protected @param {string} reported
   */
  otherCluster(reported) {
    for (const attempt of this.attempts) attempt.sent = false
    const cause = new OtherCluster(this.endpoint.origin, reported, this.cluster.id)
    return new NoLeader(cause.message, { code: 'TIMEOUT', retryable: true, cause })
  }

  /**
   * Returns the error of a response that is not a result.
   * @protected @param {number} status @param {any} document
   * @returns {Error | undefined} undefined if the response is not an error of coordd
   */
  rejection(status, document) {
    const problem = this.connection?.certificateProblem
    if (status !== 401 || !problem) return responseError(document?.error, status)
    return new NoLeader( // a retry may find the rotation complete
      `${this.endpoint.origin} rejected the previous client certificate: ${problem}`,
      { code: 'TIMEOUT', retryable: true })
  }

  /**
   * Ends an attempt with its response.
   * @protected @param {Attempt} attempt @param {number} status @param {any} document
   * @param {string} [text] of the document
   */
  deliver(attempt, status, document, text) {
    const { method, matches, poll } = attempt.message
    attempt.confirmed = this.connection?.servedBy === this.cluster
    const waits = poll !== undefined
    let value
    if (method === 'HEAD') value = status
    else if (status === 200 && document && matches?.(document)) value = document
    else if (status === 202 && waits && document?.state === 'QUEUED') value = stillQueued
    if (value) {
      if (this.#finish(attempt)) attempt.listener.onResponse(value)
      return
    }
    this.fail(attempt, this.rejection(status, document) ??
      this.endpoint.unexpected(status, text ?? JSON.stringify(document ?? null), document))
  }

  /** @param {Attempt} attempt @returns {boolean} false if the attempt had already ended */
  #finish(attempt) {
    if (attempt.ended) return false
    attempt.ended = true
    this.wanted--
    return true
  }

  /** @protected @param {Attempt} attempt @param {unknown} err */
  fail(attempt, err) {
    if (!this.#finish(attempt)) return
    if (attempt.streaming) {
      attempt.message.stream?.onEnd(err === displaced)
      return
    }
    if (hasClass(err, 'outage', 'login')) this.avoid()
    attempt.listener.onFailure(err)
  }

  /** @protected @param {unknown} err */
  failAll(err) {
    for (const attempt of this.attempts) this.fail(attempt, err)
  }

  /**
   * Makes later requests use a new connection. The idle connections may lead to the same node, or
   * have the same expired certificate.
   */
  avoid() {
    if (this.#avoided || !this.connection) return
    this.#avoided = true
    this.endpoint.pool.avoid(this.connection)
  }

  /** @param {Attempt} attempt whose result is no longer needed */
  abandon(attempt) {
    if (this.#finish(attempt) && !this.wanted) this.close()
  }

  /** Frees the connection. The operations are sent again. */
  displace() {
    this.failAll(displaced)
    this.close()
  }

  /** Ends the attempts as their timeouts would. */
  interrupt() {
    if (this.ended || !this.connection) return
    this.interrupted = true
    this.connection.close(attemptTimedOut)
  }

  /** @protected */
  close() {
    if (this.ended) return
    this.connection?.close()
    this.end()
  }

  /** @protected */
  end() {
    if (this.ended) return
    this.ended = true
    this.#alarm.clear()
    if (this.#avoided) this.connection?.close()
    if (this.connection) this.endpoint.pool.release(this.connection)
    this.onEnd?.(this)
  }

  /** @param {Attempt} attempt */
  #deadline({ timeouts: { connect, response, silence = Infinity }, ended, streaming }) {
    if (ended || streaming) return Infinity
    if (this.#lookingUp || this.sentAt === Infinity) return this.#start + connect
    if (silence < Infinity) return Math.min(this.#start + response, this.sentAt + silence)
    // While the node sends other results, the operation waits for the client's own backlog.
    return Math.max(this.#start, this.heardAt) + response
  }

  /** @protected @param {number} [earliest] */
  setAlarm(earliest = 0) {
    if (this.ended) return
    let next = this.slow || !this.onSlow ? Infinity : this.began + this.slowAfter
    for (const attempt of this.attempts) next = Math.min(next, this.#deadline(attempt))
    this.#alarm.set(Math.max(Math.min(next, this.limit), earliest))
  }

  #onAlarm() {
    const time = monotonic()
    if (!this.slow && time >= this.began + this.slowAfter) {
      this.slow = true
      this.onSlow?.(this)
    }
    const expired = this.attempts.filter(attempt => this.#deadline(attempt) <= time)
    const stall = time - this.#alarm.rank
    if (expired.length && stall > minStall && !this.#stalled) {
      this.#stalled = true // the stall may have delayed a handshake, or the rest of the request
      this.setAlarm(time + Math.min(stall, maxStallGrace))
      return
    }
    if (time >= this.limit || expired.length && expired.length === this.wanted) {
      this.connection?.close(attemptTimedOut)
      return
    }
    if (expired.length) {
      const err = this.endpoint.noResponse(attemptTimedOut)
      for (const attempt of expired) this.fail(attempt, err)
    }
    this.setAlarm(time + timeoutStep)
  }
}

class PlainExchange extends Exchange {
  /** @param {Connection} connection */
  async perform(connection) {
    const { endpoint: { pool }, cluster, attempts: [attempt] } = this
    const { message } = attempt
    const { failures } = pool
    await this.send(connection, message, () => {
      if (message.stream) this.#readEvents(connection, attempt)
    })
    const { status, body, done, fromNode } = connection.response
    if (!done || attempt.streaming || attempt.ended) return
    const text = decodeUTF8(body)
    const document = body ? parseJSON(text) : undefined
    const other = this.identify(connection, document)
    if (other) {
      await this.#undo(connection, message, document?.token)
      throw this.otherCluster(other)
    }
    const unidentified = fromNode && !cluster.id && connection.lookedUp !== cluster
    if (unidentified && status < 500 && status !== 401 && connection.reusable) {
      await this.lookUp(connection)
    }
    // A node that has just failed another request still responds to a probe.
    if (message.method === 'HEAD' && failures !== pool.failures) connection.close()
    this.deliver(attempt, status, document, text)
    this.end() // before the caller continues, so that its next request finds the connection
  }

  /** @param {Connection} connection @param {Attempt} attempt */
  #readEvents({ response }, attempt) {
    const isStream = response.status === 200 && /\ncontent-type:.*event-stream/.test(response.head)
    if (isStream) attempt.receiveEvents(response.takeLines())
  }

  /**
   * Releases a grant of another cluster. If the release fails, the TTL frees the lock.
   * @param {Connection} connection @param {Message} acquire @param {unknown} token
   */
  async #undo(connection, acquire, token) {
    if (typeof token !== 'string' || !/^[\w-]+$/.test(token) || !connection.reusable) return
    const headers = { ...acquire.headers, 'Coordd-Token': token }
    const release = { ...acquire, method: 'DELETE', headers, body: undefined, poll: undefined }
    await this.roundTrip(connection, release, '')
  }
}

module.exports.Exchange = Exchange
module.exports.PlainExchange = PlainExchange
