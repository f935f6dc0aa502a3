// One grant of a lock, election or job: its lease, renewal and end. Callers see it as a Lock.

'use strict'

const { Cancellation, waitAtMost } = require('./abort.cjs')
const { Alarm } = require('./alarm.cjs')
const { util: { inspect } } = require('./builtins.cjs').builtins
const { monotonic, now, refProcess, unrefProcess } = require('./clock.cjs')
const { milliseconds } = require('./duration.cjs')
const { CoorddError, LockLost, hasClass, hasCode, isTemporary, warn } = require('./errors.cjs')
const { Lease, elapsed, renewAfter } = require('./lease.cjs')
const { pollingController } = require('./signal.cjs')

/** @typedef {import('./transport.cjs').Request} Request */
/** @typedef {import('./transport.cjs').Response} Response */

const cleanupWait = 1500 // for the release after a job's result has used up its timeout
const renewalRecheck = 1000

/** @param {string} name */
const releasedError = name =>
  new LockLost(`the lock ${inspect(name)} was released`, { code: 'RELEASED' })

/**
 * Every block ends with this reason, and a stack trace would cost more than the release.
 * @param {string} name
 */
function releasedReason(name) {
  const limit = Reflect.get(Error, 'stackTraceLimit')
  Reflect.set(Error, 'stackTraceLimit', 0)
  const reason = releasedError(name)
  Reflect.set(Error, 'stackTraceLimit', limit)
  return reason
}

/**
 * The request of a background renewal. V8 would see a burst of object literals survive, and then
 * allocate every later one in its old generation.
 */
class Renewal extends Cancellation {
  #lease
  background = true

  /** @param {Lease} lease @param {number} length of that lease */
  constructor(lease, length) {
    super()
    this.#lease = lease
    this.timeout = length
    this.attemptTimeout = length / 4
  }

  get signals() { return [this] }

  leaseLeft = () => this.#lease.left(now())
}

class Hold {
  #context
  #target
  #cluster
  #token
  #spentKey
  #lease = new Lease()
  #length = 0 // of the lease, according to the last response
  #renewAfter = 0
  /** @type {AbortController | undefined} created on demand: a signal is expensive */
  #controller
  /** @type {Renewal | undefined} */
  #renewal
  /** @type {((reason: LockLost) => void)[] | undefined} */
  #revocationListeners
  /** @type {unknown} */
  #renewalError
  /** @type {Error | undefined} */
  #invalidation
  #renewing = false
  #keepsProcessRunning = false
  #alarm = new Alarm(() => this.watch())
  /** @type {Promise<void> | undefined} */
  #released
  /** @type {LockLost | 'released' | undefined} */
  #ending

  /** Whether the holder has received the error that ended the hold. */
  reported = false
  /** @type {string | undefined} why the job failed, for the release to report */
  failure
  reacquiredAtExit = false
  /** @type {{ remove(): void } | undefined} in the client's list of holds */
  link

  /**
   * @param {import('./context.cjs').Context} context
   * @param {{ name: string, path: string, mode: import('../coordd.cjs').Mode, ttl: number }} target
   * @param {Response} grant
   * @param {string} [spentKey] the idempotency key of the acquire, if no duplicate can be in flight
   */
  constructor(context, target, grant, spentKey) {
    this.name = target.name
    this.mode = target.mode
    this.fence = BigInt(grant.value.fence)
    this.#context = context
    this.#target = target
    this.#cluster = grant.cluster
    this.#token = grant.value.token
    this.#spentKey = spentKey
    this.#extend(grant)
  }

