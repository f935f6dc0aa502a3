// The state that all parts of one client share: its holds, its pending cleanup, and its end.

'use strict'

const { Cancellation, waitAtMost } = require('./abort.cjs')
const { Alarm } = require('./alarm.cjs')
const { monotonic, now, sleep } = require('./clock.cjs')
const { Compat } = require('./compat.cjs')
const { formatDuration } = require('./duration.cjs')
const { CoorddError, isTemporary } = require('./errors.cjs')
const { Hook } = require('./hook.cjs')
const { closeOnSignals, unwatchExit, watchExit } = require('./lifecycle.cjs')
const { List } = require('./list.cjs')
const { Renewals } = require('./renewals.cjs')
const { detectSignals, tolerateUncaught } = require('./shutdown.cjs')

/** @typedef {import('./hold.cjs').Hold} Hold */
/** @typedef {import('./transport.cjs').Request} Request */

const suspendCheck = 1000
const minSuspend = 20

class Context {
  /** @type {List<Hold>} */
  #holds = new List()
  #suspendAlarm = new Alarm(() => this.#checkSuspend())
  #clockOffset = -Infinity // wall minus monotonic time, when the holds last set their alarms
  #pending = 0
  #onIdle = () => {}
  #closing = new Cancellation()
  #ownSignals = [this.#closing]
  /** @type {Promise<void> | undefined} */
  #closed
  /** @type {Promise<void> | undefined} */
  #termination
  #stopListening
  /** @type {(() => void) | undefined} */
  #stopDetecting

  /** @type {Promise<unknown> | undefined} the releases that `beforeExit` began, while in flight */
  exitReleases
  /** Whether the running code is a reaction to the losses that `beforeExit` caused. */
  notifyingExit = false
  compat = new Compat()
  renewals = new Renewals()

