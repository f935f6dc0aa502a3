// Keeps the errors that a close causes from crashing a shutdown that a signal began.

'use strict'

const { causesOf, warn } = require('./errors.cjs')

const internal = Symbol.for('coordd.listener') // shared by all copies of this package

/** @template {Function} F @param {F} listener @returns {F} */
const markInternal = listener => Object.assign(listener, { [internal]: true })

/** @param {Function} listener */
const isInternal = listener => internal in listener

/** @param {string} signal */
const programListens = signal => !process.listeners(signal).every(isInternal)

let signalled = false

// A probe detects a signal that the program handles itself. A probe is installed only beside a
// listener of the program, so that it never suppresses the signal's default effect.
const probes = new Map(['SIGINT', 'SIGTERM'].map(signal => {
  const probe = markInternal(() => {
    signalled = true
    process.off(signal, probe) // some listeners end the process only if they are the last one
  })
  return [signal, probe]
}))
let probeUsers = 0

/** @param {string} event @param {Function} [listener] */
function addProbe(event, listener) {
  const probe = probes.get(event)
  if (!probe || listener && isInternal(listener)) return
  if (!process.listeners(event).includes(probe)) process.prependListener(event, probe)
}

/** @param {string} event */
function removeLoneProbe(event) {
  const probe = probes.get(event)
  if (probe && !programListens(event)) process.off(event, probe)
}

/** @returns {() => void} stops the detection; call it once */
function detectSignals() {
  if (probeUsers++ === 0) {
    process.on('newListener', addProbe)
    process.on('removeListener', removeLoneProbe)
    for (const signal of probes.keys()) if (programListens(signal)) addProbe(signal)
  }
  return () => {
    if (--probeUsers > 0) return
    process.off('newListener', addProbe)
    process.off('removeListener', removeLoneProbe)
    for (const [signal, probe] of probes) process.off(signal, probe)
  }
}

/**
 * What closed a client: a signal that will end the process, a signal that the program handles too,
 * or a call of `close`, which counts as a shutdown only after a signal.
 * @typedef {'termination' | 'signal' | 'call'} Trigger
 */

/** @type {WeakMap<object, Trigger>} */
const triggers = new WeakMap()
let monitoring = false

/** @param {Error} err */
function onUncaught(err) {
  const reason = causesOf(err).find(cause => triggers.has(cause))
  const trigger = triggers.get(reason)
  if (!trigger || trigger === 'call' && !signalled) return
  process.once('uncaughtException', () => {})
  if (trigger === 'termination' || err === reason) return
  // Work under a lock was interrupted, so the process must not report success.
  warn('COORDD_SHUTDOWN', `uncaught error during the shutdown: ${err.stack}`)
  process.exitCode ||= 1
}

/**
 * Keeps an error that a close caused from crashing the shutdown if the program does not catch it,
 * as with a top-level `await c.lock(…)`. Every other uncaught error has its usual effect.
 * @param {Error} reason with which the client was closed @param {Trigger} trigger
 */
function tolerateUncaught(reason, trigger) {
  triggers.set(reason, trigger)
  if (!monitoring) process.on('uncaughtExceptionMonitor', onUncaught)
  monitoring = true
}

module.exports = { detectSignals, isInternal, markInternal, programListens, tolerateUncaught }
