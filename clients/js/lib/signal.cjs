// The AbortSignal that a holder receives.

'use strict'

const { events } = require('./builtins.cjs').builtins

/** @typedef {{ poll(): unknown, onReason?(): void }} Source */

const native = Object.getOwnPropertyDescriptors(AbortSignal.prototype)
const source = Symbol('source')

/** @type {Record<string, PropertyDescriptor & ThisType<AbortSignal & { [source]: Source }>>} */
const properties = {
  aborted: {
    get() {
      this[source].poll()
      return native.aborted.get?.call(this)
    },
  },
  reason: {
    get() {
      this[source].poll()
      const value = native.reason.get?.call(this)
      if (value) this[source].onReason?.()
      return value
    },
  },
  throwIfAborted: { value() { if (this.aborted) throw this.reason } },
}
const prototype = Object.create(AbortSignal.prototype, properties)

/**
 * Returns a controller whose signal calls `poll` before each read, so that the signal is correct
 * after a pause even if no timer has run yet. A read of an abort's reason calls `onReason`.
 * @param {Source} callbacks
 */
function pollingController(callbacks) {
  const controller = new AbortController()
  const signal = Object.setPrototypeOf(controller.signal, prototype)
  signal[source] = callbacks
  events.setMaxListeners(0, signal)
  return controller
}

module.exports = { pollingController }
