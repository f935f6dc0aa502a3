// The attempts of one operation: their time limits, their nodes, and the pauses between them.

'use strict'

const { attemptTimedOut } = require('./attempt.cjs')
const { monotonic } = require('./clock.cjs')
const { OtherCluster, Survey } = require('./cluster.cjs')
const { wrongService } = require('./endpoint.cjs')
const { CoorddError, classify, hasCode, isTemporary } = require('./errors.cjs')
const { Failures } = require('./failures.cjs')
const { CallPolicy } = require('./policy.cjs')

/** @typedef {import('./attempt.cjs').Attempt} Attempt */
/** @typedef {Attempt & { exchange: import('./exchange.cjs').Exchange }} Begun */
/** @typedef {import('./cluster.cjs').Cluster} Cluster */

const waitGrace = 1000 // how late the response to a wait may arrive
const queuedAfter = 1000 // a node that has not rejected a wait by then has probably queued it
const longestLogin = 10_000 // a busy node can need seconds to reject a password
const healthyResponse = 500 // a healthy node needs less time for a request that does not wait
const minRetry = 250 // a shorter retry would only leave the call's outcome unknown
const recheckInterval = 60_000
const minBackoff = 20
const maxBackoff = 500
const pollShare = 0.8 // of a wait's timeout; the rest is for the node's response
const pollOverrun = 200 // lets the cluster end a wait at its limit, which needs no withdrawal
const maxShortPollInterval = 1000

class Delivery {
  #transport
  #path
  #request
  #onlyIn
  #wait
  #waitEnd = Infinity // known from the first attempt
  #earliestEnd
  #attemptTimeout
  #maxAttemptTimeout
  #connectTimeout
  #minConnectTimeout
  #backoff = minBackoff
  #index = 0 // of the endpoint of the latest attempt
  #responses = 0 // of the cluster, before the latest attempt
  #placed = false // the cluster has confirmed the wait's place
  #recheckAt = 0
  #interruptions = 0
  #silence = 0 // how long the latest consecutive attempts have had no response
  #reachedAt // when a node last rejected the request, or kept it waiting
  #unservedSince = Infinity // the start of consecutive rejections, or of a frozen node's silence
  /** @type {Failures | undefined} */
  #failures
  /** @type {Survey | undefined} */
  #survey

  /** An earlier attempt may still be in flight. */
  retried = false
  /** The operation has its result, or was canceled. */
  ended = false

  /**
   * @param {import('./transport.cjs').Transport} transport
   * @param {string} path @param {import('./transport.cjs').Request} request
   * @param {number} began
   */
  constructor(transport, path, request, began) {
    const { timeout = transport.timeout, attemptTimeout = transport.timeout / 3 } = request
    this.#transport = transport
    this.#path = path
    this.#request = request
    /** Of the latest attempt. */
    this.cluster = transport.binding.current
    this.policy = request.policy ?? new CallPolicy(began + timeout)
    this.attempts = request.attempts ?? {}
    this.#onlyIn = request.onlyIn
    this.#wait = request.wait ?? 0
    // A blocked event loop may have used up the time of a healthy call.
    this.#earliestEnd = began + Math.min(healthyResponse, timeout)
    this.#attemptTimeout = attemptTimeout
    this.#maxAttemptTimeout = 4 * attemptTimeout
    // An unreachable node must not use up a wait's timeout, or its place in the queue.
    this.#minConnectTimeout = Math.min(transport.timeout / 3, attemptTimeout)
    this.#connectTimeout = this.#minConnectTimeout
    this.#reachedAt = began
  }

  /** The index of the endpoint for the next attempt. */
  get node() {
    const { binding, current, endpoints } = this.#transport
    const surveys = this.#survey?.cluster === binding.current
    return surveys ? (this.#index + 1) % endpoints.length : current
  }

  /** The time at which the caller stops waiting for a lock. A backlog does not delay it. */
  get #waitLimit() {
    return this.policy.waits && !this.#request.urgent ? this.policy.limit : Infinity
  }