  get signal() {
    if (!this.#controller) {
      this.#controller = pollingController(
        { poll: () => this.remaining(), onReason: () => { this.reported = true } })
      if (this.ended) this.#controller.abort(this.ended)
    }
    return this.#controller.signal
  }

  /** @returns {LockLost | undefined} why the hold ended */
  get ended() {
    if (this.#ending === 'released') this.#ending = releasedError(this.name)
    return this.#ending
  }

  get lost() {
    return !this.remaining() && this.#ending !== 'released' && this.#ending?.code === 'NOT_HELD'
  }

  /**
   * Starts the renewals. The lease counts from the request, so a wait has used up part of it.
   * @param {Response} grant @param {Request} request for a first renewal
   * @returns {Promise<void> | undefined} that renewal, if the hold needs one
   */
  start({ sent, received }, request) {
    if (elapsed(sent, received) < this.#length / 10) {
      this.watch()
      return undefined
    }
    this.#lease = new Lease()
    return this.renew(request).then(() => this.watch())
  }

  /** @param {Response} response */
  #extend({ value, sent, received }) {
    this.#length = milliseconds(value.expires_in)
    const offset = value.renew_offset === undefined ? NaN : milliseconds(value.renew_offset)
    this.#renewAfter = renewAfter(this.#length, offset)
    this.#lease.renew(sent, received, this.#length)
  }

  /** @param {Request} request that the caller does not use again @returns {Promise<void>} */
  renew(request) {
    request.urgent = true
    request.headers = { 'Coordd-Token': this.#token }
    request.onlyIn = this.#cluster
    request.matches = document =>
      document.fence === String(this.fence) && milliseconds(document.expires_in) >= 0
    return this.#context.transport.request('PUT', this.#target.path, request)
      .then(response => this.#extend(response), err => {
        if (!hasClass(err, 'lost', 'other_cluster')) throw err
        this.lose(err)
        throw this.ended
      })
  }

  /** Renews when due, and ends the hold with its lease. */
  watch() {
    const left = this.remaining()
    if (!left) return
    const untilRenewal = left - (this.#length - this.#renewAfter)
    if (untilRenewal <= 0 && !this.#renewing) {
      this.#renewing = true
      this.#context.renewals.add(monotonic() + left, () => this.#renewInBackground())
    }
    const delay = untilRenewal > 0 ? untilRenewal : Math.min(left, renewalRecheck)
    this.#alarm.set(monotonic() + delay + 1)
  }

  #renewInBackground() {
    if (!this.remaining()) return Promise.resolve()
    this.#renewal = new Renewal(this.#lease, this.#length)
    /** @param {unknown} err */
    const finish = err => {
      this.#renewalError = err
      this.#renewing = false
      this.#renewal = undefined
      this.remaining()
    }
    return this.renew(this.#renewal).then(finish, finish)
  }

  /** Keeps the process running until the hold ends. */
  ref() {
    if (this.#ending || this.#keepsProcessRunning) return
    this.#keepsProcessRunning = true
    refProcess()
  }

  /** Returns the rest of the lease in milliseconds, and ends a hold that is not valid. */
  remaining() {
    if (this.#invalidation && !this.#ending) this.endByClose(this.#invalidation)
    if (this.#cluster.successor && !this.#ending) {
      this.lose(this.#cluster.leftError(), this.#cluster.replacement)
    }
    if (this.#ending) return 0
    const left = this.#lease.left(now())
    if (!left) {
      const cause = this.#renewalError
      this.lose(cause, `its lease expired${cause instanceof Error ? `: ${cause.message}` : ''}`)
    }
    return left
  }

  /**
   * Makes the next check find the hold lost, but runs no callback yet.
   * @param {Error} cause
   */
  invalidate(cause) {
    if (this.#closeReleases) return
    this.#invalidation = cause
    this.#alarm.clear()
  }

  get #closeReleases() { return this.#context.compat.applies('close-release', this.#target.path) }

  /** @param {Error} cause why the client ends its holds */
  endByClose(cause) {
    const hint = this.#context.compat.hint('close-release', this.#target.path)
    // The holder sees a loss, but the hook receives the release that follows.
    const { hook } = this.#context
    if (hook && this.#lease.left(now())) hook.onEnd(this)
    if (this.#closeReleases) this.#endAsReleased()
    else this.lose(cause, cause.message + hint)
  }

  /**
   * Ends the hold for any reason other than the holder's release.
   * @param {any} cause
   * @param {string} reason
   */
  lose(cause, reason = cause.message) {
    const message = `the lock ${inspect(this.name)} is lost: ${reason}`
    this.#end(new LockLost(message, { code: 'NOT_HELD', cause }))
  }

  /** @param {LockLost | 'released'} reason */
  #end(reason) {
    if (this.#ending) return
    this.#ending = reason === 'released' && this.#controller ? releasedReason(this.name) : reason
    this.#alarm.clear()
    if (this.#keepsProcessRunning) unrefProcess()
    this.#context.remove(this)
    this.#context.hook?.onEnd(this, reason === 'released' ? undefined : reason)
    this.#renewal?.abort(this.ended)
    this.#controller?.abort(this.ended)
  }

  #endAsReleased() {
    if (this.remaining()) this.#end('released')
  }

  /** @returns {Promise<void>} never rejects */
  release() {
    this.#endAsReleased()
    this.#released ??= this.#thenReport(
      this.failure ? this.#context.track(this.#sendFailure()) : this.#sendRelease())
    return this.#released
  }

  /** @param {Promise<void>} released @returns {Promise<void>} that also waits for the event */
  #thenReport(released) {
    const { hook } = this.#context
    return hook ? this.#context.track(released.then(hook.finish.bind(hook, this))) : released
  }

  /** @param {unknown} err of a release */
  #revealsLoss(err) {
    // After the lease, the lock may have expired when the work was already complete.
    return hasClass(err, 'lost', 'other_cluster') && this.#lease.left(now()) > 0
  }

  /** @param {unknown} [err] of a release */
  #recordResult(err) { this.#context.hook?.onReleaseResult(this, err, this.#revealsLoss(err)) }

  /** @returns {Request} what identifies the hold in a request that releases it */
  get #identity() {
    /** @type {Record<string, string>} */
    const headers = this.#spentKey // the cluster need not retain the result for a retry
      ? { 'Coordd-Token': this.#token, 'Idempotency-Release': this.#spentKey }
      : { 'Coordd-Token': this.#token }
    return { headers, onlyIn: this.#cluster, urgent: true }
  }

  async #sendFailure() {
    try {
      await this.#context.transport.request('POST', `${this.#target.path}/fail`, {
        ...this.#identity,
        params: { reason: this.failure },
        hasFallback: true,
        matches: ({ name, state }) => name === this.name && state === 'RELEASED',
      })
      this.#recordResult()
    } catch (err) {
      this.#recordResult(err)
      // Nodes before 0.4.0 lack the route. A plain release also counts as a failure.
      const background = isTemporary(err) // an outage has used up the caller's timeout
      const released = this.#context.release(this.#target, { ...this.#identity, background })
      if (!background) this.#recordResult(await released)
    }
  }

  async #sendRelease() {
    const err = await this.#context.release(this.#target, this.#identity)
    this.#recordResult(err)
    if (!(err instanceof Error) || isTemporary(err) || hasCode(err, 'CLOSED') || this.lost) return
    if (!hasClass(err, 'lost', 'other_cluster')) {
      warn('COORDD_RELEASE', `cannot release the lock ${inspect(this.name)}, which expires ` +
        `within ${this.#target.ttl / 1000} s: ${err.message}`)
    } else if (this.#revealsLoss(err)) {
      const loss = new LockLost(err.message, { code: 'NOT_HELD', cause: err })
      this.#ending = loss
      this.reported = false
      this.#revocationListeners?.forEach(listener => Promise.resolve(loss).then(listener))
    }
  }

  /** @param {(reason: LockLost) => void} listener called if the release reveals a loss */
  onRevoked(listener) { (this.#revocationListeners ??= []).push(listener) }

  /**
   * Ends the hold with a request that also releases the lock. If that request fails, an ordinary
   * release follows.
   * @param {string} path @param {Request} request
   */
  releaseWith(path, request) {
    const { transport } = this.#context
    const timeout = Math.max(transport.timeout, this.remaining())
    // Deferred, so that the holder is notified first and a listener's release() finds #released.
    const response = Promise.resolve().then(() =>
      transport.request('POST', path, { ...request, ...this.#identity, timeout }))
    const released = this.#context.track(response.then(() => {}, err => {
      // Unlike a release, this request needed the lock, so an expiry is a loss too.
      this.#context.hook?.onReleaseResult(this, err, hasClass(err, 'lost', 'other_cluster'))
      const rejected = err instanceof CoorddError && !isTemporary(err) &&
        !hasClass(err, 'lost', 'other_cluster') && !hasCode(err, 'CLOSED')
      if (rejected) this.failure = `mark rejected: ${err.code}`
      const work = rejected ? this.#sendFailure() : this.#sendRelease()
      return isTemporary(err) ? waitAtMost(cleanupWait, { work }) : work
    }))
    this.#released = this.#thenReport(released)
    this.#endAsReleased()
    return response
  }
}

module.exports.Hold = Hold
