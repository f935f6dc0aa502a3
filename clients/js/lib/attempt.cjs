// One attempt of an operation at one node.

'use strict'

/**
 * @typedef {object} Message
 * @property {string} method
 * @property {string} path relative to /api/v1
 * @property {string} query without the namespace
 * @property {Record<string, string>} [headers]
 * @property {number} throttled how often the rate limit has rejected the call. Its header also
 *   notifies the node that the client retries BUSY itself.
 * @property {number} [poll] of a wait: how long the node may keep it before it responds 202
 * @property {string} [body]
 * @property {(document: any) => unknown} [matches] whether a document responds to this message
 * @property {import('./events.cjs').EventStream} [stream] receives the response instead
 */

/**
 * @typedef {{ connect: number, response: number, silence?: number }} Timeouts `silence` counts from
 *   the moment when the request has been sent, the others from the start of the exchange
 */

/**
 * @typedef {object} Listener receives one of these calls, unless it cancels the attempt
 * @property {(value: any) => void} onResponse the document, the status of a HEAD, or `stillQueued`
 * @property {(err: unknown) => void} onFailure
 */

/** The value of a 202: the wait has a place in the cluster's queue. */
const stillQueued = Symbol('queued')

// The client ends an attempt with one of these errors to send the operation again at once.
const displaced = new Error('the connection is needed for more operations')
const routeBlocked = new Error('the address accepts no shared requests')
const routeBusy = new Error('the node has no capacity for a shared request')

/** The cause of the error of an attempt that timed out. */
const attemptTimedOut = new Error('request timed out')

class Attempt {
  /** @type {import('./exchange.cjs').Exchange | undefined} that carries the attempt */
  exchange
  /** The node may have received the operation. */
  sent = false
  /** A node of the client's cluster has responded, or had the connection. */
  confirmed = false
  /** The response is an event stream that has begun. */
  streaming = false
  ended = false
  /** How often the earlier attempts of the same operation were interrupted. */
  interruptions = 0
  /** The operation may be waiting in a queue, so a healthy node is silent too. */
  queued = false
  /** The operation may stay silent for hours, as that of a standby does. */
  idle = false
  /** A late duplicate of the operation is harmless. */
  repeatable = true
  followsProbe = false
  /** The operation renews or ends a hold or a wait. */
  urgent = false

  /** @param {Message} message @param {Timeouts} timeouts @param {Listener} listener */
  constructor(message, timeouts, listener) {
    this.message = message
    this.timeouts = timeouts
    this.listener = listener
  }

  /** @param {string} text the next part of an event stream */
  receiveEvents(text) {
    const { stream } = this.message
    if (!this.streaming) {
      this.streaming = true
      this.queued = true
      this.idle = true
      stream?.onOpen(this)
      this.listener.onResponse(undefined)
    }
    stream?.onText(text)
  }

  cancel() { this.exchange?.abandon(this) }
}

module.exports.Attempt = Attempt
module.exports.attemptTimedOut = attemptTimedOut
module.exports.displaced = displaced
module.exports.routeBlocked = routeBlocked
module.exports.routeBusy = routeBusy
module.exports.stillQueued = stillQueued