  /** When an operation in a local queue needs `checkLimits`. */
  get nextLimit() {
    return Math.min(this.#end, this.#reachedAt + this.policy.patience, this.#waitLimit)
  }

  /**
   * Discounts time in a local queue.
   * @param {number} ms during which the cluster has responded @param {number} time
   */
  onBacklog(ms, time) {
    const { failure, respondedAt } = this.#transport.health
    const reachedAt = failure ? Math.max(this.#reachedAt, respondedAt) : time
    this.extend(ms)
    this.#reachedAt = reachedAt
  }

  /**
   * Applies the results of the client's other operations to one that is in a local queue.
   * @param {number} time @returns {Error | undefined} the error that ends the operation
   */
  checkLimits(time) {
    const { health, timeout } = this.#transport
    const { policy } = this
    const responds = !health.failure && time - health.respondedAt < timeout
    if (time >= this.#waitLimit && responds) return this.#timeOut()
    if (time >= this.#end) return this.#outageError()
    if (time < this.#reachedAt + policy.patience) return undefined
    const err = this.#outageError()
    this.#reachedAt = time
    return policy.outlasts(err, time - health.reachedAt < policy.patience) ? undefined : err
  }

  #outageError() {
    const { endpoints, health } = this.#transport
    const next = endpoints[this.node]
    const { endpoint, address, err } =
      health.failure ?? { endpoint: next, address: '', err: next.noResponse(attemptTimedOut) }
    const failures = this.#failures ??= new Failures(endpoints)
    failures.add(endpoint, address, err, false)
    return failures.error(err, this.#request.repeatable ?? true)
  }

  /** Returns the error of a wait that reaches its limit while the cluster responds. */
  #timeOut() {
    this.attempts.overdue = this.attempts.sent
    return this.policy.timeoutError()
  }

  /** The pause of a wait that has no long poll. */
  get shortPollInterval() {
    return Math.min(maxShortPollInterval, this.#attemptTimeout / 2, this.#waitEnd - monotonic())
  }

  /**
   * Selects the node and the cluster of an attempt.
   * @param {number} time @returns {Error | undefined} the error that ends the operation
   */
  begin(time) {
    const cluster = this.#transport.binding.current
    if (this.#onlyIn && this.#onlyIn !== cluster) return this.#onlyIn.leftError()
    this.#index = this.node
    if (this.#survey?.cluster !== cluster) this.#survey = undefined
    if (this.#wait) this.#waitEnd = Math.min(this.#waitEnd, time + this.#wait, this.policy.limit)
    this.cluster = cluster
    this.#responses = cluster.responses
    return undefined
  }

  /** @param {Attempt} attempt that begins */
  describe(attempt) {
    attempt.interruptions = this.#interruptions
    attempt.urgent = Boolean(this.#request.urgent)
    attempt.repeatable = this.#request.repeatable ?? true
    // Only the first attempt follows a probe, because a proxy may drop every probe.
    attempt.followsProbe = !attempt.repeatable && !this.retried
    attempt.idle = Boolean(attempt.message.poll) && (this.retried || this.#placed)
    // A retry of a short wait could arrive after its end, and begin another wait.
    attempt.queued = attempt.idle || this.#wait > 0 && this.#wait <= waitGrace
  }

  /**
   * Returns how long the node may keep an attempt of a wait.
   * @param {number} began @param {boolean} parked
   */
  poll(began, parked) {
    if (!parked) return 0
    const timeout = Math.min(this.#attemptTimeout, this.#patienceLeft(began))
    const waitLeft = Math.max(0, this.#waitEnd - began)
    return Math.ceil(Math.min(pollShare * timeout, waitLeft + pollOverrun))
  }

  /** @param {number} time */
  #patienceLeft(time) {
    return Math.max(this.#reachedAt + this.policy.patience - time, minBackoff)
  }

  /** @param {number} began @returns {import('./attempt.cjs').Timeouts} */
  timeouts(began) {
    const waitLeft = Math.max(0, this.#waitEnd - began)
    const response = Math.min(
      this.#attemptTimeout + (this.#wait ? this.#connectTimeout : 0),
      this.#patienceLeft(began),
      waitLeft + waitGrace,
      Math.max(this.#end - began, this.retried && !this.policy.waits ? minRetry : 0),
      this.#leaseShare())
    if (!this.#wait) return { connect: response, response, silence: Infinity }
    const connect = Math.min(this.#connectTimeout, response)
    // A retry may have begun a new wait, whose withdrawal needs the rest of the time.
    const grace = this.retried ? this.#transport.latency.limit(healthyResponse) : waitGrace
    return { connect, response, silence: Math.min(this.#attemptTimeout, waitLeft + grace) }
  }

  /**
   * Returns how much of the remaining lease one attempt may use. The rest must suffice for a
   * minority of silent nodes and then a healthy one. A single address may be a load balancer.
   */
  #leaseShare() {
    const left = this.#request.leaseLeft?.() ?? Infinity
    const parts = Math.max(3, Math.floor(this.#transport.endpoints.length / 2) + 2)
    return Math.max(healthyResponse, left / parts)
  }

  get #end() { return Math.max(this.policy.deadline, this.#earliestEnd) }

  get #frozen() { return this.#transport.monitors[this.#index].frozen }

  /** @param {number} ms that were no outage, such as a pause of this process */
  extend(ms) {
    if (ms <= 0) return
    this.#reachedAt += ms
    this.#earliestEnd += ms
    this.policy.extend(ms)
  }

  /** @param {Begun} attempt that has succeeded, or got a 202 @param {number} time */
  onResponse(attempt, time) {
    this.#onServed(attempt, time)
    if (this.#wait) this.#request.onQueued?.(this.cluster)
    this.#transport.onSuccess?.()
    this.policy.onSuccess()
  }

  /** @param {Begun} attempt @param {number} time */
  #onServed({ exchange, message }, time) {
    const transport = this.#transport
    if (!message.poll) transport.latency.record(time - exchange.began)
    transport.loginAccepted = true
    transport.health.onResponse(time)
    this.#survey?.abandon()
    this.#survey = undefined
  }

  /**
   * Records a 202, after which the earlier failures no longer count.
   * @param {number} time @returns {Error | undefined} the error that ends the operation
   */
  onPlaced(time) {
    this.attempts.sent = true
    this.#placed = true
    this.#onlyIn = this.cluster
    this.#reachedAt = time
    this.#unservedSince = Infinity
    this.#silence = 0
    this.#interruptions = 0
    this.#backoff = minBackoff
    this.#failures = undefined
    return time >= this.#waitEnd ? this.#timeOut() : undefined
  }

  /** @param {Begun} attempt that the client has ended to free its connection */
  onDisplaced({ exchange, sent }) {
    if (!sent) return
    this.attempts.sent = true
    this.attempts.uncertain = true
    this.retried = true
    this.#reachedAt += monotonic() - exchange.began
  }

  /**
   * Returns the pause before the next attempt, or throws the error of the operation.
   * @param {unknown} err @param {Begun} attempt
   */
  async onFailure(err, attempt) {
    const transport = this.#transport
    const { cluster } = this
    const { exchange, timeouts } = attempt
    const errorClass = classify(err)
    const failed = monotonic()
    const took = failed - exchange.began
    this.attempts.sent ||= attempt.sent && errorClass !== 'throttled'
    if (!(err instanceof CoorddError)) throw err
    // Silence alone proves nothing: it may come from a new cluster that is starting.
    if (this.#wait && (attempt.confirmed || cluster.responses > this.#responses)) {
      this.#onlyIn = cluster
      this.#request.onQueued?.(cluster)
    }
    if (!isTemporary(err) && errorClass !== 'login') {
      transport.loginAccepted = true
      // When a login is revoked, a node ends its waits as if a permission were missing.
      if (this.#wait && hasCode(err, 'DENIED') && failed >= this.#recheckAt) {
        this.#recheckAt = failed + recheckInterval
        this.retried = true
        return 0
      }
      this.#onServed(attempt, failed)
      throw err
    }
    const timedOut = err.cause === attemptTimedOut
    this.retried = true
    this.#interruptions = exchange.interrupted ? this.#interruptions + 1 : 0
    if (this.#wait) this.#noteQueued(err, attempt, took)
    if (errorClass === 'throttled') transport.loginAccepted = true // the leader has seen the call
    const silent = this.#wait > 0 && attempt.sent && timedOut
    const mayStay = silent && failed < this.#waitEnd && !exchange.interrupted
    const stays = errorClass === 'throttled' ||
      mayStay && await transport.serves(this.#index, this.#path, timeouts.response)
    if (this.ended) return 0
    if (!stays) transport.leave(this.#index)
    const failures = this.#record(err, attempt)
    if (this.#surveys(err, cluster)) {
      this.extend(took) // a survey must be able to finish
      return 0
    }
    this.#checkAddresses(err, failures)
    // An attempt overruns its timeout only if this process was paused.
    const paused = Math.max(0, took - (attempt.sent ? timeouts.response : timeouts.connect))
    this.extend(paused)
    // A retry may have begun a new wait, and a long wait needs more than one request.
    if (failed >= this.#waitEnd && (silent || failed < this.policy.limit)) {
      this.attempts.overdue = true
      throw failures.error(err, attempt.repeatable)
    }
    this.#adaptTimeouts(attempt, timedOut)
    const pause = this.policy.pauseAfter(err, this.#nextBackoff())
    if (errorClass === 'login') {
      this.#reachedAt = failed
      if (failed + pause >= this.#end) throw err
    } else if (failed + pause >= this.#end || !this.#outlasts(err, attempt, took - paused, pause)) {
      throw failures.error(err, attempt.repeatable)
    }
    return pause
  }

  /**
   * Infers that a wait has been in the queue, because a long poll gets no early confirmation.
   * @param {CoorddError} err @param {Attempt} attempt @param {number} took
   */
  #noteQueued(err, attempt, took) {
    const timedOut = err.cause === attemptTimedOut
    const silence = this.#silence + took
    this.#silence = attempt.sent && timedOut ? silence : 0
    if (!attempt.sent || wrongService(err) || hasCode(err, 'NOT_COORDD')) return
    const rejectedAtOnce = hasCode(err, 'NOT_LEADER') && !attempt.exchange?.slow
    const dropped = classify(err) === 'outage' && !timedOut && !rejectedAtOnce
    if (!dropped && silence < queuedAfter) return
    if (dropped || silence >= longestLogin) this.#transport.loginAccepted = true
    if (timedOut && !this.#frozen) this.policy.onSuccess()
    else this.policy.onQueued()
  }

  /** @param {CoorddError} err @param {Attempt} attempt */
  #record(err, attempt) {
    const { endpoints, health } = this.#transport
    const { exchange, message, timeouts } = attempt
    const endpoint = endpoints[this.#index]
    const address = exchange?.connection?.address ?? ''
    // A node that ignores Coordd-Poll is silent during a wait.
    const mayBeQueued = message.poll && attempt.sent && err.cause === attemptTimedOut
    if (!mayBeQueued || this.#frozen) health.failure = { endpoint, address, err }
    const failures = this.#failures ??= new Failures(endpoints)
    const uncertain = attempt.sent && hasCode(err, 'TIMEOUT', 'OUTCOME_UNKNOWN', 'NOT_COORDD')
    this.attempts.uncertain ||= uncertain
    // The end of the call can leave its last attempt no time for another BUSY.
    const cutShort = err.cause === attemptTimedOut && timeouts.response < healthyResponse
    if (cutShort && failures.busy && attempt.repeatable) return failures
    failures.add(endpoint, address, err, uncertain)
    return failures
  }

  /**
   * Reports whether the failure is part of a survey of another cluster, which needs no pause.
   * @param {CoorddError} err @param {Cluster} cluster
   */
  #surveys({ cause }, cluster) {
    const { binding, endpoints } = this.#transport
    if (cause instanceof OtherCluster) this.#survey ??= new Survey(binding, cluster, cause)
    if (this.#survey?.add(cause, endpoints.length)) return true
    this.#survey?.abandon()
    this.#survey = undefined
    return false
  }

  /**
   * Throws if the addresses are wrong. Once the client has reached coordd, a foreign response is an
   * outage: an ingress responds with 404 while no node is ready.
   * @param {CoorddError} err @param {Failures} failures
   */
  #checkAddresses(err, failures) {
    const { cause } = err
    if (failures.severalClusters) {
      throw new CoorddError(`the addresses belong to several clusters: ${failures.describe(err)}`,
        { code: 'WRONG_CLUSTER', cause })
    }
    const { binding, loginAccepted } = this.#transport
    // A proxy may hide the cluster's ID.
    const reached = binding.current.id || loginAccepted && wrongService(err) !== 'mismatch'
    // Released programs expect NOT_COORDD if another API rejects a lock without a wait.
    const rejected = this.#request.wait === 0 && wrongService(err) === 'rejection'
    if (failures.allWrong && (!reached || rejected || this.#request.hasFallback)) {
      throw new CoorddError(failures.describe(err), { code: 'NOT_COORDD', cause })
    }
  }

  /** @param {Attempt} attempt @param {boolean} timedOut */
  #adaptTimeouts({ sent }, timedOut) {
    if (this.#wait && sent) {
      this.#connectTimeout = this.#minConnectTimeout
    } else if (timedOut && this.#wait) {
      this.#connectTimeout = Math.min(2 * this.#connectTimeout, this.#transport.timeout)
    } else if (timedOut) {
      this.#attemptTimeout = Math.min(2 * this.#attemptTimeout, this.#maxAttemptTimeout)
    }
  }

  #nextBackoff() {
    const backoff = Math.min(this.#backoff, this.#leaseShare() / 5)
    this.#backoff = Math.min(2 * backoff, maxBackoff)
    return backoff
  }

  /**
   * Reports whether the request continues. The policy decides when no node has been reachable for
   * its patience, or when the reachable nodes have not served the request for that time.
   * @param {CoorddError} err @param {Attempt} attempt @param {number} took @param {number} pause
   */
  #outlasts(err, attempt, took, pause) {
    const { policy } = this
    const failed = monotonic()
    const rejected = !err.cause && !hasCode(err, 'NOT_COORDD')
    // The time of such an attempt does not count, because the request may have been queued.
    const waited = this.#wait > 0 && attempt.sent
    const excused = waited ? took : 0
    const silent = waited && err.cause === attemptTimedOut
    if (rejected) this.#unservedSince = Math.min(this.#unservedSince + excused, failed)
    else if (silent && this.#frozen) this.#unservedSince = Math.min(this.#unservedSince, failed)
    else if (attempt.sent) this.#unservedSince = Infinity
    if (rejected || silent) this.#transport.health.reachedAt = failed
    if (rejected) this.#reachedAt = failed + pause
    else if (silent) this.#reachedAt = failed
    else this.#reachedAt += excused
    const unreachable = failed + pause >= this.#reachedAt + policy.patience
    const unserved = (rejected || silent) && failed >= this.#unservedSince + policy.patience
    if (!unreachable && !unserved) return true
    if (unreachable) this.#reachedAt = failed + pause
    return policy.outlasts(this.#failures?.error(err, attempt.repeatable) ?? err, !unreachable)
  }
}

module.exports.Delivery = Delivery
