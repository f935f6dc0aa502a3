// Reads the server-sent events of a response.

'use strict'

const { untilAborted } = require('./acquire.cjs')
const { Attempt } = require('./attempt.cjs')
const { clearTimeout, monotonic, setTimeout } = require('./clock.cjs')
const { parseJSON } = require('./endpoint.cjs')

/** @typedef {{ type: string, data: any }} ServerEvent */

const maxBuffered = 1000
const maxSilence = 20_000 // a healthy node sends a comment at least every 15 s

class EventStream {
  #response
  #monitor
  #partialLine = ''
  #type = ''
  #data = ''
  /** @type {ServerEvent[]} */
  #events = []
  #ended = false
  #lastData = monotonic()
  #wake = () => {}

  /**
   * @param {import('node:http').IncomingMessage} response
   * @param {import('./monitor.cjs').Monitor} monitor ends the stream if its node freezes
   */
  constructor(response, monitor) {
    this.#response = response
    this.#monitor = monitor
    response.socket?.unref() // only a pending read keeps the process running
    response.on('data', chunk => this.#receive(chunk))
    response.on('error', () => {}) // 'close' follows
    response.on('close', () => {
      this.#ended = true
      this.#wake()
    })
  }

  /** Whether more events can be expected. */
  get open() {
    return this.#events.length > 0 || !this.#ended && monotonic() - this.#lastData < maxSilence
  }

  /** @param {string} chunk */
  #receive(chunk) {
    this.#lastData = monotonic()
    const lines = (this.#partialLine + chunk).split(/\r?\n/)
    this.#partialLine = lines.pop() ?? ''
    for (const line of lines) {
      if (line.startsWith('event:')) this.#type = line.slice(6).trim()
      else if (line.startsWith('data:')) this.#data += line.slice(5)
      else if (!line && this.#type) this.#dispatch()
    }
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
      const timer = setTimeout(this.#wake, timeout)
      const attempt = new Attempt(this.#monitor.watch)
      attempt.sent = attempt.queued = true
      attempt.onInterrupt = () => this.close()
      try {
        await untilAborted(woken, signals)
      } finally {
        clearTimeout(timer)
        attempt.end()
      }
    }
    return this.#events.splice(0)
  }

  close() { this.#response.destroy() }
}

module.exports = { EventStream }
