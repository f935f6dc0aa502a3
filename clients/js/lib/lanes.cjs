// Decides when operations are sent, and which of them share a request. The Python client follows
// the same rules.
//
// Each lane has a fixed number of connections, so that no kind of operation delays another:
// - urgent: renewals by the end of their leases, then releases, results of jobs and withdrawals
// - ordinary: all other calls, and the first attempts of waits, which return once they are queued
// - parked: the long polls of waits, and event streams
//
// At an address that does not serve shared requests, each long poll and stream needs its own
// connection. The parked lane then limits only the rate of new connections. A plain renewal
// occupies its connection for 0.1 s, so the urgent lane grows there rather than lose locks.

'use strict'

const { Alarm } = require('./alarm.cjs')
const { monotonic, now, setImmediate } = require('./clock.cjs')
const { PlainExchange } = require('./exchange.cjs')
const { Heap } = require('./heap.cjs')
const { SharedExchange, maxBytes } = require('./shared.cjs')

/** @typedef {import('./operation.cjs').Operation} Operation */
/** @typedef {import('./exchange.cjs').Exchange} Exchange */

const fewOperations = 3 // so many concurrent operations of a lane use plain requests
const maxBatch = 128 // a node rejects a login's requests beyond 1,024 in flight
const parkedDelay = 50
const maxParkedDelay = 250
const maxPlainRenewals = 256
const maxHandshakes = 16 // for those renewals
const maxWaitersPerName = 1000
const afterRenewals = 2 ** 50 // exceeds every monotonic time

class Lane {
  /** @type {Heap<Operation>} */
  queue = new Heap()
  /** @type {Exchange[]} the requests in flight */
  active = []

  /** @param {number} connections @param {number} minBatch @param {number} batch */
  constructor(connections, minBatch, batch) {
    this.connections = connections
    this.minBatch = minBatch
    /** The most operations of one request. */
    this.batch = batch
  }

  /**
   * Keeps a backlog in the local queue. At the node, it would use up the timeouts of the attempts.
   * @param {Exchange} exchange that has ended
   */
  adaptBatch({ attempts, sentAt }) {
    const load = (monotonic() - sentAt) / attempts[0].timeouts.response
    if (load > 1 / 3) {
      this.batch = Math.max(this.minBatch, Math.min(this.batch, attempts.length >> 1))
    } else if (load < 1 / 6) {
      this.batch = Math.min(maxBatch, Math.max(this.batch, 2 * attempts.length))
    }
  }

  /** @param {Exchange} exchange that no longer counts against the lane */
  remove(exchange) {
    const index = this.active.indexOf(exchange)
    if (index >= 0) this.active.splice(index, 1)
  }

  get full() { return this.active.length >= this.connections }

  get hasFew() {
    return this.queue.size === 1 || this.queue.size + this.active.length <= fewOperations
  }
}

class Lanes {
  #transport
  #urgent = new Lane(8, 16, 64)
  #ordinary = new Lane(6, 8, 32)
  #parked = new Lane(10, 1024, 1024)
  #all = [this.#urgent, this.#ordinary, this.#parked]
  /** @type {Map<string, { admitted: number, queue?: Heap<Operation> }>} the waiters of each name */
  #names = new Map()
  /** @type {Operation[]} since the last dispatch */
  #arrivals = []
  #rank = afterRenewals
  #scheduled = false
  #concurrent = false // the latest request was shared
  #parkedAlarm = new Alarm(() => this.#makeRoom())

