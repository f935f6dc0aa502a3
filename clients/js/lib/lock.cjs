// The public view of a hold, and blocks that run under one.

'use strict'

const { onAbort } = require('./abort.cjs')
const { checkFunction } = require('./arguments.cjs')
const { util: { inspect } } = require('./builtins.cjs').builtins
const { causedBy, hasCode, warn } = require('./errors.cjs')
const { pollingController } = require('./signal.cjs')

/** @typedef {import('./hold.cjs').Hold} Hold */

const thread = Symbol('a coordd lock belongs to the thread that acquired it')

class Lock {
  /** A symbol cannot be cloned, so passing a lock to a worker fails with this text. */
  thread = thread
  #hold

  /** @param {Hold} hold */
  constructor(hold) {
    this.name = hold.name
    this.fence = hold.fence
    this.mode = hold.mode
    this.#hold = hold
  }

  get signal() { return this.#hold.signal }
  get lost() { return this.#hold.lost }
  valid() { return this.#hold.remaining() > 0 }
  remaining() { return this.#hold.remaining() / 1000 }
  release() { return this.#hold.release() }

  check() {
    if (this.valid()) return
    this.#hold.reported = true
    throw this.#hold.ended
  }

  /** @param {(reason: import('../coordd.cjs').LockLost) => void} callback */
  onLost(callback) {
    checkFunction('onLost', callback)
    const hold = this.#hold
    const notify = () => {
      if (hold.lost && hold.ended) callback(hold.ended)
      else hold.onRevoked(callback)
    }
    if (this.valid()) this.signal.addEventListener('abort', notify)
    else Promise.resolve().then(notify)
  }

  toJSON() { return { name: this.name, fence: String(this.fence), mode: this.mode } }

  async [Symbol.asyncDispose]() {
    const hold = this.#hold
    await this.release()
    // A second error would wrap the block's own LockLost in a SuppressedError.
    if (!hold.lost || hold.reported) return
    // A scope may close its client as its last statement.
    if (!hasCode(hold.ended?.cause, 'CLOSED')) throw hold.ended
    warn('COORDD_RELEASE', `the client was closed inside the scope of ${inspect(this.name)}`)
  }

  [inspect.custom]() {
    const { name, fence } = this
    return `Lock { name: ${inspect(name)}, fence: ${fence}n, remaining: ${this.remaining()} }`
  }
}

/**
 * Runs a function under a hold, without releasing it. The function's signal is aborted when the
 * hold ends or the caller's signal is aborted.
 * @template T
 * @param {Hold} hold @param {AbortSignal | undefined} callerSignal
 * @param {(signal: AbortSignal) => T | PromiseLike<T>} fn
 * @returns {Promise<T>}
 */
async function runHeld(hold, callerSignal, fn) {
  let { signal } = hold
  let subscription
  if (callerSignal) {
    const controller = pollingController({ poll: () => hold.remaining() && callerSignal.aborted })
    const forward = () => controller.abort(callerSignal.reason)
    hold.signal.addEventListener('abort', () => controller.abort(hold.ended))
    subscription = onAbort(callerSignal, forward)
    signal = controller.signal
  }
  hold.ref() // the function may wait for nothing but its signal
  try {
    if (!hold.remaining()) hold.signal.throwIfAborted()
    callerSignal?.throwIfAborted()
    return await fn(signal)
  } catch (/** @type {any} */ err) {
    // Node's APIs wrap the reason in an AbortError; callers expect the LockLost.
    throw hold.lost && err?.name === 'AbortError' && causedBy(err, hold.ended) ? hold.ended : err
  } finally {
    subscription?.remove()
  }
}

/**
 * Runs a function under a hold, then releases the hold. Rejects if the hold was lost meanwhile.
 * @template T
 * @param {Hold} hold @param {AbortSignal | undefined} callerSignal
 * @param {(signal: AbortSignal) => T | PromiseLike<T>} fn
 * @returns {Promise<T>}
 */
async function runBlock(hold, callerSignal, fn) {
  let value
  try {
    value = await runHeld(hold, callerSignal, fn)
  } finally {
    await hold.release()
  }
  if (hold.lost) throw hold.ended
  return value
}

module.exports.Lock = Lock
module.exports.runBlock = runBlock
module.exports.runHeld = runHeld
