// Reactions to the end of the process: an empty event loop, exit, and signals.

'use strict'

const { causedBy, warn } = require('./errors.cjs')
const { os } = require('./loader.cjs').builtins

/** @typedef {{ onBeforeExit(): void, onExit(): void }} Holder a client that holds locks */

/** @type {Set<Holder>} */
const holders = new Set()
let listening = false

function notifyExit() {
  for (const holder of [...holders]) holder.onExit()
}

/** @param {Holder} holder */
function watchExit(holder) {
  holders.add(holder)
  if (listening) return
  listening = true
  process.on('beforeExit', () => { for (const each of [...holders]) each.onBeforeExit() })
  process.on('exit', notifyExit)
}

/** @param {Holder} holder */
function unwatchExit(holder) { holders.delete(holder) }

/**
 * Closes a client. `termination` is present if the process will end; it resolves only if the
 * process survives after all.
 * @typedef {(signal: NodeJS.Signals, termination?: Promise<void>) => Promise<void>} Closer
 */
/** @typedef {{ closers: Set<Closer>, stop(): void }} Subscription */

// All copies of this package share one listener per signal. Otherwise each copy would mistake
// the others for the program's own listeners. Later versions must keep this structure.
const registryKey = Symbol.for('coordd.signals')

/** @returns {Map<NodeJS.Signals, Subscription>} */
function subscriptions() {
  if (!(registryKey in process)) Object.defineProperty(process, registryKey, { value: new Map() })
  return Reflect.get(process, registryKey)
}

/** @param {NodeJS.Signals} signal @param {Closer[]} closers */
async function terminate(signal, closers) {
  let survive = () => {}
  /** @type {Promise<void>} */
  const termination = new Promise(resolve => { survive = resolve })
  await Promise.allSettled(closers.map(close => close(signal, termination)))
  const handled = process.listenerCount(signal) > 0 // by a listener that was added meanwhile
  if (!handled) notifyExit() // death by a signal emits no 'exit'
  process.kill(process.pid, signal)
  // The kernel ignores an unhandled signal to process 1, as in a container.
  if (!handled && process.pid === 1) process.exit(128 + os.constants.signals[signal])
  survive()
}

/** @param {NodeJS.Signals} signal @returns {Subscription} */
function subscribe(signal) {
  /** @type {Set<Closer>} */
  const closers = new Set()
  // A `once` listener that runs before this one has already been removed, in the same tick.
  let justRemoved = false
  /** @param {string} event */
  const onRemove = event => {
    if (event !== signal) return
    justRemoved = true
    Promise.resolve().then(() => { justRemoved = false })
  }
  const stop = () => {
    subscriptions().delete(signal)
    process.off('removeListener', onRemove)
    process.off(signal, onSignal)
  }
  const onSignal = () => {
    stop() // a second signal has its default effect
    const handled = justRemoved || process.listenerCount(signal) > 0
    if (handled) for (const close of [...closers]) close(signal)
    else terminate(signal, [...closers])
  }
  process.on('removeListener', onRemove)
  process.prependListener(signal, onSignal)
  const subscription = { closers, stop }
  subscriptions().set(signal, subscription)
  return subscription
}

/**
 * @param {readonly NodeJS.Signals[]} signals @param {Closer} close
 * @returns {() => void} stops listening
 */
function closeOnSignals(signals, close) {
  const names = [...signals]
  for (const name of names) (subscriptions().get(name) ?? subscribe(name)).closers.add(close)
  return () => {
    for (const name of names) {
      const subscription = subscriptions().get(name)
      if (subscription?.closers.delete(close) && !subscription.closers.size) subscription.stop()
    }
  }
}

/** @type {{ reason: Error, terminating: boolean }[]} */
const shutdowns = []

/**
 * Keeps an error that a signal caused from crashing the shutdown if the program does not catch it,
 * as with a top-level `await c.lock(…)`. Every other uncaught error has its usual effect.
 * @param {Error} reason with which the client was closed
 * @param {boolean} terminating whether the signal will end the process
 */
function tolerateUncaught(reason, terminating) {
  if (shutdowns.push({ reason, terminating }) > 1) return
  process.on('uncaughtExceptionMonitor', err => {
    const shutdown = shutdowns.find(each => causedBy(err, each.reason))
    if (!shutdown) return
    process.once('uncaughtException', () => {})
    if (shutdown.terminating || err === shutdown.reason) return
    // Work under a lock was interrupted, so the process must not report success.
    warn('COORDD_SHUTDOWN', `uncaught error during the shutdown: ${err.stack}`)
    process.exitCode ||= 1
  })
}

module.exports = { closeOnSignals, tolerateUncaught, unwatchExit, watchExit }
