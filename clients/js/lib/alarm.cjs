// Time limits that share one Node timer. Most of them never expire, and a timer for each would be
// expensive.

'use strict'

const { clearTimeout, maxDelay, monotonic, setImmediate, setTimeout } = require('./clock.cjs')
const { Heap } = require('./heap.cjs')

/** @type {Heap<Alarm>} */
const alarms = new Heap()
/** @type {NodeJS.Timeout | undefined} */
let timer
let timerAt = Infinity

/**
 * Does not keep the process running. An alarm rings only after the event loop has delivered the
 * pending I/O, so a blocked event loop does not turn a received response into a timeout.
 */
class Alarm {
  /** The monotonic time of the latest `set`. */
  rank = 0
  position = -1

  /** @param {() => void} ring */
  constructor(ring) { this.ring = ring }

  get pending() { return this.position >= 0 }

  /** @param {number} time on the monotonic clock, or Infinity */
  set(time) {
    alarms.delete(this)
    if (time === Infinity) return
    this.rank = time
    alarms.add(this)
    startTimer(time)
  }

  clear() { alarms.delete(this) }
}

/** @param {number} time */
function startTimer(time) {
  if (time >= timerAt) return
  clearTimeout(timer)
  timerAt = time
  timer = setTimeout(onTimer, Math.min(Math.max(Math.ceil(time - monotonic()), 1), maxDelay))
  timer.unref()
}

function onTimer() {
  const time = monotonic()
  timerAt = -Infinity
  setImmediate(() => {
    try {
      while (alarms.size && alarms.first.rank <= time) {
        const alarm = alarms.first
        alarms.delete(alarm)
        alarm.ring()
      }
    } finally {
      timerAt = Infinity
      if (alarms.size) startTimer(alarms.first.rank)
    }
  })
}

module.exports.Alarm = Alarm
