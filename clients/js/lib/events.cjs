// Reads the server-sent events of a response.

'use strict'

const { Cancellation, waitAtMost } = require('./abort.cjs')
const { monotonic } = require('./clock.cjs')
const { parseJSON } = require('./response.cjs')

/** @typedef {import('./abort.cjs').Signal} Signal */
/** @typedef {import('./transport.cjs').Request} Request */
/** @typedef {{ type: string, data: any }} ServerEvent */

const maxBuffered = 1000
const maxSilence = 20_000 // a healthy node sends a comment at least every 15 s

const headers = { Accept: 'text/event-stream' }

class EventStream {
  #context
  #path
  #closing = new Cancellation()
  /** @type {import('./attempt.cjs').Attempt | undefined} */
  #attempt
  #ended = false
  #line = '' // that is incomplete
  #type = ''
  #data = ''
  /** @type {ServerEvent[]} */
  #events = []
  #lastData = monotonic()
  #wake = () => {}

  /** @param {import('./context.cjs').Context} context @param {string} path */
  constructor(context, path) {
    this.#context = context
    this.#path = path
  }

  /**
   * Resolves when the stream has begun. Afterwards, only a pending read keeps the process running.
   * If the client has no room for another stream, the stream ends at once.
   * @param {Request} request
   */
  connect(request) {
    return this.#context.request('GET', this.#path, { ...request, headers, stream: this })
  }

  /** Whether more events can be expected. */
  get open() {
    return this.#events.length > 0 || !this.#ended && monotonic() - this.#lastData < maxSilence
  }

  /** @param {import('./attempt.cjs').Attempt} attempt */
  onOpen(attempt) {
    const reopened = Boolean(this.#attempt)
    this.#attempt = attempt
    this.#line = ''
    this.#data = ''
    this.#type = reopened ? 'GAP' : ''
    if (reopened) this.#dispatch()
  }

  /** @param {string} text */
  onText(text) {
    const lines = (this.#line + text).split(/\r?\n/)
    this.#line = lines.pop() ?? ''
    this.#lastData = monotonic()
    for (const line of lines) {
      if (line.startsWith('event:')) this.#type = line.slice(6).trim()
      else if (line.startsWith('data:')) this.#data += line.slice(5)
      else if (!line && this.#type) this.#dispatch()
    }
  }

  /** @param {boolean} displaced the client has closed the request to merge it with others */
  onEnd(displaced) {
    if (displaced) {
      const signals = [...this.#context.signals(), this.#closing]
      this.connect({ signals, background: true }).catch(() => this.onEnd(false))
      return
    }
    this.#ended = true
    this.#wake()
  }

  #dispatch() {
    if (this.#events.length >= maxBuffered) this.#events = [{ type: 'GAP', data: undefined }]
    this.#events.push({ type: this.#type, data: parseJSON(this.#data) })
    this.#type = this.#data = ''
    this.#wake()
  }

  /**
   * @param {number} timeout @param {readonly Signal[]} signals
   * @returns {Promise<ServerEvent[]>} empty after the timeout or at the end of the stream
   */
  async read(timeout, signals) {
    if (!this.#events.length && !this.#ended) {
      /** @type {Promise<void>} */
      const woken = new Promise(resolve => { this.#wake = resolve })
      await waitAtMost(timeout, { work: woken, signals })
    }
    return this.#events.splice(0)
  }

  close() {
    this.#closing.abort(undefined)
    this.#attempt?.cancel()
  }
}

module.exports.EventStream = EventStream
