// One attempt of a request at one node, which a monitor can interrupt once the attempt is slow.

'use strict'

const { clearTimeout, monotonic, setTimeout } = require('./clock.cjs')

const slowAfter = 200

class Attempt {
  #timer

  began = monotonic()
  /** The node may have received the request. */
  sent = false
  /** @type {import('./cluster.cjs').Cluster | undefined} default: the client's at the start */
  cluster
  /** A node of that cluster has responded, or had the connection. */
  confirmed = false
  slow = false
  interrupted = false
  ended = false
  /** How often the earlier attempts of the same request were interrupted. */
  interruptions = 0
  /** The request may be waiting in a queue, so a healthy node is silent too. */
  queued = false
  /** The request may stay silent for hours, as that of a standby does. */
  idle = false
  /** A late duplicate of the request is harmless. */
  repeatable = true
  /** @type {import('./connection.cjs').Connection | undefined} */
  connection
  /** Set by the code that performs the I/O. */
  onInterrupt = () => {}

  /** @param {(attempt: Attempt) => void} [onSlow] @param {number} [delay] until it is called */
  constructor(onSlow, delay = slowAfter) {
    if (!onSlow) return
    this.#timer = setTimeout(() => {
      this.slow = true
      onSlow(this)
    }, delay)
    this.#timer.unref()
  }

  /** Ends the attempt as its timeout would. */
  interrupt() {
    this.interrupted = true
    this.onInterrupt()
  }

  end() {
    this.ended = true
    clearTimeout(this.#timer)
  }
}

module.exports = { Attempt }
