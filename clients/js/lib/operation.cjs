// One request of a caller, from its first queue to its result. At any time, an operation waits in
// a local queue, has an attempt in flight, or pauses before a retry.

'use strict'

const { onAbort, throwIfAborted } = require('./abort.cjs')
const { Alarm } = require('./alarm.cjs')
const { Attempt, displaced, routeBlocked, routeBusy, stillQueued } = require('./attempt.cjs')
const { monotonic, now, refProcess, unrefProcess } = require('./clock.cjs')
const { Delivery } = require('./delivery.cjs')
const { NoLeader } = require('./errors.cjs')
const { sharedSize } = require('./shared.cjs')

/** @typedef {import('./delivery.cjs').Begun} Begun */
/** @typedef {import('./heap.cjs').Heap<Operation>} Queue */
/** @typedef {import('./lease.cjs').Reading} Reading */
/** @typedef {import('./transport.cjs').Response} Response */

const minPollInterval = 100
const queueRecheck = 100

/** @type {readonly never[]} */
const none = []
const ignore = () => {}

class Operation {
  #transport
  #method
  #request
  #signals
  /** @type {Delivery | undefined} */
  #startedDelivery
  /** @type {string | undefined} */
  #body
  #size = 0 // known once the operation is the first of a queue
  /** @type {unknown} why the parameters cannot be encoded */
  #invalid
  #alone = false // the next attempt needs a plain request
  /** @type {Reading | undefined} the start of the latest attempt */
  #began
  /** @type {Attempt | undefined} that is in flight */
  #attempt
  /** @type {Queue | undefined} */
  #queue
  #queuedAt = 0 // the time before this has been accounted for
  #backlogged = false // the operation has missed a dispatch
  /** @type {Alarm | undefined} ends a pause, or checks the time limits in a queue */
  #alarm
  /** @type {readonly import('./abort.cjs').Subscription[]} */
  #subscriptions = none
  #ended = false
  /** @type {(response: Response) => void} */
  #resolve = ignore
  /** @type {(err: unknown) => void} */
  #reject = ignore
  #wake = () => this.#signals.some(signal => signal.aborted) ? this.#abort() : this.#onAlarm()

  rank = 0
  position = -1
  /** The operation counts as a waiter of its name. */
  admitted = false
  /** The operation has queued locally, so many other waiters precede it in the cluster. */
  farBehind = false

  /**
   * @param {import('./transport.cjs').Transport} transport
   * @param {string} method @param {string} path @param {import('./transport.cjs').Request} request
   */
  constructor(transport, method, path, request) {
    this.#transport = transport
    this.#method = method
    this.#request = request
    this.#signals = request.signals ?? none
    this.path = path
    this.waits = Boolean(request.wait)
    this.urgent = Boolean(request.urgent)
    /** The next attempt is a long poll or a stream. */
    this.parks = Boolean(request.stream)
  }

  /** Created on demand, because a backlog of thousands determines the size of the heap. */
  get #delivery() {
    return this.#startedDelivery ??=
      new Delivery(this.#transport, this.path, this.#request, this.#queuedAt)
  }

  /** The bytes that the next attempt needs in a shared request; Infinity if it cannot share one. */
  get size() {
    this.#size ||= this.#encode()
    return this.#alone ? Infinity : this.#size
  }

  #encode() {
    const { params, repeatable = true } = this.#request
    try {
      this.#body = params && JSON.stringify(params)
    } catch (err) {
      this.#invalid = err
    }
    return repeatable ? sharedSize(this.path, this.#query(), this.#body) : Infinity
  }

  /** The monotonic time at which the lease ends that this operation renews. */
  get leaseEnd() {
    const left = this.#request.leaseLeft?.()
    return left === undefined ? undefined : monotonic() + left
  }

  /** The operation is a renewal, and half of its lease has passed. */
  get overdue() {
    const { leaseLeft, timeout = 0 } = this.#request
    return leaseLeft !== undefined && leaseLeft() < timeout / 2
  }

