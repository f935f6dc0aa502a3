// Detects a frozen node. The Python client follows the same rules.
//
// A frozen node and a queued request are both silent, so a timeout cannot separate them. While a
// node has slow requests, the monitor probes the node instead. If a probe is late, and another node
// responds first, the monitor interrupts the requests. Their retries keep their keys and queue
// positions.
//
// A single address may be a load balancer, whose probes and requests reach different nodes. There,
// a second connection replaces the other node, and a late request is also interrupted if probes
// succeed.

'use strict'

const { Attempt, attemptTimedOut } = require('./attempt.cjs')
const { monotonic, sleep } = require('./clock.cjs')
const { probeMessage } = require('./endpoint.cjs')
const { PlainExchange } = require('./exchange.cjs')

/** @typedef {import('./endpoint.cjs').Endpoint} Endpoint */
/** @typedef {import('./exchange.cjs').Exchange} Exchange */

const interval = 400
const balancerInterval = 200 // each probe reaches only one of the nodes
const idleInterval = 1500 // keeps a standby below one request per second in a balancer's log
const probeLate = 300
const maxProbeLate = 1000 // leaves time for a second probe before the timeout
const probeTimeout = 2000
const maxProbes = 6
const recheck = 20
// A request is interrupted only after this silence, which doubles with each interruption of its
// operations. That bounds the retries, and lets a slow cluster respond in the end.
const minAge = 250
const balancerMinAge = 500 // if no probe was late

/** Sends the HEAD requests of one client, on a limited number of connections. */
class Probes {
  #binding
  #active = 0
  /** @type {(() => void)[]} */
  #waiting = []
  /** @type {Map<Endpoint, Promise<boolean>>} */
  #checks = new Map()

  /** @param {import('./cluster.cjs').Binding} binding */
  constructor(binding) { this.#binding = binding }

  /**
   * @param {Endpoint} endpoint @param {import('./attempt.cjs').Message} message
   * @param {number} timeout @param {(exchange: Exchange) => void} [prepare]
   * @returns {Promise<{ status: number, confirmed: boolean, exchange: Exchange }>} the status is 0
   *   if there was no response
   */
  async send(endpoint, message, timeout, prepare) {
    if (this.#active < maxProbes) this.#active++
    else await new Promise(resolve => this.#waiting.push(() => resolve(true)))
    let status = 0
    /** @type {import('./attempt.cjs').Listener} */
    const listener = { onResponse(value) { status = value }, onFailure() {} }
    const attempt = new Attempt(message, { connect: timeout, response: timeout }, listener)
    const exchange = new PlainExchange(endpoint, this.#binding.current, [attempt])
    prepare?.(exchange)
    await exchange.run()
    const next = this.#waiting.shift()
    if (next) next()
    else this.#active--
    return { status, confirmed: attempt.confirmed, exchange }
  }

  /** @param {Endpoint} endpoint @param {(exchange: Exchange) => void} [prepare] */
  async probe(endpoint, prepare) {
    const { status, exchange } = await this.send(endpoint, probeMessage, probeTimeout, prepare)
    if (status) endpoint.latency.record(monotonic() - exchange.began)
    return { alive: status > 0 && status < 500, exchange } // a proxy may not expose the path
  }

  /**
   * Concurrent calls share a probe, so that frozen nodes do not occupy all connections.
   * @param {Endpoint} endpoint
   */
  isAlive(endpoint) {
    const check = this.#checks.get(endpoint) ?? this.probe(endpoint).then(({ alive }) => {
      this.#checks.delete(endpoint)
      return alive
    })
    this.#checks.set(endpoint, check)
    return check
  }
}

class Monitor {
  #endpoint
  #others
  #probes
  #latency
  #prefer
  /** @type {Set<Exchange>} */
  #exchanges = new Set()
  #running = false
  #lastProbe = -Infinity
  /** Whether the latest probe has timed out. */
  frozen = false

  /**
   * @param {Endpoint} endpoint @param {Endpoint[]} endpoints @param {Probes} probes
   * @param {import('./endpoint.cjs').Latency} latency of requests
   * @param {(frozen: Endpoint, other: Endpoint) => void} prefer redirects later requests
   */
  constructor(endpoint, endpoints, probes, latency, prefer) {
    const others = endpoints.filter(other => other.origin !== endpoint.origin)
    this.#endpoint = endpoint
    this.#others = [...new Map(others.map(other => [other.origin, other])).values()]
    this.#probes = probes
    this.#latency = latency
    this.#prefer = prefer
  }

  /** @type {(exchange: Exchange) => void} */
  watch = exchange => {
    this.#exchanges.add(exchange)
    if (!this.#running) this.#run()
  }

  #pending() {
    for (const exchange of this.#exchanges) if (exchange.ended) this.#exchanges.delete(exchange)
    return [...this.#exchanges]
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
    return this.#pending().some(({ attempts, began }) =>
      monotonic() - Math.max(began, this.#lastProbe) >= idleInterval ||
      attempts.some(({ ended, idle, sent }) => !ended && !(idle && sent)))
  }

  async #check() {
    this.#lastProbe = monotonic()
    const { alive, exchange } = await this.#probes.probe(this.#endpoint, probe => {
      probe.slowAfter = Math.min(this.#endpoint.latency.limit(probeLate), maxProbeLate)
      probe.onSlow = () => this.#suspect(probe)
    })
    this.frozen = !exchange.interrupted && exchange.connection?.error === attemptTimedOut
    if (alive && !exchange.slow && !this.#others.length) {
      this.#interrupt(this.#latency.limit(this.#endpoint.latency.limit(balancerMinAge)), true)
    }
  }

  /** @param {Exchange} probe */
  #suspect(probe) {
    for (const other of this.#others) this.#compare(other, probe, this.#probes.isAlive(other))
    if (this.#others.length) return
    probe.avoid() // a new connection may reach another node
    const check = this.#probes.probe(this.#endpoint).then(({ alive }) => alive)
    this.#compare(this.#endpoint, probe, check)
  }

  /** @param {Endpoint} other @param {Exchange} probe @param {Promise<boolean>} check of `other` */
  async #compare(other, probe, check) {
    const began = monotonic()
    if (!await check) return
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
    for (const exchange of this.#pending()) {
      const silence = monotonic() - Math.max(exchange.began, exchange.heardAt)
      const late = exchange.attempts.some(({ ended, interruptions, sent, repeatable, queued }) =>
        !ended && silence >= age * 2 ** interruptions &&
        (!sent || repeatable && !(spareQueued && queued)))
      if (late) exchange.interrupt()
    }
  }
}

module.exports.Monitor = Monitor
module.exports.Probes = Probes
