// The attempts of one request: their time limits, their nodes, and the pauses between them.

'use strict'

const { waitAtMost } = require('./abort.cjs')
const { Attempt } = require('./attempt.cjs')
const { monotonic, now } = require('./clock.cjs')
const { OtherCluster, Survey } = require('./cluster.cjs')
const { attemptTimedOut, wrongService } = require('./endpoint.cjs')
const { CoorddError, classify, hasCode, isTemporary } = require('./errors.cjs')
const { Failures } = require('./failures.cjs')
const { CallPolicy } = require('./policy.cjs')

/** @typedef {import('./cluster.cjs').Cluster} Cluster */
/** @typedef {import('./endpoint.cjs').Timeouts} Timeouts */
/** @typedef {import('./transport.cjs').Request} Request */
/** @typedef {import('./transport.cjs').Response} Response */

const waitGrace = 1000 // how late the response to a wait may arrive
const queuedAfter = 1000 // a node that has not rejected a wait by then has probably queued it
const longestLogin = 10_000 // a busy node can need seconds to reject a password
const healthyResponse = 500 // a healthy node needs less time for a request that does not wait
const recheckInterval = 60_000
const minBackoff = 20
const maxBackoff = 500

class Delivery {
  #transport
  #method
  #path
  #request
  #policy
  #attempts
  #onlyIn
  #wait
  #waitEnd
  #earliestEnd
  #attemptTimeout
  #maxAttemptTimeout
  #connectTimeout
  #minConnectTimeout
  #backoff = minBackoff
  #index = 0 // of the endpoint of the latest attempt
  #retried = false
  #recheckAt = 0
  #interruptions = 0
  #silence = 0 // how long the latest consecutive attempts have had no response
  #reachedAt // when a node last rejected the request, or kept it waiting
  #unservedSince = Infinity // the start of consecutive rejections, or of a frozen node's silence
  /** @type {Failures | undefined} */
  #failures
  /** @type {Survey | undefined} */
  #survey

  /**
   * @param {import('./transport.cjs').Transport} transport
   * @param {string} method @param {string} path @param {Request} request
   */
  constructor(transport, method, path, request) {
    const { timeout = transport.timeout, attemptTimeout = transport.timeout / 3 } = request
    const began = monotonic()
    this.#transport = transport
    this.#method = method
    this.#path = path
    this.#request = request
    this.#policy = request.policy ?? new CallPolicy(began + timeout)
    this.#attempts = request.attempts ?? {}
    this.#onlyIn = request.onlyIn
    this.#wait = request.wait ?? 0
    this.#waitEnd = this.#wait ? began + this.#wait : Infinity
    // A blocked event loop or a long local queue may have used up the time of a healthy call.
    this.#earliestEnd = began + Math.min(healthyResponse, timeout)
    this.#attemptTimeout = attemptTimeout
    this.#maxAttemptTimeout = 4 * attemptTimeout
    // An unreachable node must not use up a wait's timeout, or its place in the queue.
    this.#minConnectTimeout = Math.min(transport.timeout / 3, attemptTimeout)
    this.#connectTimeout = this.#minConnectTimeout
    this.#reachedAt = began
  }

