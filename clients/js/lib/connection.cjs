// The connections of a client. node:http would double the CPU time of a request.

'use strict'

const { dns, net, tls } = require('./builtins.cjs').builtins
const { monotonic } = require('./clock.cjs')
const { ResponseParser } = require('./response.cjs')

const maxConnections = 30 // the sum of the lanes' and the probes' budgets
const extraFor = 30_000
const keepAliveDelay = 1000
const staleAfter = 10
const readBuffer = Buffer.allocUnsafe(65_536) // each read is decoded before the next one

/** Carries one request at a time. */
class Connection {
  socket
  /** The connection is established, and the node's certificate is verified. */
  ready = false
  /** Of the latest request. */
  response = new ResponseParser(false)
  /** @type {Error | undefined} why the connection has ended */
  error
  /** The address of the host's name that the connection uses; empty if the host is an address. */
  address = ''
  /** Why the connection presents an earlier client certificate. */
  certificateProblem = ''
  /** @type {object | undefined} the Cluster with which a lookup has compared the node */
  lookedUp
  /** @type {object | undefined} the Cluster of the latest response, if known */
  servedBy
  /** Called when `ready`, `response` or `error` has changed. */
  onChange = () => {}
  onClose = () => {}
  idleSince = 0

  /**
   * @param {(connection: Connection) => import('node:net').Socket} connect
   * @param {'connect' | 'secureConnect'} readyEvent
   */
  constructor(connect, readyEvent) {
    const socket = connect(this)
    this.socket = socket
    socket.unref()
    socket.on('connect', () => { // Node skips the addresses that accept no connection
      this.address &&= socket.remoteAddress ?? this.address
    })
    socket.on(readyEvent, () => {
      socket.setNoDelay(true)
      socket.setKeepAlive(true, keepAliveDelay)
      this.ready = true
      this.onChange()
    })
    socket.on('data', data => this.receive(data.toString('latin1'))) // in a runtime without onread
    socket.on('error', err => this.close(err))
    socket.on('end', () => this.receive(undefined))
    socket.on('close', () => this.close())
  }

  get reusable() { return !this.error && this.response.reusable }

  /** @param {string} request */
  write(request) {
    this.response = new ResponseParser(request.startsWith('HEAD '))
    this.socket.write(request)
  }

  /** @param {string | undefined} data undefined at the end of the input */
  receive(data) {
    try {
      if (data !== undefined) this.response.feed(data)
      else this.response.finish()
    } catch (/** @type {any} */ err) {
      this.close(err)
      return
    }
    this.onChange()
  }

  /** @param {Error} [error] */
  close(error) {
    if (this.error) return
    this.error = error ?? new Error('the connection was closed')
    this.socket.destroy()
    this.onClose()
    this.onChange()
  }
}

/** The connections of one client. Idle ones yield, so that the total stays within the limit. */
class Connections {
  /** @type {Set<Connection>} */
  #counted = new Set()
  /** @type {Set<Connection>} */
  #exempt = new Set()
  #extra = 0
  #extraUntil = 0
  /** @type {Pool[]} */
  pools = []

