// Limits the renewals of a client that exist at once. Thousands fall due together, and would then
// wait long enough for V8 to move them to its old generation, which multiplies the heap.

'use strict'

const { Heap } = require('./heap.cjs')

const maxRunning = 1024

class Renewals {
  /** @type {Heap<{ rank: number, position: number, renew(): Promise<unknown> }>} */
  #due = new Heap()
  #running = 0

  /**
   * @param {number} leaseEnd the earliest lease goes first
   * @param {() => Promise<unknown>} renew never rejects
   */
  add(leaseEnd, renew) {
    if (this.#running < maxRunning) this.#start(renew)
    else this.#due.add({ rank: leaseEnd, position: -1, renew })
  }

  /** @param {() => Promise<unknown>} renew */
  #start(renew) {
    this.#running++
    renew().then(this.#onEnd)
  }

  #onEnd = () => {
    this.#running--
    if (!this.#due.size) return
    const next = this.#due.first
    this.#due.delete(next)
    this.#start(next.renew)
  }
}

module.exports.Renewals = Renewals