  /** @returns {Promise<Response>} */
  async run() {
    const transport = this.#transport
    const request = this.#request
    for (;;) {
      const cluster = transport.binding.current
      const { responses } = cluster
      const attempt = this.#nextAttempt(cluster)
      const timeouts = this.#timeouts(attempt.began)
      const endpoint = transport.endpoints[this.#index]
      const monitor = transport.monitors[this.#index]
      let pause
      try {
        const message = transport.message(this.#method, this.#path, request, this.#policy.throttled)
        // Only the first attempt follows a probe, because a proxy may drop every probe.
        if (!attempt.repeatable && !this.#retried) await endpoint.probe(message, timeouts, attempt)
        const sent = now()
        const value = await endpoint.send(message, timeouts, attempt)
        this.#onResponse(attempt)
        if (this.#wait) request.onQueued?.(cluster)
        transport.loginAccepted = true
        transport.onSuccess?.()
        this.#policy.onSuccess()
        return { value, sent, received: now(), retried: this.#retried, monitor, cluster }
      } catch (err) {
        // Silence alone proves nothing: it may come from a new cluster that is starting.
        if (this.#wait && (attempt.confirmed || cluster.responses > responses)) {
          this.#onlyIn = cluster
          request.onQueued?.(cluster)
        }
        pause = await this.#onFailure(err, attempt, cluster, timeouts)
      } finally {
        attempt.end()
      }
      if (!pause) continue
      const wake = monotonic() + pause
      await waitAtMost(pause, request)
      this.#extend(monotonic() - wake)
    }
  }

  /** @param {Cluster} cluster */
  #nextAttempt(cluster) {
    const { current, endpoints, monitors } = this.#transport
    if (this.#onlyIn && this.#onlyIn !== cluster) throw this.#onlyIn.leftError()
    if (this.#survey?.cluster !== cluster) this.#survey = undefined
    this.#index = this.#survey ? (this.#index + 1) % endpoints.length : current
    const attempt = new Attempt(monitors[this.#index].watch)
    attempt.cluster = cluster
    attempt.interruptions = this.#interruptions
    attempt.repeatable = this.#request.repeatable ?? true
    attempt.idle = this.#wait > 0 && this.#retried
    // A retry of a short wait could arrive after its end, and begin another wait.
    attempt.queued = attempt.idle || this.#wait > 0 && this.#wait <= waitGrace
    return attempt
  }

  /** @param {number} began @returns {Timeouts} */
  #timeouts(began) {
    const waitLeft = Math.max(0, this.#waitEnd - began)
    const response = Math.min(
      this.#attemptTimeout + (this.#wait ? this.#connectTimeout : 0),
      Math.max(this.#reachedAt + this.#policy.patience - began, minBackoff),
      waitLeft + waitGrace,
      this.#end - began,
      this.#leaseShare())
    if (!this.#wait) return { connect: response, response }
    const connect = Math.min(this.#connectTimeout, response)
    // A retry may have begun a new wait, whose withdrawal needs the rest of the time.
    const grace = this.#retried ? this.#transport.latency.limit(healthyResponse) : waitGrace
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

  get #end() { return Math.max(this.#policy.deadline, this.#earliestEnd) }

  get #frozen() { return this.#transport.monitors[this.#index].frozen }

  /** @param {number} ms that were no outage, such as a pause of this process */
  #extend(ms) {
    if (ms <= 0) return
    this.#reachedAt += ms
    this.#earliestEnd += ms
    this.#policy.extend(ms)
  }

  /** @param {Attempt} attempt whose response ends the request */
  #onResponse(attempt) {
    if (!this.#wait) this.#transport.latency.record(monotonic() - attempt.began)
    this.#survey?.abandon()
  }

  /**
   * Returns the pause before the next attempt, or throws the error of the request.
   * @param {unknown} err @param {Attempt} attempt @param {Cluster} cluster
   * @param {Timeouts} timeouts
   */
  async #onFailure(err, attempt, cluster, timeouts) {
    const transport = this.#transport
    const errorClass = classify(err)
    const failed = monotonic()
    const took = failed - attempt.began
    this.#attempts.sent ||= attempt.sent && errorClass !== 'throttled'
    const aborted = this.#request.signals?.some(signal => signal.aborted && signal.reason === err)
    if (aborted || !(err instanceof CoorddError)) throw err
    if (!isTemporary(err) && errorClass !== 'login') {
      transport.loginAccepted = true
      // When a login is revoked, a node ends its waits as if a permission were missing.
      if (this.#wait && hasCode(err, 'DENIED') && failed >= this.#recheckAt) {
        this.#recheckAt = failed + recheckInterval
        this.#retried = true
        return 0
      }
      this.#onResponse(attempt)
      throw err
    }
    const timedOut = err.cause === attemptTimedOut
    this.#retried = true
    this.#interruptions = attempt.interrupted ? this.#interruptions + 1 : 0
    if (this.#wait) this.#noteQueued(err, attempt, took)
    if (errorClass === 'throttled') transport.loginAccepted = true // the leader has seen the call
    const silent = this.#wait > 0 && attempt.sent && timedOut
    const mayStay = silent && failed < this.#waitEnd && !attempt.interrupted
    const stays = errorClass === 'throttled' ||
      mayStay && await transport.serves(this.#index, this.#path, this.#request, timeouts.response)
    if (!stays) transport.leave(this.#index)
    const failures = this.#record(err, attempt, timeouts)
    if (this.#surveys(err, cluster)) {
      this.#extend(took) // a survey must be able to finish
      return 0
    }
    this.#checkAddresses(err, failures)
    // An attempt overruns its timeout only if this process was paused.
    const paused = Math.max(0, took - (attempt.sent ? timeouts.response : timeouts.connect))
    this.#extend(paused)
    // A retry may have begun a new wait, and a long wait needs more than one request.
    if (failed >= this.#waitEnd && (silent || failed < this.#policy.limit)) {
      this.#attempts.overdue = true
      throw failures.error(err, attempt.repeatable)
    }
    this.#adaptTimeouts(attempt, timedOut)
    const pause = this.#policy.pauseAfter(err, this.#nextBackoff())
    if (errorClass === 'login') {
      this.#reachedAt = failed
      if (failed + pause >= this.#end) throw err
    } else if (failed + pause >= this.#end || !this.#outlasts(err, attempt, took - paused, pause)) {
      throw failures.error(err, attempt.repeatable)
    }
    return pause
  }

  /**
   * Infers that a wait has been in the queue, because a node sends no confirmation.
   * @param {CoorddError} err @param {Attempt} attempt @param {number} took
   */
  #noteQueued(err, attempt, took) {
    const timedOut = err.cause === attemptTimedOut
    const silence = this.#silence + took
    this.#silence = attempt.sent && timedOut ? silence : 0
    if (!attempt.sent || wrongService(err) || hasCode(err, 'NOT_COORDD')) return
    const rejectedAtOnce = hasCode(err, 'NOT_LEADER') && !attempt.slow
    const dropped = classify(err) === 'outage' && !timedOut && !rejectedAtOnce
    if (!dropped && silence < queuedAfter) return
    if (dropped || silence >= longestLogin) this.#transport.loginAccepted = true
    if (timedOut && !this.#frozen) this.#policy.onSuccess()
    else this.#policy.onQueued()
  }

  /** @param {CoorddError} err @param {Attempt} attempt @param {Timeouts} timeouts */
  #record(err, attempt, timeouts) {
    const { endpoints } = this.#transport
    const failures = this.#failures ??= new Failures(endpoints)
    const uncertain = attempt.sent && hasCode(err, 'TIMEOUT', 'OUTCOME_UNKNOWN', 'NOT_COORDD')
    this.#attempts.uncertain ||= uncertain
    // The end of the call can leave its last attempt no time for another BUSY.
    const cutShort = err.cause === attemptTimedOut && timeouts.response < healthyResponse
    if (cutShort && failures.busy && attempt.repeatable) return failures
    failures.add(endpoints[this.#index], attempt.connection?.address ?? '', err, uncertain)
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
    const policy = this.#policy
    const failed = monotonic()
    const rejected = !err.cause && !hasCode(err, 'NOT_COORDD')
    // The time of such an attempt does not count, because the request may have been queued.
    const waited = this.#wait > 0 && attempt.sent
    const excused = waited ? took : 0
    const silent = waited && err.cause === attemptTimedOut
    if (rejected) this.#unservedSince = Math.min(this.#unservedSince + excused, failed)
    else if (silent && this.#frozen) this.#unservedSince = Math.min(this.#unservedSince, failed)
    else if (attempt.sent) this.#unservedSince = Infinity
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

module.exports = { Delivery }
