// Signals, and waits that a signal or a time limit ends.

'use strict'

const { clearTimeout, maxDelay, setTimeout } = require('./clock.cjs')

/** @typedef {AbortSignal | Cancellation} Signal */

/** A signal that no program sees. An AbortController costs as much CPU time as a request. */
class Cancellation {
  aborted = false
  /** @type {any} */
  reason
  /** @type {Set<() => void>} */
  listeners = new Set()

  /** @param {unknown} reason */
  abort(reason) {
    if (this.aborted) return
    this.aborted = true
    this.reason = reason
    for (const listener of this.listeners) listener()
  }
}

/**
 * An AbortSignal scans its listeners for each new one, and warns about the eleventh. All calls with
 * the same signal therefore share one listener.
 * @type {WeakMap<AbortSignal, { listeners: Set<() => void>, notify: () => void }>}
 */
const relays = new WeakMap()

/** @param {Signal} signal @param {() => void} listener */
function onAbort(signal, listener) {
  if (signal instanceof Cancellation) {
    signal.listeners.add(listener)
    return
  }
  let relay = relays.get(signal)
  if (!relay) {
    /** @type {Set<() => void>} */
    const listeners = new Set()
    relay = { listeners, notify() { for (const each of listeners) each() } }
    relays.set(signal, relay)
  }
  if (!relay.listeners.size) signal.addEventListener('abort', relay.notify)
  relay.listeners.add(listener)
}

/** @param {Signal} signal @param {() => void} listener */
function offAbort(signal, listener) {
  if (signal instanceof Cancellation) {
    signal.listeners.delete(listener)
    return
  }
  const relay = relays.get(signal)
  if (!relay?.listeners.delete(listener) || relay.listeners.size) return
  signal.removeEventListener('abort', relay.notify)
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
  for (const signal of signals) onAbort(signal, wake)
  await woken
  clearTimeout(timer)
  for (const signal of signals) offAbort(signal, wake)
  throwIfAborted(signals)
}

module.exports = { Cancellation, offAbort, onAbort, throwIfAborted, waitAtMost }