  get overtakes() { return this.#request.overtakes }

  /** The index of the endpoint for the next attempt. */
  get node() { return this.#delivery.node }

  /** @returns {Promise<Response>} */
  run() {
    return new Promise((resolve, reject) => {
      throwIfAborted(this.#signals)
      this.#resolve = resolve
      this.#reject = reject
      if (!this.#request.background) refProcess()
      this.#subscriptions = this.#signals.map(signal => onAbort(signal, this.#wake))
      this.#submit()
    })
  }

  #query() {
    const { query } = this.#request
    return query ? String(new URLSearchParams(query())) : ''
  }

  #submit() {
    this.#queuedAt = monotonic()
    this.#backlogged = false
    this.#transport.lanes.submit(this)
  }

  /** @param {number} pause */
  #submitAfter(pause) {
    if (this.#ended) return
    if (pause > 0) this.#setAlarm(monotonic() + pause)
    else this.#submit()
  }

  /** @param {Queue | undefined} queue undefined to leave the current one */
  enter(queue) {
    this.#queue?.delete(this)
    this.#queue = queue
    if (queue) queue.add(this)
    else this.#alarm?.clear()
  }

  /** Enforces the time limits of an operation that a dispatch has left in its queue. */
  onBacklog() {
    if (!this.#queue || this.#backlogged) return
    const time = monotonic()
    if (this.#startedDelivery) {
      this.#discountQueue(time)
      this.#scheduleCheck()
    } else {
      const { timeout } = this.#transport
      const { policy, timeout: own = timeout } = this.#request
      policy?.extend(time - this.#queuedAt)
      this.#queuedAt = time
      this.#setAlarm(Math.min(time + Math.min(timeout, own), policy?.limit ?? Infinity))
    }
    this.#backlogged = true
  }

  /**
   * Discounts the time until the first dispatch, and then until the cluster's latest response.
   * @param {number} time
   */
  #discountQueue(time) {
    const until = this.#backlogged ? this.#transport.health.respondedAt : time
    if (this.#backlogged) this.#delivery.onBacklog(until - this.#queuedAt, time)
    else this.#delivery.extend(until - this.#queuedAt)
    this.#queuedAt = Math.max(this.#queuedAt, until)
  }

  #scheduleCheck() {
    const { nextLimit } = this.#delivery
    const time = monotonic()
    this.#setAlarm(nextLimit > time ? nextLimit : time + queueRecheck)
  }

  /** @param {number} time */
  #setAlarm(time) {
    this.#alarm ??= new Alarm(this.#wake)
    this.#alarm.set(time)
  }

  #onAlarm() {
    const time = monotonic()
    const late = time - (this.#alarm?.rank ?? time)
    if (!this.#queue) {
      this.#delivery.extend(late)
      this.#submit()
      return
    }
    if (late > queueRecheck) { // the event loop was blocked
      this.#delivery.extend(late)
      this.#queuedAt += late
    }
    this.#discountQueue(time)
    const err = this.#delivery.checkLimits(time)
    if (err) this.#fail(err)
    else this.#scheduleCheck()
  }

  /** Leaves a parked lane that has no room. A wait continues with short polls. */
  overflow() {
    this.enter(undefined)
    if (this.waits) {
      this.parks = false
      this.#submitAfter(this.#delivery.shortPollInterval)
    } else {
      this.#request.stream?.onEnd(false)
      this.#succeed(undefined, now())
    }
  }

  /**
   * Begins the next attempt, because the operation has its turn. The caller has read `size`.
   * @param {Reading} time @param {boolean} parked the attempt may be a long poll
   * @returns {Attempt | undefined} undefined if the operation has ended instead
   */
  begin(time, parked) {
    const { headers, matches, stream, leaseLeft } = this.#request
    const delivery = this.#delivery
    this.enter(undefined)
    this.#discountQueue(time.mono)
    const err = leaseLeft?.() === 0
      ? new NoLeader('no renewal succeeded', { code: 'TIMEOUT', retryable: true })
      : this.#invalid ?? delivery.begin(time.mono)
    if (err) {
      this.#fail(err)
      return undefined
    }
    const message = {
      method: this.#method,
      path: this.path,
      query: this.#query(),
      headers,
      throttled: delivery.policy.throttled,
      poll: this.waits ? delivery.poll(time.mono, parked) : undefined,
      body: this.#body,
      matches,
      stream,
    }
    this.#began = time
    this.#alone = false
    this.#attempt = new Attempt(message, delivery.timeouts(time.mono), this)
    delivery.describe(this.#attempt)
    return this.#attempt
  }

  #takeAttempt() {
    const attempt = /** @type {Begun} */ (this.#attempt)
    this.#attempt = undefined
    return attempt
  }

  /** @param {any} value */
  onResponse(value) {
    const attempt = this.#takeAttempt()
    const received = now()
    this.#delivery.onResponse(attempt, received.mono)
    if (value !== stillQueued) {
      this.#succeed(value, received)
      return
    }
    const err = this.#delivery.onPlaced(received.mono)
    this.parks = true
    if (err) this.#fail(err)
    else if (this.#size === Infinity) this.overflow()
    else this.#submitAfter(this.#pauseBeforePoll(attempt, received.mono))
  }

  /**
   * Waiters that are far behind begin their long polls together, which saves merges.
   * @param {Begun} attempt that got a 202 @param {number} time
   */
  #pauseBeforePoll({ message, exchange }, time) {
    if (message.poll) return exchange.began + minPollInterval - time
    if (!this.farBehind) return 0
    const interval = this.#delivery.shortPollInterval / 2
    return interval - time % interval
  }

  /** @param {unknown} err */
  onFailure(err) {
    const attempt = this.#takeAttempt()
    if (err === displaced) {
      this.#delivery.onDisplaced(attempt)
      this.parks = true
      this.#submit()
    } else if (err === routeBlocked || err === routeBusy) {
      this.#delivery.extend(monotonic() - attempt.exchange.began)
      this.#alone = err === routeBusy
      this.#submit()
    } else {
      this.#delivery.onFailure(err, attempt)
        .then(pause => this.#submitAfter(pause), final => this.#fail(final))
    }
  }

  #abort() {
    if (this.#ended) return
    if (this.#attempt?.sent) this.#delivery.attempts.sent = true
    this.#attempt?.cancel()
    this.#fail(this.#signals.find(signal => signal.aborted)?.reason)
  }

  /** @param {any} value @param {Reading} received */
  #succeed(value, received) {
    const { retried, cluster } = this.#delivery
    this.#finish()
    this.#resolve({ value, sent: this.#began ?? received, received, retried, cluster })
  }

  /** @param {unknown} err */
  #fail(err) {
    this.#finish()
    this.#reject(err)
  }

  #finish() {
    if (this.#ended) return
    this.#ended = true
    if (this.#startedDelivery) this.#startedDelivery.ended = true
    // After a backlog, the operation is in V8's old generation, and would keep these in memory.
    this.#startedDelivery = undefined
    this.#body = undefined
    this.#transport.lanes.remove(this)
    for (const subscription of this.#subscriptions) subscription.remove()
    if (!this.#request.background) unrefProcess()
  }
}

module.exports.Operation = Operation
