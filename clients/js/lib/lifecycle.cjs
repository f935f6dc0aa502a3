// Reactions to the end of the process: an empty event loop, exit, and signals.

'use strict'

const { os } = require('./builtins.cjs').builtins
const { isInternal, markInternal, programListens } = require('./shutdown.cjs')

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
  const handled = programListens(signal) // by a listener that was added meanwhile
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
  /** @param {string} event @param {Function} listener */
  const onRemove = (event, listener) => {
    if (event !== signal || isInternal(listener)) return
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
    const handled = justRemoved || programListens(signal)
    if (handled) for (const close of [...closers]) close(signal)
    else terminate(signal, [...closers])
  }
  process.on('removeListener', onRemove)
  process.prependListener(signal, markInternal(onSignal))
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

module.exports = { closeOnSignals, holders, unwatchExit, watchExit }
