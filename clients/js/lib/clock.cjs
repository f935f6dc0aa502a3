// Real clocks and timers. The cluster's time keeps running while a test fakes the program's time,
// so these functions are captured at load and never read from globals afterwards.

'use strict'

const { perfHooks: { performance }, timers, vm } = require('./builtins.cjs').builtins
const { Clocks } = require('./lease.cjs')

const { setImmediate, setInterval, setTimeout, clearTimeout } = timers

const maxDelay = 2 ** 31 - 1 // of Node's timers

/** @type {() => number} A stub replaces the method on the object, not on its prototype. */
const monotonic = (Object.getPrototypeOf(performance).now ?? performance.now).bind(performance)

/** @type {() => number} A new context has the real Date, even if a fake is already installed. */
const wallClock = /^function now\(\) \{\s*\[native code\]/.test(String(Date.now))
  ? Date.now
  : vm.runInNewContext('Date.now')

const clocks = new Clocks()
const now = () => clocks.read({ mono: monotonic(), wall: wallClock() })

/**
 * @param {number} ms
 * @param {boolean} [background] the timer does not keep the process running
 * @returns {Promise<void>}
 */
function sleep(ms, background) {
  return new Promise(resolve => {
    const timer = setTimeout(resolve, ms)
    if (background) timer.unref()
  })
}

/** Resolves after the event loop has delivered the I/O that is pending. */
const pendingIO = () =>
  new Promise(resolve => setImmediate(() => setImmediate(() => resolve(true))))

/** @type {NodeJS.Timeout | undefined} */
let keepAlive
let users = 0

/** Keeps the process running until `unrefProcess`. The client's sockets and alarms never do. */
function refProcess() {
  keepAlive ??= setInterval(() => {}, maxDelay)
  if (users++ === 0) keepAlive.ref()
}

function unrefProcess() {
  if (--users === 0) keepAlive?.unref()
}

module.exports = {
  clearTimeout, maxDelay, monotonic, now, pendingIO, refProcess, setImmediate, setTimeout, sleep,
  unrefProcess, wallClock,
}
