// Waits that a signal or a time limit ends.

'use strict'

const { clearTimeout, setTimeout } = require('./clock.cjs')

const maxDelay = 2 ** 31 - 1 // of Node's timers

/** @param {AbortSignal[]} signals */
function throwIfAborted(signals) {
  for (const signal of signals) if (signal.aborted) throw signal.reason
}

/**
 * Waits for a time, or until `work` resolves. Rejects as soon as a signal is aborted.
 * @param {number} ms
 * @param {{ work?: Promise<unknown>, signals?: AbortSignal[], background?: boolean }} options
 *   `work` never rejects, and continues after the wait
 * @returns {Promise<void>}
 */
async function waitAtMost(ms, { work, signals = [], background }) {
  throwIfAborted(signals)
  let wake = () => {}
  /** @type {Promise<void>} */
  const woken = new Promise(resolve => { wake = () => resolve() })
  const timer = setTimeout(wake, Math.min(Math.max(ms, 1), maxDelay))
  if (background) timer.unref()
  work?.then(wake)
  for (const signal of signals) signal.addEventListener('abort', wake)
  await woken
  clearTimeout(timer)
  for (const signal of signals) signal.removeEventListener('abort', wake)
  throwIfAborted(signals)
}

module.exports = { throwIfAborted, waitAtMost }
