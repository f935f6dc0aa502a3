// Parses one HTTP/1.1 response. Bytes are strings in Latin-1, which cost less than buffers.

'use strict'

const { util: { inspect } } = require('./builtins.cjs').builtins

const maxHead = 65_536

/** @param {string} bytes */
const decodeUTF8 = bytes =>
  /[\x80-\xff]/.test(bytes) ? Buffer.from(bytes, 'latin1').toString('utf8') : bytes

/** @param {string} text @returns {any} undefined if the text is not JSON */
function parseJSON(text) {
  try {
    return JSON.parse(text)
  } catch {
    return undefined
  }
}

/** @param {string} bytes */
function notHTTP(bytes) {
  const message = `the response is not HTTP: ${inspect(bytes.slice(0, 40))}`
  return Object.assign(new Error(message), { code: 'NOT_HTTP' })
}

class ResponseParser {
  #bodiless
  #input = ''
  /** @type {'head' | 'body' | 'chunk size' | 'chunk' | 'chunk end' | 'trailer' | 'done'} */
  #state = 'head'
  #left = 0 // of the body or the chunk; Infinity if the close ends the body
  #persistent = false

  /** 0 until the head is complete. */
  status = 0
  /** The status line and the headers, in lower case. */
  head = ''
  /** The cluster ID in the header; empty if there is none. */
  clusterID = ''
  /** Whether the response is a node's, and not a proxy's own. */
  fromNode = false
  body = ''

  /** @param {boolean} bodiless the request's method is HEAD */
  constructor(bodiless) { this.#bodiless = bodiless }

  get done() { return this.#state === 'done' }

  /** Whether the connection can carry another request. */
  get reusable() { return this.done && this.#persistent && !this.#input }

  /**
   * Throws if the response is malformed.
   * @param {string} bytes
   */
  feed(bytes) {
    this.#input += bytes
    while (this.#input && this.#step());
  }

  /** Removes the complete lines from the body, and returns them decoded. */
  takeLines() {
    const end = this.body.lastIndexOf('\n') + 1
    const lines = this.body.slice(0, end)
    this.body = this.body.slice(end)
    return decodeUTF8(lines)
  }

  /** Handles the end of the connection. Throws if the response is incomplete. */
  finish() {
    if (this.#left !== Infinity) {
      throw Object.assign(new Error('the connection was closed'), { code: 'ECONNRESET' })
    }
    this.#persistent = false
    this.#state = 'done'
  }

  /** @returns {boolean} false if the next step needs more input */
  #step() {
    const state = this.#state
    if (state === 'done') return false
    if (state === 'body' || state === 'chunk') {
      const part = this.#input.slice(0, this.#left)
      this.body += part
      this.#input = this.#input.slice(part.length)
      this.#left -= part.length
      if (!this.#left) this.#state = state === 'body' ? 'done' : 'chunk end'
      return true
    }
    // Another protocol may never end its "head".
    if (state === 'head' && !'HTTP/'.startsWith(this.#input.slice(0, 5))) throw notHTTP(this.#input)
    const end = (state === 'head' ? /\n\r?\n/ : /\r?\n/).exec(this.#input)
    if (!end) {
      if (this.#input.length > maxHead) throw new Error('the headers of the response are too large')
      return false
    }
    const text = this.#input.slice(0, end.index)
    this.#input = this.#input.slice(end.index + end[0].length)
    if (state === 'head') this.#readHead(text)
    else this.#readLine(text)
    return true
  }

  /** @param {string} text */
  #readHead(text) {
    const start = /^HTTP\/1\.([01]) (\d{3})\b/.exec(text)
    if (!start) throw notHTTP(text)
    const status = Number(start[2])
    if (status < 200) return // an interim response
    const head = text.toLowerCase()
    const length = /\ncontent-length:(.*)/.exec(head)?.[1].trim()
    this.head = head
    this.status = status
    this.clusterID = /\ncoordd-cluster:(.*)/.exec(head)?.[1].trim() ?? ''
    this.fromNode = head.includes('\nx-content-type-options:') // every release sends this header
    this.#persistent = start[1] === '1' && !/\nconnection:.*close/.test(head)
    if (this.#bodiless || status === 204 || status === 304) {
      this.#state = 'done'
    } else if (/\ntransfer-encoding:.*chunked/.test(head)) {
      this.#state = 'chunk size'
    } else if (length === undefined || /^\d{1,15}$/.test(length)) {
      this.#left = Number(length ?? Infinity)
      this.#state = this.#left ? 'body' : 'done'
    } else {
      throw new Error(`invalid Content-Length ${inspect(length.slice(0, 40))}`)
    }
  }

  /** @param {string} line of a chunked body */
  #readLine(line) {
    if (this.#state === 'trailer') {
      if (!line) this.#state = 'done'
    } else if (this.#state === 'chunk end') {
      if (line) throw new Error('a chunk of the response exceeds its size')
      this.#state = 'chunk size'
    } else if (/^[\da-f]{1,8}[ \t]*(;|$)/i.test(line)) {
      this.#left = parseInt(line, 16)
      this.#state = this.#left ? 'chunk' : 'trailer'
    } else {
      throw new Error(`invalid chunk size ${inspect(line.slice(0, 40))}`)
    }
  }
}

module.exports.ResponseParser = ResponseParser
module.exports.decodeUTF8 = decodeUTF8
module.exports.parseJSON = parseJSON