  /** @param {import('./transport.cjs').Transport} transport */
  constructor(transport) { this.#transport = transport }

  /** @param {Operation} operation whose next attempt needs a turn */
  submit(operation) {
    operation.rank = operation.leaseEnd ?? this.#rank++
    if (operation.overtakes) operation.rank -= afterRenewals
    operation.enter(this.#admit(operation) ?? this.#laneOf(operation).queue)
    this.#arrivals.push(operation)
    this.#schedule()
  }

  /** @param {Operation} operation @returns {Heap<Operation> | undefined} the queue of its name */
  #admit(operation) {
    if (!operation.waits || operation.admitted) return undefined
    let name = this.#names.get(operation.path)
    if (!name) {
      name = { admitted: 0, queue: undefined }
      this.#names.set(operation.path, name)
    }
    if (name.admitted >= maxWaitersPerName) return name.queue ??= new Heap()
    name.admitted++
    operation.admitted = true
    return undefined
  }

  /** @param {Operation} operation that has ended */
  remove(operation) {
    operation.enter(undefined)
    const name = operation.admitted && this.#names.get(operation.path)
    if (!name) return
    if (name.queue?.size) {
      const next = name.queue.first
      next.admitted = true
      next.farBehind = true
      next.enter(this.#ordinary.queue)
      this.#schedule()
    } else if (--name.admitted === 0) {
      this.#names.delete(operation.path)
    }
  }

  /** @param {Operation} operation */
  #laneOf({ urgent, parks }) {
    if (urgent) return this.#urgent
    return parks ? this.#parked : this.#ordinary
  }

  /** Serves a lone caller at once, and otherwise batches one turn of the event loop. */
  #schedule() {
    if (this.#scheduled) return
    this.#scheduled = true
    const busy = this.#concurrent || this.#urgent.active.length || this.#ordinary.active.length
    if (busy) setImmediate(this.#dispatch)
    else Promise.resolve().then(this.#dispatch)
  }

  #dispatch = () => {
    this.#scheduled = false
    for (const lane of this.#all) {
      while (lane.queue.size && this.#startNext(lane));
    }
    for (const operation of this.#arrivals) operation.onBacklog()
    this.#arrivals.length = 0
    if (!this.#parked.queue.size) this.#parkedAlarm.clear()
    else if (!this.#parkedAlarm.pending) this.#parkedAlarm.set(monotonic() + this.#parkedDelay())
  }

  /** @param {Lane} lane @returns {boolean} false if the lane's first operation must wait */
  #startNext(lane) {
    const parked = this.#parked
    const { first } = lane.queue
    const { blocked } = this.#transport.routes[first.node]
    const shareable = first.size < Infinity && !blocked
    const shortWait = first.waits && lane !== parked
    if (shortWait && blocked) {
      first.enter(parked.queue)
      return true
    }
    const mayPark = parked.active.length < parked.connections / 2 && !parked.queue.size
    if (shortWait && shareable && mayPark && lane.hasFew && !first.farBehind) {
      this.#start(lane, parked, false)
      return true
    }
    if (lane.full && !(blocked && (this.#mayBorrow(lane) || this.#mayGrow(first)))) return false
    // A node that ignores Coordd-Poll would keep a plain wait, but it rejects a shared one.
    this.#start(lane, lane, shareable && (shortWait || !lane.hasFew))
    return true
  }

  /** @param {Lane} lane @returns {boolean} whether it may use a connection of the parked lane */
  #mayBorrow(lane) {
    if (lane === this.#parked) return false
    let free = this.#parked.connections - this.#parked.active.length
    for (const each of this.#all) free -= Math.max(0, each.active.length - each.connections)
    return free > 0
  }

  /** @param {Operation} first @returns {boolean} whether it may exceed the client's connections */
  #mayGrow(first) {
    const { active } = this.#urgent
    const { connections, endpoints } = this.#transport
    if (!first.urgent || active.length >= maxPlainRenewals) return false
    const { overdue } = first
    if (!overdue && !connections.hasExtra) return false
    connections.allowExtra(maxPlainRenewals)
    let idle = endpoints[first.node].pool.idle.length
    let handshakes = 0
    for (const { connection } of active) {
      if (!connection) idle-- // the exchange is about to acquire one
      else if (!connection.ready) handshakes++
    }
    return idle > 0 || overdue && handshakes - idle < maxHandshakes
  }

  /**
   * Sends the first operations of a queue.
   * @param {Lane} source of the operations @param {Lane} lane of the connection
   * @param {boolean} shared
   */
  #start({ queue }, lane, shared) {
    const { binding, endpoints, monitors, routes } = this.#transport
    const { node } = queue.first
    const time = now()
    const attempts = []
    let bytes = 0
    do {
      const operation = queue.first
      bytes += operation.size
      const attempt = operation.begin(time, lane === this.#parked)
      if (attempt) attempts.push(attempt)
    } while (shared && attempts.length < lane.batch && queue.size &&
      queue.first.node === node && bytes + queue.first.size <= maxBytes)
    if (!attempts.length) return
    const exchange = shared
      ? new SharedExchange(endpoints[node], binding.current, attempts, routes[node], lane)
      : new PlainExchange(endpoints[node], binding.current, attempts)
    this.#concurrent = shared
    lane.active.push(exchange)
    exchange.meanSize = bytes / attempts.length
    exchange.onSlow = monitors[node].watch
    exchange.onEnd = () => this.#onEnd(lane, exchange)
    exchange.run()
  }

  /** @param {Lane} lane @param {Exchange} exchange */
  #onEnd(lane, exchange) {
    lane.remove(exchange)
    const batched = exchange.attempts.length > 1 && exchange.sentAt < Infinity
    if (batched && lane !== this.#parked) lane.adaptBatch(exchange)
    if (this.#all.some(({ queue }) => queue.size)) this.#schedule()
  }

  get #parkedBlocked() { return this.#transport.routes[this.#parked.queue.first.node].blocked }

  /** The delay grows with the number of operations that a merge would resend. */
  #parkedDelay() {
    if (this.#parkedBlocked) return parkedDelay / 2
    const sizes = this.#parked.active.map(({ wanted }) => wanted)
    return Math.min(Math.max(parkedDelay, Math.min(...sizes)), maxParkedDelay)
  }

  /** Frees connections for the operations that wait in the full parked lane. */
  #makeRoom() {
    if (!this.#parked.queue.size) return
    this.#concurrent = true // displaced streams return to the queue in microtasks
    this.#schedule()
    if (!this.#parked.full) return
    if (this.#parkedBlocked) this.#exemptOldRequests()
    else this.#mergeSmallRequests()
  }

  #exemptOldRequests() {
    const { connections, health } = this.#transport
    for (const exchange of [...this.#parked.active]) {
      // A free lock returns its connection within the delay, but a queued wait does not.
      const delay = exchange.attempts[0].idle ? 0 : parkedDelay
      if (!exchange.connection || monotonic() - exchange.sentAt < delay) continue
      this.#parked.remove(exchange)
      connections.exempt(exchange.connection)
      if (!health.failure) health.onResponse() // such a node confirms no wait
    }
  }

  /**
   * Closes the smallest request, and each next one that at most doubles the merged request. An
   * operation is thus resent a logarithmic number of times.
   */
  #mergeSmallRequests() {
    const { queue, active, batch } = this.#parked
    const small = active
      .filter(({ wanted, meanSize }) => wanted * Math.max(1 / batch, meanSize / maxBytes) < 3 / 4)
      .sort((a, b) => a.wanted - b.wanted)
    if (!small.length) {
      while (queue.size) queue.first.overflow()
      return
    }
    const waiting = queue.size
    let merged = 0
    for (const exchange of small) {
      if (exchange.sentAt === Infinity) continue // its replacement would need a handshake too
      if (merged && exchange.wanted > Math.min(waiting + merged, batch / 2)) return
      merged += exchange.wanted
      exchange.displace()
    }
  }
}

module.exports.Lanes = Lanes
