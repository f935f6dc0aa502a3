// The rules of docs/protocol.md, "How long a hold may be relied on". Times are in milliseconds.

'use strict'

/** @typedef {{ mono: number, wall: number }} Reading the monotonic clock and the wall clock */

const clockNoise = 10

/** Removes backward steps from a wall clock, so that a suspend after a step counts in full. */
class Clocks {
  #offset = 0 // wall minus monotonic time, at the last step or suspend
  #steppedBack = 0

  /** @param {Reading} reading @returns {Reading} */
  read({ mono, wall }) {
    wall += this.#steppedBack
    const offset = wall - mono
    if (offset > this.#offset + clockNoise) {
      this.#offset = offset
    } else if (offset < this.#offset - clockNoise) {
      this.#steppedBack += this.#offset - offset
      wall = mono + this.#offset
    }
    return { mono, wall }
  }
}

/**
 * Uses both clocks, because the monotonic clock may stop while the machine is suspended.
 * @param {Reading} from @param {Reading} to
 */
const elapsed = (from, to) => Math.max(to.mono - from.mono, to.wall - from.wall)

/** Tracks how long a hold may be relied on. An expired lease stays expired. */
class Lease {
  /** @type {{ sent: Reading, length: number } | undefined} */
  #term
  #expired = false

  /** @param {Reading} at @returns {number} 0 if another client may have the lock */
  left(at) {
    if (!this.#term) return 0
    const left = this.#term.length - elapsed(this.#term.sent, at)
    if (left <= 0) this.#expired = true
    return this.#expired ? 0 : left
  }

  /** @param {Reading} sent @param {Reading} received @param {number} length counted from `sent` */
  renew(sent, received, length) {
    this.left(received) // a late response must not revive the lease
    if (!this.#term || sent.mono + length > this.#term.sent.mono + this.#term.length) {
      this.#term = { sent, length }
    }
  }

  end() { this.#expired = true }
}

/**
 * Returns the age at which a lease is renewed: after a third, or less than a second earlier to fall
 * on the leader's beat.
 * @param {number} length @param {number} offset the response's renew_offset, or NaN
 */
function renewAfter(length, offset) {
  const interval = length / 3
  if (interval < 1000 || Number.isNaN(offset)) return interval
  return interval - ((interval - offset) % 1000 + 1000) % 1000
}

module.exports.Clocks = Clocks
module.exports.Lease = Lease
module.exports.elapsed = elapsed
module.exports.renewAfter = renewAfter
