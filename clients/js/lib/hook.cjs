// Reports acquisitions, holds and jobs to the program's hook. A client without a hook creates none
// of these objects.

'use strict'

const { asyncHooks: { AsyncResource }, util: { inspect } } = require('./builtins.cjs').builtins
const { monotonic, setImmediate, wallClock } = require('./clock.cjs')
const { CoorddError, Locked, WaitTimeout, hasCode, warn } = require('./errors.cjs')

/** @typedef {import('../coordd.cjs').HookEvent} HookEvent */
/** @typedef {import('./hold.cjs').Hold} Hold */

/**
 * @typedef {object} Call what a wait shares with its hold
 * @property {string} name
 * @property {HookEvent['mode']} mode
 * @property {import('node:async_hooks').AsyncResource} scope the caller's async context
 * @property {boolean} lost
 */

const warningInterval = 60_000

/**
 * Returns the outcome of a call that did not get its lock.
 * @param {any} err @param {AbortSignal | undefined} signal @returns {HookEvent['outcome']}
 */
function outcomeOf(err, signal) {
  if (signal?.aborted && err === signal.reason) {
    return err?.name === 'TimeoutError' ? 'timeout' : 'canceled' // of AbortSignal.timeout
  }
  if (err instanceof Locked) return 'locked'
  if (err instanceof WaitTimeout) return 'timeout'
  return hasCode(err, 'CLOSED') ? 'canceled' : 'error'
}

/** A wait, a hold or a job that has begun. It becomes at most one event. */
class Step {
  #hook
  #start = wallClock()
  #began = monotonic()
  /** @type {number | undefined} */
  endedAt
  /** @type {bigint | undefined} */
  fence
  /** @type {string | undefined} */
  key
  /** @type {unknown} of a hold: its loss, or the failure of its release */
  error

  /** @param {Hook} hook @param {Call} call */
  constructor(hook, call) {
    this.#hook = hook
    this.call = call
  }

  /**
   * @param {HookEvent['kind']} kind @param {HookEvent['outcome']} outcome @param {unknown} [error]
   */
  report(kind, outcome, error) {
    const { call: { name, mode, scope }, fence, key } = this
    const start = new Date(this.#start)
    const duration = ((this.endedAt ?? monotonic()) - this.#began) / 1000
    const event = { kind, name, mode, fence, key, start, duration, outcome, error }
    scope.runInAsyncScope(() => this.#hook.deliver(event))
  }
}

class Hook {
  #fn
  #onIdle
  #nextWarning = 0
  /** @type {Map<Hold, Step>} without a final event */
  #holds = new Map()

  /**
   * @param {(event: HookEvent) => unknown} fn
   * @param {() => void} onIdle called when every hold has its final event
   */
  constructor(fn, onIdle) {
    this.#fn = fn
    this.#onIdle = onIdle
  }

  /**
   * Captures the caller's async context. Sockets and timers serve many calls, so their callbacks
   * have the context of an unrelated one.
   * @param {string} name @param {HookEvent['mode']} mode
   */
  begin(name, mode) {
    return new Step(this, { name, mode, scope: new AsyncResource('coordd'), lost: false })
  }

  /** @param {Step} wait @param {Hold} hold */
  onAcquired(wait, hold) {
    wait.endedAt = monotonic()
    wait.fence = hold.fence
    const step = new Step(this, wait.call)
    step.fence = hold.fence
    this.#holds.set(hold, step)
    wait.report('acquire', 'acquired')
  }

  /**
   * Records the end of a hold. Only the first call counts.
   * @param {Hold} hold @param {Error} [loss] undefined if a release follows
   */
  onEnd(hold, loss) {
    const step = this.#holds.get(hold)
    if (!step || step.endedAt !== undefined) return
    step.endedAt = monotonic()
    if (!loss) return
    step.call.lost = true
    step.error = loss
    setImmediate(() => this.finish(hold)) // the holders react first, also through promises
  }

  /**
   * Records the result of a request that releases a hold. A later request can still succeed.
   * @param {Hold} hold @param {unknown} error @param {boolean} lost
   */
  onReleaseResult(hold, error, lost) {
    const step = this.#holds.get(hold)
    if (!step || step.call.lost) return
    step.call.lost = lost
    step.error = error
  }

  /** @param {Hold} hold that has ended, and gets its final event unless it has one */
  finish(hold) {
    const step = this.#holds.get(hold)
    if (!step) return
    this.#holds.delete(hold)
    if (!this.#holds.size) this.#onIdle()
    if (step.call.lost) step.report('loss', 'lost', step.error)
    else step.report('release', 'released', step.error)
  }

  /** Reports the remaining holds, because the client or the process ends. */
  flush() {
    for (const [hold, step] of this.#holds) {
      step.error ??= new CoorddError(`the release of ${inspect(hold.name)} is unconfirmed`,
        { code: 'OUTCOME_UNKNOWN' })
      this.finish(hold)
    }
  }

  /** @param {HookEvent} event */
  deliver(event) {
    const fn = this.#fn // a method call would expose this object
    try {
      const result = fn(event)
      if (result) Promise.resolve(result).catch(this.#onFailure)
    } catch (err) {
      this.#onFailure(err)
    }
  }

  /** @param {unknown} err */
  #onFailure = err => {
    if (monotonic() < this.#nextWarning) return
    this.#nextWarning = monotonic() + warningInterval
    warn('COORDD_HOOK', `the hook failed (reported at most once a minute): ${describe(err)}`)
  }
}

/** @param {unknown} err whose inspection may throw */
function describe(err) {
  try {
    return inspect(err)
  } catch {
    return `an unprintable ${typeof err}`
  }
}

module.exports.Hook = Hook
module.exports.Step = Step
module.exports.outcomeOf = outcomeOf
