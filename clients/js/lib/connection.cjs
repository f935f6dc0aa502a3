// The connections to one node. node:http would double the CPU time of a request.

'use strict'

const { dns, net, tls } = require('./builtins.cjs').builtins
const { monotonic } = require('./clock.cjs')
const { ResponseParser } = require('./response.cjs')

const maxIdle = 256
const keepAliveDelay = 1000
const staleAfter = 10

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

  /**
   * @param {(connection: Connection) => import('node:net').Socket} connect
   * @param {'connect' | 'secureConnect'} readyEvent
   */
  constructor(connect, readyEvent) {
    const socket = connect(this)
    this.socket = socket
    socket.on('connect', () => { // Node skips the addresses that accept no connection
      this.address &&= socket.remoteAddress ?? this.address
    })
    socket.on(readyEvent, () => {
      socket.setNoDelay(true)
      socket.setKeepAlive(true, keepAliveDelay)
      this.ready = true
      this.onChange()
    })
    socket.on('data', data => this.#receive(data))
    socket.on('error', err => this.close(err))
    socket.on('end', () => this.#receive(undefined))
    socket.on('close', () => this.close())
  }

  get reusable() { return !this.error && this.response.reusable }

  /** @param {string} request */
  write(request) {
    this.response = new ResponseParser(request.startsWith('HEAD '))
    this.socket.write(request)
  }

  /** @param {Buffer | undefined} data undefined at the end of the input */
  #receive(data) {
    try {
      if (data) this.response.feed(data.toString('latin1'))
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
    this.onChange()
  }
}

class Pool {
  #secure
  #host
  #port
  #ca
  #certificate
  /** @type {object | undefined} shared, because loading the CA costs more than a handshake */
  #secureContext
  /** @type {Buffer | undefined} for TLS resumption */
  #session
  /** @type {Set<Connection>} */
  #open = new Set()
  /** @type {Connection[]} the latest is last */
  #idle = []
  #released = 0
  /** @type {string[]} the addresses of the host's name that have failed; the latest is last */
  #failed = []
  failures = 0

  /**
   * @param {URL} url @param {string | Buffer | undefined} ca
   * @param {import('./certificate.cjs').ClientCertificate} [certificate]
   */
  constructor(url, ca, certificate) {
    this.#secure = url.protocol === 'https:'
    this.#host = url.hostname.replace(/^\[|\]$/g, '')
    this.#port = Number(url.port || (this.#secure ? 443 : 80))
    this.#ca = ca || undefined
    this.#certificate = certificate
  }

  /** Whether the node may have closed an idle connection while the event loop was blocked. */
  get mayBeStale() { return this.#idle.length > 0 && monotonic() - this.#released > staleAfter }

  /** Returns an idle connection, or a new one that is not ready yet. */
  acquire() {
    const idle = this.#idle.pop()
    if (idle) return idle
    const readyEvent = this.#secure ? 'secureConnect' : 'connect'
    const connection = new Connection(created => this.#connect(created), readyEvent)
    this.#open.add(connection)
    connection.socket.on('close', () => this.#open.delete(connection))
    return connection
  }

  /** @param {Connection} connection */
  #connect(connection) {
    /** @type {(host: string, options: object, callback: Function) => void} */
    const lookup = (_host, options, callback) => this.#resolve(connection, options, callback)
    const target = { host: this.#host, port: this.#port, lookup }
    if (!this.#secure) return net.connect(target)
    const servername = net.isIP(this.#host) ? undefined : this.#host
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
    connection.onChange = () => {}
    if (!connection.reusable || this.#idle.length >= maxIdle) {
      connection.close()
      return
    }
    connection.socket.unref()
    connection.onChange = () => { // the node has closed the connection, or sent unrequested data
      this.#idle = this.#idle.filter(other => other !== connection)
      connection.close()
    }
    this.#idle.push(connection)
    this.#released = monotonic()
  }

  /**
   * Makes the next request use a new connection, to the name's next address.
   * @param {Connection} failed
   */
  avoid({ address }) {
    this.failures++
    this.#failed = [...this.#failed.filter(other => other !== address), address]
    for (const connection of this.#idle.splice(0)) connection.close()
  }

  close() {
    for (const connection of [...this.#open]) connection.close()
  }
}

module.exports = { Connection, Pool }
