// Reads the server-sent events of a response.

'use strict'

const { waitAtMost } = require('./abort.cjs')
const { Attempt } = require('./attempt.cjs')
const { monotonic } = require('./clock.cjs')
const { parseJSON } = require('./endpoint.cjs')
const { decodeUTF8 } = require('./response.cjs')

/** @typedef {{ type: string, data: any }} ServerEvent */

const maxBuffered = 1000
const maxSilence = 20_000 // a healthy node sends a comment at least every 15 s

class EventStream {
  #connection
  #monitor
  #type = ''
  #data = ''
  /** @type {ServerEvent[]} */
  #events = []
  #lastData = monotonic()
  #wake = () => {}

  /**
   * @param {import('./connection.cjs').Connection} connection
   * @param {import('./monitor.cjs').Monitor} monitor ends the stream if its node freezes
   */
  constructor(connection, monitor) {
    this.#connection = connection
    this.#monitor = monitor
    connection.socket.unref() // only a pending read keeps the process running
    connection.onChange = () => this.#receive()
    this.#receive()
  }

  get #ended() { return Boolean(this.#connection.error) || this.#connection.response.done }

  /** Whether more events can be expected. */
  get open() {
    return this.#events.length > 0 || !this.#ended && monotonic() - this.#lastData < maxSilence
  }

  #receive() {
    const { response } = this.#connection
    const lines = response.body.split(/\r?\n/)
    response.body = lines.pop() ?? ''
    this.#lastData = monotonic()
    for (const line of lines) {
      if (line.startsWith('event:')) this.#type = line.slice(6).trim()
      else if (line.startsWith('data:')) this.#data += decodeUTF8(line.slice(5))
      else if (!line && this.#type) this.#dispatch()
    }
    if (this.#ended) this.#wake()
  }

  #dispatch() {
    if (this.#events.length >= maxBuffered) this.#events = [{ type: 'GAP', data: undefined }]
    this.#events.push({ type: this.#type, data: parseJSON(this.#data) })
    this.#type = this.#data = ''
    this.#wake()
  }

  /**
   * @param {number} timeout @param {AbortSignal[]} signals
   * @returns {Promise<ServerEvent[]>} empty after the timeout or at the end of the stream
   */
  async read(timeout, signals) {
    if (!this.#events.length && !this.#ended) {
      /** @type {Promise<void>} */
      const woken = new Promise(resolve => { this.#wake = resolve })
      const attempt = new Attempt(this.#monitor.watch)
      attempt.sent = true
      attempt.queued = true
      attempt.idle = true
      attempt.onInterrupt = () => this.close()
      try {
        await waitAtMost(timeout, { work: woken, signals })
      } finally {
        attempt.end()
      }
    }
    return this.#events.splice(0)
  }

  close() { this.#connection.close() }
}

module.exports = { EventStream }
