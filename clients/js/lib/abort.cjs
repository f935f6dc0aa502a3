// Signals, and waits that a signal or a time limit ends.

'use strict'

const { clearTimeout, maxDelay, setTimeout } = require('./clock.cjs')
const { List } = require('./list.cjs')

/** @typedef {AbortSignal | Cancellation} Signal */
/** @typedef {{ remove(): void }} Subscription */

/** A signal that no program sees. An AbortController costs as much CPU time as a request. */
class Cancellation {
  aborted = false
  /** @type {any} */
  reason
  /** @type {List<() => void>} */
  listeners = new List()

  /** @param {unknown} reason */
  abort(reason) {
    if (this.aborted) return
    this.aborted = true
    this.reason = reason
    for (const listener of this.listeners.items()) listener()
  }
}

/**
 * An AbortSignal scans its listeners for each new one, and warns about the eleventh. All calls with
 * the same signal therefore share one listener.
 * @type {WeakMap<AbortSignal, { listeners: List<() => void>, notify: () => void }>}
 */
const relays = new WeakMap()

/** @param {Signal} signal @param {() => void} listener @returns {Subscription} */
function onAbort(signal, listener) {
  if (signal instanceof Cancellation) return signal.listeners.add(listener)
  const { listeners, notify } = relays.get(signal) ?? newRelay(signal)
  if (listeners.empty) signal.addEventListener('abort', notify)
  const link = listeners.add(listener)
  return {
    remove() {
      link.remove()
      if (listeners.empty) signal.removeEventListener('abort', notify)
    },
  }
}

/** @param {AbortSignal} signal */
function newRelay(signal) {
  /** @type {List<() => void>} */
  const listeners = new List()
  const relay = { listeners, notify() { for (const listener of listeners.items()) listener() } }
  relays.set(signal, relay)
  return relay
}

/** @param {readonly Signal[]} signals */
function throwIfAborted(signals) {
  for (const signal of signals) if (signal.aborted) throw signal.reason
}

/**
 * Waits for a time, or until `work` resolves. Rejects as soon as a signal is aborted.
 * @param {number} ms
 * @param {{ work?: Promise<unknown>, signals?: readonly Signal[] }} options
 *   `work` never rejects, and continues after the wait
 * @returns {Promise<void>}
 */
async function waitAtMost(ms, { work, signals = [] }) {
  throwIfAborted(signals)
  let wake = () => {}
  /** @type {Promise<void>} */
  const woken = new Promise(resolve => { wake = () => resolve() })
  const timer = setTimeout(wake, Math.min(Math.max(ms, 1), maxDelay))
  work?.then(wake)
  const subscriptions = signals.map(signal => onAbort(signal, wake))
  await woken
  clearTimeout(timer)
  for (const subscription of subscriptions) subscription.remove()
  throwIfAborted(signals)
}

module.exports.Cancellation = Cancellation
module.exports.onAbort = onAbort
module.exports.throwIfAborted = throwIfAborted
module.exports.waitAtMost = waitAtMost