  /**
   * @param {import('./transport.cjs').Transport} transport
   * @param {{ owner: string, ttl: number, signals: readonly NodeJS.Signals[],
   *   hook: import('../coordd.cjs').ConnectOptions['hook'] }} settings
   */
  constructor(transport, { owner, ttl, signals, hook }) {
    this.transport = transport
    this.owner = owner
    this.ttl = ttl
    this.hook = hook && new Hook(hook, () => unwatchExit(this))
    /** @type {Record<string, any>} of an acquisition with default options */
    this.usualParams = { owner, ttl: formatDuration(ttl), keep_place: true }
    transport.binding.onMove = () => { for (const hold of this.holds) hold.remaining() }
    this.#stopListening = closeOnSignals(signals, (signal, termination) => {
      const reason = new CoorddError(`the client is closed: received ${signal}`, { code: 'CLOSED' })
      this.#termination = termination
      return this.#close(reason, termination ? 'termination' : 'signal')
    })
  }

  /**
   * @param {AbortSignal} [signal] of the caller
   * @returns {readonly import('./abort.cjs').Signal[]} that end a call
   */
  signals(signal) {
    if (!this.#closed) this.#stopDetecting ??= detectSignals()
    return signal ? [this.#closing, signal] : this.#ownSignals
  }

  /**
   * Sends a request that ends when the client is closed.
   * @param {string} method @param {string} path @param {Request} request
   */
  request(method, path, request) {
    return this.transport.request(method, path, { signals: this.signals(), ...request })
  }

  /**
   * Throws the error of a public call. While a signal is ending the process, the call stays
   * pending instead, as it would if the signal had ended the process at once.
   * @type {(err: unknown) => Promise<never>}
   */
  fail = async err => {
    await this.#termination
    throw err
  }

  /** @template T @param {Promise<T>} work that `close` waits for @returns {Promise<T>} */
  track(work) {
    this.beginWork()
    work.then(this.endWork, this.endWork)
    return work
  }

  /** Makes `close` wait until `endWork`. */
  beginWork() { this.#pending++ }

  endWork = () => {
    if (--this.#pending === 0) this.#onIdle()
  }

  /**
   * Releases a hold or cancels a wait. After the timeout, retries continue in the background.
   * @param {{ name: string, path: string, ttl: number }} target
   * @param {Request} request that identifies the hold, by token or by idempotency key
   * @returns {Promise<unknown>} the error, if any; never rejects
   */
  release({ name, path, ttl }, { params, headers, onlyIn, background }) {
    /** @param {any} document */
    const matches = document => document.name === name && document.state
    const request = { params, headers, onlyIn, background, matches, urgent: true }
    this.beginWork()
    return this.transport.request('DELETE', path, request).then(this.endWork, err => {
      if (isTemporary(err)) {
        const retry = { ...request, timeout: ttl, background: true }
        this.track(this.transport.request('DELETE', path, retry))
      }
      this.endWork()
      return err
    })
  }

  get holds() { return this.#holds.items() }

  /** @param {Hold} hold */
  add(hold) {
    if (this.#holds.empty) watchExit(this)
    hold.link = this.#holds.add(hold)
    if (!this.#suspendAlarm.pending) this.#suspendAlarm.set(monotonic() + suspendCheck)
  }

  /** The holds' alarms follow the monotonic clock, which may stop during a suspend. */
  #checkSuspend() {
    const { mono, wall } = now()
    if (!this.#holds.empty) this.#suspendAlarm.set(mono + suspendCheck)
    if (wall - mono < this.#clockOffset + minSuspend) return
    this.#clockOffset = wall - mono
    for (const hold of this.holds) hold.watch()
  }

  /** @param {Hold} hold */
  remove(hold) {
    hold.link?.remove()
    // A hook needs `onExit` until it has received the hold's event.
    if (this.#holds.empty && !this.hook) unwatchExit(this)
  }

  /**
   * Notifies all holders before the first release is sent.
   * @param {Hold[]} holds @param {Error} cause
   */
  #revoke(holds, cause) {
    for (const hold of holds) hold.endByClose(cause)
    return Promise.all(holds.map(hold => hold.release()))
  }

  /** The client stays usable: AWS Lambda, for one, emits `beforeExit` between invocations. */
  onBeforeExit() {
    // A program that reacquires each lost lock would otherwise never exit.
    const holds = this.holds.filter(hold => !hold.reacquiredAtExit)
    if (!holds.length) return
    const cause = new Error('the process has no work left (beforeExit)')
    for (const hold of holds) hold.invalidate(cause)
    // The notification has its own turn of the event loop. That separates the holders' reactions
    // from new work, which other `beforeExit` listeners start in callbacks and in microtasks.
    this.exitReleases = this.track(sleep(0).then(async () => {
      this.notifyingExit = true
      process.nextTick(() => { this.notifyingExit = false }) // runs after all microtasks
      await this.#revoke(holds, cause)
      this.exitReleases = undefined
    }))
  }

  /** No request can be sent during `exit`, so the locks expire after their TTL. */
  onExit() {
    for (const hold of this.holds) hold.lose(new Error('the process is exiting'))
    this.hook?.flush()
  }

  close() {
    return this.#close(new CoorddError('the client is closed', { code: 'CLOSED' }), 'call')
  }

  /**
   * @param {Error} reason @param {import('./shutdown.cjs').Trigger} trigger
   * @returns {Promise<void>}
   */
  #close(reason, trigger) {
    if (this.#closed) return this.#closed
    tolerateUncaught(reason, trigger)
    // Assigned first, because a holder's callback may call close again.
    this.#closed = Promise.resolve().then(() => this.#drain())
    this.#stopListening()
    this.#stopDetecting?.()
    this.#closing.abort(reason)
    this.#revoke(this.holds, reason)
    return this.#closed
  }

  /** Waits for the pending work, until the cluster has not responded for one timeout. */
  async #drain() {
    const { health, timeout } = this.transport
    const began = monotonic()
    while (this.#pending) {
      const left = Math.max(began, health.respondedAt) + timeout - monotonic()
      if (left <= 0) break
      /** @type {Promise<void>} */
      const work = new Promise(resolve => { this.#onIdle = resolve })
      await waitAtMost(left, { work })
    }
    this.transport.close()
    this.hook?.flush()
  }
}

module.exports.Context = Context