  get hasExtra() { return this.#extra > 0 && monotonic() < this.#extraUntil }

  get #limit() { return maxConnections + (this.hasExtra ? this.#extra : 0) }

  /** @param {number} count of connections that may exceed the limit for a while */
  allowExtra(count) {
    this.#extra = count
    this.#extraUntil = monotonic() + extraFor
  }

  /** Closes the longest idle connection if another one would exceed the limit. */
  makeRoom() {
    if (this.#counted.size < this.#limit) return
    const [oldest] = this.pools.flatMap(pool => pool.idle.slice(0, 1))
      .sort((a, b) => a.idleSince - b.idleSince)
    oldest?.close()
  }

  /** @param {Connection} connection that is new */
  add(connection) {
    this.#counted.add(connection)
    connection.onClose = () => this.#counted.delete(connection) || this.#exempt.delete(connection)
  }

  /** @param {Connection} connection of a wait or a stream that cannot share a request */
  exempt(connection) {
    if (this.#counted.delete(connection)) this.#exempt.add(connection)
  }

  /** @param {Connection} connection @returns {boolean} whether it may stay open while it is idle */
  mayKeep(connection) {
    if (!this.#exempt.has(connection)) return this.#counted.size <= this.#limit
    if (this.#counted.size >= this.#limit) return false
    this.#exempt.delete(connection)
    this.#counted.add(connection)
    return true
  }

  close() {
    for (const connection of [...this.#counted, ...this.#exempt]) connection.close()
  }
}

/** Opens and reuses the connections to one address. */
class Pool {
  #connections
  #secure
  #host
  #port
  #ca
  #certificate
  /** @type {object | undefined} shared, because loading the CA costs more than a handshake */
  #secureContext
  /** @type {Buffer | undefined} for TLS resumption */
  #session
  /** @type {string[]} the addresses of the host's name that have failed; the latest is last */
  #failed = []
  /** @type {Connection[]} the latest is last */
  idle = []
  failures = 0

  /**
   * @param {Connections} connections @param {URL} url @param {string | Buffer | undefined} ca
   * @param {import('./certificate.cjs').ClientCertificate} [certificate]
   */
  constructor(connections, url, ca, certificate) {
    connections.pools.push(this)
    this.#connections = connections
    this.#secure = url.protocol === 'https:'
    this.#host = url.hostname.replace(/^\[|\]$/g, '')
    this.#port = Number(url.port || (this.#secure ? 443 : 80))
    this.#ca = ca || undefined
    this.#certificate = certificate
  }

  /** Whether the node may have closed an idle connection while the event loop was blocked. */
  get mayBeStale() {
    const { idle } = this
    return idle.length > 0 && monotonic() - idle[idle.length - 1].idleSince > staleAfter
  }

  /** Returns an idle connection, or a new one that is not ready yet. */
  acquire() {
    const idle = this.idle.pop()
    if (idle) return idle
    this.#connections.makeRoom()
    const readyEvent = this.#secure ? 'secureConnect' : 'connect'
    const connection = new Connection(created => this.#connect(created), readyEvent)
    this.#connections.add(connection)
    return connection
  }

  /** @param {Connection} connection */
  #connect(connection) {
    /** @type {(host: string, options: object, callback: Function) => void} */
    const lookup = (_host, options, callback) => this.#resolve(connection, options, callback)
    /** @param {number} length */
    const callback = length => connection.receive(readBuffer.toString('latin1', 0, length))
    const onread = { buffer: readBuffer, callback } // bypasses Node's streams
    const target = { host: this.#host, port: this.#port, lookup, onread }
    if (!this.#secure) return net.connect(target)
    // A TLS server rejects a name with the final dot of an absolute name.
    const servername = net.isIP(this.#host) ? undefined : this.#host.replace(/\.$/, '')
    if (this.#certificate) { // a resumed session would keep its original certificate
      const { context, problem } = this.#certificate.reload()
      connection.certificateProblem = problem
      return tls.connect({ ...target, servername, secureContext: context })
    }
    this.#secureContext ??= tls.createSecureContext({ ca: this.#ca })
    const socket = tls.connect(
      { ...target, servername, secureContext: this.#secureContext, session: this.#session })
    socket.on('session', session => { this.#session = session })
    socket.on('error', () => { this.#session = undefined })
    return socket
  }

  /**
   * Resolves the host's name, and puts failed addresses last, because a frozen node still accepts.
   * @param {Connection} connection @param {{ all?: boolean }} options @param {Function} callback
   */
  #resolve(connection, options, callback) {
    dns.lookup(this.#host, { ...options, all: true }, (err, found) => {
      if (err) return callback(err)
      this.#failed = this.#failed.filter(failed => found.some(({ address }) => address === failed))
      found.sort((a, b) => this.#failed.indexOf(a.address) - this.#failed.indexOf(b.address))
      const [{ address, family }] = found
      connection.address = address
      return options.all ? callback(null, found) : callback(null, address, family)
    })
  }

  /**
   * Keeps a connection for the next request, if its response allows that.
   * @param {Connection} connection
   */
  release(connection) {
    if (!connection.reusable || !this.#connections.mayKeep(connection)) {
      connection.close()
      return
    }
    connection.onChange = () => { // the connection is closed, or the node has sent unrequested data
      this.idle = this.idle.filter(other => other !== connection)
      connection.close()
    }
    connection.idleSince = monotonic()
    this.idle.push(connection)
  }

  /**
   * Makes the next request use a new connection, to the name's next address.
   * @param {Connection} failed
   */
  avoid({ address }) {
    this.failures++
    this.#failed = [...this.#failed.filter(other => other !== address), address]
    for (const connection of this.idle.splice(0)) connection.close()
  }
}

module.exports.Connection = Connection
module.exports.Connections = Connections
module.exports.Pool = Pool
