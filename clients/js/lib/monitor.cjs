// Detects a frozen node. The Python client follows the same rules.
//
// A frozen node and a queued request are both silent, so a timeout cannot separate them. While a
// node has slow attempts, the monitor probes the node instead. If a probe is late, and another node
// responds first, the monitor interrupts the attempts. Their retries keep their keys and queue
// positions.
//
// A single address may be a load balancer, whose probes and requests reach different nodes. There,
// a second connection replaces the other node, and a late attempt is also interrupted if probes
// succeed.

'use strict'

const { Attempt } = require('./attempt.cjs')
const { monotonic, sleep } = require('./clock.cjs')
const { attemptTimedOut } = require('./endpoint.cjs')
const { CoorddError } = require('./errors.cjs')

/** @typedef {import('./endpoint.cjs').Endpoint} Endpoint */

const interval = 400
const balancerInterval = 200 // each probe reaches only one of the nodes
const idleInterval = 1500 // keeps a standby below one request per second in a balancer's log
const probeLate = 300
const maxProbeLate = 1000 // leaves time for a second probe before the timeout
const probeTimeouts = { connect: 2000, response: 2000 }
const recheck = 20
// An attempt is interrupted only after this time, which doubles with each interruption of the
// request. That bounds the retries, and lets a slow cluster respond in the end.
const minAge = 250
const balancerMinAge = 500 // if no probe was late

class Monitor {
  #endpoint
  #others
  #latency
  #prefer
  /** @type {Set<Attempt>} */
  #attempts = new Set()
  #running = false
  #lastProbe = -Infinity
  /** Whether the latest probe has timed out. */
  frozen = false

  /**
   * @param {Endpoint} endpoint @param {Endpoint[]} endpoints
   * @param {import('./endpoint.cjs').Latency} latency of requests
   * @param {(frozen: Endpoint, other: Endpoint) => void} prefer redirects later requests
   */
  constructor(endpoint, endpoints, latency, prefer) {
    const others = endpoints.filter(other => other.origin !== endpoint.origin)
    this.#endpoint = endpoint
    this.#others = [...new Map(others.map(other => [other.origin, other])).values()]
    this.#latency = latency
    this.#prefer = prefer
  }

  /** @type {(attempt: Attempt) => void} */
  watch = attempt => {
    this.#attempts.add(attempt)
    if (!this.#running) this.#run()
  }

  #pending() {
    for (const attempt of this.#attempts) if (attempt.ended) this.#attempts.delete(attempt)
    return [...this.#attempts]
  }

  async #run() {
    this.#running = true
    while (this.#pending().length) {
      const next = monotonic() + (this.#others.length ? interval : balancerInterval)
      if (this.#probeDue()) await this.#check()
      await sleep(Math.max(1, next - monotonic()), true)
    }
    this.#running = false
  }

  #probeDue() {
    if (this.#others.length) return true
    return this.#pending().some(({ idle, sent, began }) =>
      !idle || !sent || monotonic() - Math.max(began, this.#lastProbe) >= idleInterval)
  }

  async #check() {
    this.#lastProbe = monotonic()
    const late = Math.min(this.#endpoint.latency.limit(probeLate), maxProbeLate)
    const probe = new Attempt(attempt => this.#suspect(attempt), late)
    const alive = await isAlive(this.#endpoint, probe)
    this.frozen = !probe.interrupted && probe.connection?.error === attemptTimedOut
    if (alive && !probe.slow && !this.#others.length) {
      this.#interrupt(this.#latency.limit(this.#endpoint.latency.limit(balancerMinAge)), true)
    }
  }

  /** @param {Attempt} probe */
  #suspect(probe) {
    for (const other of this.#others) this.#compare(other, probe)
    if (this.#others.length) return
    this.#endpoint.avoid(probe) // a new connection may reach another node
    this.#compare(this.#endpoint, probe)
  }

  /** @param {Endpoint} other @param {Attempt} probe */
  async #compare(other, probe) {
    const began = monotonic()
    if (!await isAlive(other, new Attempt())) return
    await sleep(monotonic() - began, true) // the client or the network may have delayed both probes
    // The late probe continues, so that its response can raise the node's limit.
    for (;;) {
      await sleep(recheck, true)
      if (probe.ended) return
      this.#prefer(this.#endpoint, other)
      this.#interrupt(minAge, false)
      if (other === this.#endpoint) probe.interrupt()
    }
  }

  /** @param {number} age @param {boolean} spareQueued */
  #interrupt(age, spareQueued) {
    for (const attempt of this.#pending()) {
      if (monotonic() - attempt.began < age * 2 ** attempt.interruptions) continue
      if (attempt.sent && (!attempt.repeatable || spareQueued && attempt.queued)) continue
      attempt.interrupt()
    }
  }
}

/** @param {Endpoint} endpoint @param {Attempt} probe */
async function isAlive(endpoint, probe) {
  try {
    const status = await endpoint.probe({ signals: [], background: true }, probeTimeouts, probe)
    endpoint.latency.record(monotonic() - probe.began)
    return status < 500 // a proxy may not expose the path
  } catch (err) {
    if (!(err instanceof CoorddError)) throw err
    return false
  } finally {
    probe.end()
  }
}

module.exports = { Monitor }
