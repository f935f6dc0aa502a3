// A client for coordd, in one file without dependencies. coordd.d.ts describes it; Clocks, Lease and milliseconds are exported for the table
// of cases in clients/testdata alone. Callers give times in seconds; in here they are in milliseconds.

import { randomBytes } from 'node:crypto'
import { once, setMaxListeners } from 'node:events'
import { readFileSync } from 'node:fs'
import http from 'node:http'
import https from 'node:https'
import { constants, hostname } from 'node:os'
import { basename } from 'node:path'
import { performance } from 'node:perf_hooks'
import { inspect } from 'node:util'

/** @typedef {import('./coordd.js').ConnectOptions} ConnectOptions */
/** @typedef {import('./coordd.js').LockOptions} LockOptions */
/** @typedef {import('./coordd.js').Told} Told */

// ---- errors

export class CoorddError extends Error {
  /** @param {string} message @param {Told} told */
  constructor(message, { code, retryable = false, details, cause }) {
    super(message, cause === undefined ? undefined : { cause })
    this.name = new.target.name
    this.code = code
    this.retryable = retryable
    this.details = details
  }
}
export class Locked extends CoorddError {}
export class WaitTimeout extends CoorddError {}
export class LockLost extends CoorddError {}
export class Denied extends CoorddError {}
export class NoLeader extends CoorddError {}

/** @type {Record<string, typeof CoorddError>} */
const kinds = { LOCKED: Locked, WAIT_TIMEOUT: WaitTimeout, NOT_HELD: LockLost, DENIED: Denied, NOT_LEADER: NoLeader, TIMEOUT: NoLeader }

// ---- time, by the rules of docs/protocol.md, "How long a hold may be relied on"

/** @typedef {{ mono: number, wall: number }} Reading of both clocks */

const noise = 10

/** Clocks reads a wall clock without its steps back, so that a sleep after one counts in full. */
export class Clocks {
  #ahead = 0 // of monotonic time, at the last step or sleep
  #back = 0 // all steps back

  /** @param {Reading} at @returns {Reading} */
  read({ mono, wall }) {
    wall += this.#back
    const ahead = wall - mono
    if (ahead > this.#ahead + noise) this.#ahead = ahead
    else if (ahead < this.#ahead - noise) {
      this.#back += this.#ahead - ahead
      wall = mono + this.#ahead
    }
    return { mono, wall }
  }
}

/** Lease says for how long a hold may be relied on. */
export class Lease {
  /** @type {{ sent: Reading, lasts: number } | undefined} */
  #term
  #over = false

  /** @param {Reading} at @returns {number} 0: others may have the lock, and it stays lost */
  left(at) {
    if (!this.#term) return 0
    const left = this.#term.lasts - passed(this.#term.sent, at)
    if (left <= 0) this.#over = true
    return this.#over ? 0 : left
  }

  /** @param {Reading} sent @param {Reading} received @param {number} lasts what the answer says, counted from the sending */
  renew(sent, received, lasts) {
    this.left(received) // what was over before is not brought back
    if (!this.#term || sent.mono + lasts > this.#term.sent.mono + this.#term.lasts) this.#term = { sent, lasts }
  }

  end() { this.#over = true }
}

/** @param {Reading} from @param {Reading} to */
const passed = (from, to) => Math.max(to.mono - from.mono, to.wall - from.wall) // a monotonic clock may stand still while the machine sleeps

const clocks = new Clocks()
const now = () => clocks.read({ mono: performance.now(), wall: Date.now() })

/** @param {string} text a duration of a response, like 12.548s @returns {number} rounded down: a lease must never seem longer than it is */
export function milliseconds(text) {
  const [, whole, fraction = ''] = /^(-?\d+)(?:\.(\d+))?s$/.exec(text) ?? []
  return Number(whole + fraction.padEnd(3, '0').slice(0, 3))
}

/** @param {number} ms */
const duration = ms => `${Math.ceil(ms)}ms`

// ---- arguments

/** @param {string} what @param {unknown} value @returns {number} in milliseconds */
function seconds(what, value) {
  if (typeof value !== 'number' || !(value >= 0)) throw new TypeError(`${what} is a number of seconds, not ${inspect(value)}`)
  if (value === Infinity) return value
  const [digits, exponent] = value.toExponential().split('e') // moves the decimal point: as floats, 2.007 * 1000 exceeds 2007
  return Number(`${digits}e${Number(exponent) + 3}`)
}

/** @param {string} what @param {unknown} name @returns {string} as one segment of a path */
function segment(what, name) {
  if (typeof name !== 'string' || name === '') throw new TypeError(`the name of a ${what} is a text, not ${inspect(name)}`)
  try {
    return encodeURIComponent(name)
  } catch (cause) {
    throw new TypeError(`the name of a ${what} has half a character: ${inspect(name)}`, { cause })
  }
}

/** @param {string} what @param {unknown} value @returns {number} */
function permits(what, value) {
  if (!Number.isSafeInteger(value) || Number(value) < 1) throw new TypeError(`${what} is a whole number from 1 on, not ${inspect(value)}`)
  return Number(value)
}

/** @param {unknown} options */
function object(options) {
  if (typeof options !== 'object' || options === null) throw new TypeError(`options are an object, like { ttl: 5 }, not ${inspect(options)}`)
}

/** @param {object} options what is left of them */
function nothingElse(options) {
  const [name] = Object.keys(options)
  if (name !== undefined) throw new TypeError(`there is no option ${name}`)
}

/** @param {unknown} given @returns {URL[]} */
function addressesOf(given) {
  const list = typeof given === 'string' ? given.split(',') : Array.isArray(given) && given.length ? given : [given]
  return list.map(text => {
    try {
      const url = new URL(String(text).trim())
      if (/^https?:$/.test(url.protocol) && url.pathname === '/' && !url.search && !url.hash) return url
    } catch {} // said below
    throw new TypeError(`${inspect(text)} is not the address of a node, like http://127.0.0.1:8411`)
  })
}

// ---- requests

/**
 * @typedef {object} How a request is sent
 * @property {Record<string, string>} [query]
 * @property {object} [params]
 * @property {Record<string, string>} [headers]
 * @property {AbortSignal[]} [signals] that end it
 * @property {boolean} [quiet] the process does not stay for it
 * @property {{ sent: number }} [tried] counts how often a node may have got it
 */
/** @typedef {{ value: any, sent: Reading, received: Reading }} Answer */

const longestTimeout = 86_400_000 // far beyond it Node's timers run out at once
const silence = new Error('it is silent')
const overdue = new Error('a wait is over, and its node is silent: a request that was sent anew may have begun another one')
const overtime = 1000 // how long after its end the answer to a wait may come
const passes = [408, 429, 500, 502, 503, 504] // statuses of a proxy that has no node, or no time, at the moment
const hopeless = /CERT|SIGNATURE|EPROTO|HPE_INVALID_CONSTANT/ // another authority, or not HTTP: that stays so

/** Nodes sends requests to whichever node answers. */
class Nodes {
  #at = 0
  /** @type {Record<string, string>} */
  #headers = {}
  /** @type {Set<Promise<void>>} */
  #later = new Set()

  /** @param {import('./coordd.js').Addresses} addresses @param {ConnectOptions} options */
  constructor(addresses, { user, password, ca, namespace, timeout = 5 }) {
    const urls = addressesOf(addresses)
    this.timeout = seconds('timeout', timeout)
    if (this.timeout > longestTimeout) throw new TypeError(`timeout is a number of seconds up to 86,400, not ${inspect(timeout)}`)
    /** @type {Record<string, string>} */
    this.query = namespace === undefined ? {} : { namespace }
    user ??= decodeURIComponent(urls[0].username)
    password ??= decodeURIComponent(urls[0].password)
    if (user) this.#headers.Authorization = `Basic ${Buffer.from(`${user}:${password}`).toString('base64')}`
    const authority = ca && !ca.includes('-----BEGIN') ? readFileSync(ca) : ca
    const plain = new http.Agent({ keepAlive: true })
    const secret = new https.Agent({ keepAlive: true, ca: authority })
    this.agents = [plain, secret]
    this.all = urls.map(({ protocol, hostname: host, port, origin }) => {
      const [{ request }, agent] = protocol === 'https:' ? [https, secret] : [http, plain]
      if (ca && agent === plain) throw new TypeError(`an authority is for addresses with https://, and ${origin} is none`)
      return { origin, request, to: { host: host.replace(/^\[|\]$/g, ''), port, agent } }
    })
  }

  /**
   * ask sends a request that may be repeated until it is answered, to one node after the other. limit is for how long nobody may answer,
   * patience for how long one node. Whoever waits for a lock hears nothing meanwhile: waits is for how long, and limit then counts from
   * when a node had the request last. Silence after that time is overdue.
   * @param {string} method @param {string} path @param {string} field one that the answer has if it is coordd's
   * @param {How & { limit?: number, patience?: number, waits?: number }} how
   * @returns {Promise<Answer>}
   */
  async ask(method, path, field, { limit = this.timeout, patience = this.timeout / 3, waits = 0, tried = { sent: 0 }, ...how } = {}) {
    let start = performance.now()
    let end = start + limit + waits
    const due = waits ? start + waits : Infinity
    const wrong = new Set()
    let passing // says more than a wrong address beside it: the request may have been executed
    for (let pause = 20; ; pause = Math.min(2 * pause, 500)) {
      const at = this.#at
      const begun = performance.now()
      const waited = Math.min(patience, Math.min(start + limit, end) - begun, Math.max(0, due - begun) + overtime)
      const before = tried.sent
      try {
        const sent = now()
        const value = await this.#send(this.all[at], method, path, waited, { ...how, field, tried })
        return { value, sent, received: now() }
      } catch (err) {
        if (!(err instanceof CoorddError && (err.retryable || err.code === 'NOT_COORDD'))) throw err
        const cause = /** @type {any} */ (err.cause)
        if (this.#at === at) this.#at = (at + 1) % this.all.length
        const took = performance.now() - begun
        if (cause === silence) {
          if (tried.sent > before && performance.now() >= due) throw overdue
          const still = Math.max(0, took - waited) // this process stood still: there may be an answer
          start += still
          end += still
          if (!waits) patience *= 2
        }
        if (waits && tried.sent > before) start = cause === silence ? performance.now() : start + took
        if (!err.retryable || hopeless.test(cause?.code)) wrong.add(at)
        if (wrong.size === this.all.length) throw new CoorddError(err.message, { code: 'NOT_COORDD', cause })
        if (err.retryable) passing = err
        if (performance.now() + pause >= Math.min(start + limit, end)) throw passing ?? err
      }
      await new Promise(resolve => {
        const timer = setTimeout(resolve, pause)
        if (how.quiet) timer.unref()
      })
    }
  }

  /** @param {Nodes['all'][0]} node @param {string} method @param {string} path @param {number} patience @param {How & { field: string }} how */
  async #send(node, method, path, patience, { query, field, params, headers, signals = [], quiet, tried }) {
    for (const s of signals) if (s.aborted) throw s.reason
    const search = new URLSearchParams({ ...this.query, ...query })
    const body = params && JSON.stringify(params)
    const length = body && { 'Content-Length': String(Buffer.byteLength(body)) } // which Node leaves out of a DELETE
    const request = node.request({ ...node.to, method, path: `/api/v1${path}?${search}`, headers: { ...this.#headers, ...headers, ...length } })
    const timer = setTimeout(() => request.destroy(silence), patience)
    const stop = () => request.destroy()
    for (const s of signals) s.addEventListener('abort', stop)
    request.on('error', () => {}) // also one that comes after the answer has begun
    request.on('finish', () => { if (tried) tried.sent++ })
    if (quiet) {
      timer.unref()
      request.on('socket', socket => socket.unref())
    }
    try {
      request.end(body)
      const [answer] = await once(request, 'response')
      let text = ''
      for await (const part of answer.setEncoding('utf8')) text += part
      return read(node.origin, field, answer.statusCode, text)
    } catch (/** @type {any} */ err) {
      for (const s of signals) if (s.aborted) throw s.reason
      if (err instanceof CoorddError) throw err
      throw new NoLeader(`${node.origin} does not answer: ${err.message || err.code}`, { code: 'TIMEOUT', retryable: true, cause: err })
    } finally {
      clearTimeout(timer)
      for (const s of signals) s.removeEventListener('abort', stop)
    }
  }

  /** @param {string} path @param {How} how it says which hold that is, or which wish @param {number} ttl */
  async giveBack(path, how, ttl) {
    await this.ask('DELETE', path, 'state', how).catch(err => {
      if (err.retryable) this.later(this.ask('DELETE', path, 'state', { ...how, limit: ttl, quiet: true }))
    })
  }

  /** @template T @param {Promise<T>} work that close waits for @returns {Promise<T>} */
  later(work) {
    const done = work.then(() => {}, () => {}).then(() => { this.#later.delete(done) })
    this.#later.add(done)
    return work
  }

  async close() {
    let late = false
    /** @type {NodeJS.Timeout | undefined} */
    let timer
    const over = new Promise(resolve => { timer = setTimeout(() => resolve(late = true), this.timeout) })
    while (this.#later.size && !late) await Promise.race([over, Promise.all(this.#later)])
    clearTimeout(timer)
    for (const agent of this.agents) agent.destroy()
  }
}

/** @param {string} origin @param {string} field @param {number} status @param {string} text */
function read(origin, field, status, text) {
  let value
  try {
    value = JSON.parse(text)
  } catch {} // said below
  if (status === 200 && (value?.[field] ?? null) !== null) return value
  const { code, message, details, retryable } = value?.error ?? {}
  if (typeof code !== 'string' || typeof retryable !== 'boolean') {
    const what = `${origin} does not answer as coordd does: status ${status}, ${inspect(text.slice(0, 100))}`
    throw new CoorddError(what, { code: 'NOT_COORDD', retryable: passes.includes(status) })
  }
  // All that is sent here may be repeated.
  throw new (kinds[code] ?? CoorddError)(message, { code, details, retryable: retryable || code === 'OUTCOME_UNKNOWN' })
}

// ---- locks

const native = Object.getOwnPropertyDescriptors(AbortSignal.prototype)

class Lock {
  /** Shown to whoever copies it into another thread, which fails. */
  thread = Symbol('a lock of coordd belongs to the thread that took it')
  #nodes
  #path
  #headers
  #ttl
  #lease = new Lease()
  #lasts = 0 // as the last answer said
  #control = new AbortController()
  /** @type {LockLost | undefined} */
  #ended
  /** @type {unknown} */
  #trouble // of the last renewal
  #renewing = false
  /** @type {NodeJS.Timeout | undefined} */
  #timer
  /** @type {Promise<void> | undefined} */
  #released

  /** @param {Nodes} nodes @param {string} name @param {string} path @param {number} ttl @param {Answer} answer */
  constructor(nodes, name, path, ttl, answer) {
    this.name = name
    this.fence = BigInt(answer.value.fence)
    this.#nodes = nodes
    this.#path = path
    this.#headers = { 'Coordd-Token': answer.value.token }
    this.#ttl = ttl
    this.#trust(answer)
    const signal = this.#control.signal
    setMaxListeners(0, signal)
    /** @param {PropertyDescriptor} property */
    const looking = property => ({ get: () => (this.#look(), property.get?.call(signal)) })
    Object.defineProperties(signal, {
      aborted: looking(native.aborted), reason: looking(native.reason), throwIfAborted: { value: () => this.check() },
    })
  }

  /** @param {Answer} answer */
  #trust({ value, sent, received }) {
    this.#lasts = milliseconds(value.expires_in)
    this.#lease.renew(sent, received, this.#lasts)
  }

  /** @param {How & { limit?: number, patience?: number }} how */
  async #renew(how) {
    this.#trust(await this.#nodes.ask('PUT', this.#path, 'expires_in', { ...how, headers: this.#headers }))
  }

  /**
   * begin returns whether the lock is held, and keeps it from then on.
   * @param {Answer} answer that granted it @param {AbortSignal[]} signals
   */
  async begin({ sent, received }, signals) {
    if (passed(sent, received) >= this.#lasts / 10) { // it waited, and less time is left than there may be
      this.#lease = new Lease()
      await this.#renew({ signals })
    }
    this.#watch()
    return this.valid()
  }

  /** #watch looks at the clocks each second, since a timer runs late after a sleep, and renews when a third of the time is over. */
  #watch() {
    const left = this.#look()
    if (!left) return
    const due = left - this.#lasts * 2 / 3
    if (due <= 0 && !this.#renewing) {
      this.#renewing = true
      this.#renew({ signals: [this.signal], quiet: true, limit: this.#lasts, patience: this.#lasts / 4 }).catch(err => {
        this.#trouble = err
        if (err instanceof LockLost) this.#lease.end()
      }).finally(() => {
        this.#renewing = false
        this.#look()
      })
    }
    this.#timer = setTimeout(() => this.#watch(), Math.min(1000, due > 0 ? due : left) + 1)
    this.#timer.unref()
  }

  /** #look says how much time is left. Whoever finds that none is tells all. */
  #look() {
    if (this.#ended) return 0
    const left = this.#lease.left(now())
    if (!left) this.#end(new LockLost(`the lock ${inspect(this.name)} is lost`, { code: 'NOT_HELD', cause: this.#trouble }))
    return left
  }

  /** @param {LockLost} why */
  #end(why) {
    if (this.#ended) return
    this.#ended = why
    clearTimeout(this.#timer)
    this.#control.abort(why)
  }

  get signal() { return this.#control.signal }
  get lost() { return !this.#look() && this.#ended?.code === 'NOT_HELD' }
  valid() { return this.#look() > 0 }
  remaining() { return this.#look() / 1000 }

  check() {
    if (!this.#look()) throw this.#ended
  }

  /** @param {(why: LockLost) => void} callback */
  onLost(callback) {
    if (typeof callback !== 'function') throw new TypeError(`onLost takes a function, not ${inspect(callback)}`)
    const tell = () => { if (this.#ended?.code === 'NOT_HELD') callback(this.#ended) }
    if (this.valid()) this.signal.addEventListener('abort', tell)
    else queueMicrotask(tell)
  }

  release() {
    this.#look()
    this.#end(new LockLost(`the lock ${inspect(this.name)} was released`, { code: 'RELEASED' }))
    return this.#released ??= this.#nodes.giveBack(this.#path, { headers: this.#headers }, this.#ttl)
  }

  [Symbol.asyncDispose]() { return this.release() }
  [inspect.custom]() { return `Lock { name: ${inspect(this.name)}, fence: ${this.fence}n, remaining: ${this.remaining()} }` }
}

// ---- numbers

/**
 * Source gives out what is drawn in batches. Those who ask while a batch is drawn share the next one.
 * @template T
 */
class Source {
  #draw
  #drawing = false
  /** @type {T[]} */
  #ready = []
  /** @type {{ resolve: (item: T) => void, reject: (why: unknown) => void }[]} */
  #waiting = []

  /** @param {(least: number) => Promise<T[]>} draw */
  constructor(draw) { this.#draw = draw }

  /** @returns {Promise<T>} */
  next() {
    return new Promise((resolve, reject) => {
      this.#waiting.push({ resolve, reject })
      if (!this.#drawing) this.#serve()
    })
  }

  async #serve() {
    this.#drawing = true
    await undefined // for whoever asks in the same turn
    while (this.#waiting.length) {
      try {
        if (!this.#ready.length) this.#ready = await this.#draw(Math.min(this.#waiting.length, 1000))
        const items = this.#ready.splice(0, this.#waiting.length)
        this.#waiting.splice(0, items.length).forEach(({ resolve }, i) => resolve(items[i]))
      } catch (err) {
        for (const { reject } of this.#waiting.splice(0)) reject(err)
      }
    }
    this.#drawing = false
  }
}

// ---- the client

const longestWait = 3_600_000 // of one request
const underWay = 100 // a request that is ended may still arrive for so long, and what gives it up has to come after it

const sessionUsed = 60_000 // for so long numbers are asked for in one session
const sessionOver = ['SESSION_EXPIRED', 'SESSION_UNKNOWN', 'DENIED'] // the last: a cluster that began anew has given its number to another one

const newKey = () => ({ 'Idempotency-Key': randomBytes(16).toString('base64url') })

/** @type {Set<Client>} */
const open = new Set()
process.on('beforeExit', () => { for (const client of open) client.close() })

class Client {
  thread = Symbol('a client of coordd belongs to the thread that made it: connect in each')
  #nodes
  #owner
  #ttl
  #exits
  /** @type {Set<Lock>} */
  #locks = new Set()
  #closing = new AbortController()
  /** @type {Promise<void> | undefined} */
  #closed

  /** @param {import('./coordd.js').Addresses} addresses @param {ConnectOptions} options */
  constructor(addresses, { owner = `${basename(process.argv[1] ?? 'node')}[${process.pid}]@${hostname()}`, ttl = 15, signals = [], ...options }) {
    const { user, password, ca, namespace, timeout, ...rest } = options
    nothingElse(rest)
    if (!Array.isArray(signals) || signals.some(s => !(s in constants.signals))) throw new TypeError(`signals are a list like ['SIGTERM'], not ${inspect(signals)}`)
    this.#nodes = new Nodes(addresses, options)
    this.#owner = owner
    this.#ttl = seconds('ttl', ttl)
    this.#exits = signals
    for (const s of signals) process.on(s, this.#exit)
    setMaxListeners(0, this.#closing.signal)
    open.add(this)
  }

  /** @param {NodeJS.Signals} signal */
  #exit = async signal => {
    await this.close()
    if (!process.listenerCount(signal)) process.kill(process.pid, signal) // as if nobody had listened
  }

  /** @param {string} method @param {string} path @param {string} field @param {How} [how] */
  #ask(method, path, field, how) { return this.#nodes.ask(method, path, field, { ...how, signals: [this.#closing.signal] }) }

  /** @param {string} name @param {LockOptions} [options] */
  async lock(name, options) { return this.#nodes.later(this.#take(name, {}, options)) }

  /** @param {string} name @param {import('./coordd.js').TryOptions} [options] */
  async tryLock(name, options = {}) {
    object(options)
    return this.lock(name, { ...options, wait: 0 })
  }

  /** @param {string} name @param {LockOptions} [options] */
  async shared(name, options) { return this.#nodes.later(this.#take(name, { shared: true }, options)) }

  /** @param {string} name @param {number} limit @param {LockOptions & { count?: number }} [options] */
  async semaphore(name, limit, options = {}) {
    object(options)
    const { count = 1, ...rest } = options
    return this.#nodes.later(this.#take(name, { limit: permits('limit', limit), count: permits('count', count) }, rest))
  }

  /** @param {string} name @param {object} kind @param {LockOptions} [options] */
  async #take(name, kind, options = {}) {
    object(options)
    const { wait = Infinity, ttl, metadata, maxHold, delay, signal, ...rest } = options
    nothingElse(rest)
    if (signal !== undefined && !(signal instanceof AbortSignal)) throw new TypeError(`signal is an AbortSignal, not ${inspect(signal)}`)
    const path = `/locks/${segment('lock', name)}`
    const lasts = ttl === undefined ? this.#ttl : seconds('ttl', ttl)
    const params = {
      ...kind, owner: this.#owner, ttl: duration(lasts), metadata, keep_place: true,
      max_hold: maxHold === undefined ? undefined : duration(seconds('maxHold', maxHold)),
      delay: delay === undefined ? undefined : duration(seconds('delay', delay)),
    }
    const signals = signal ? [this.#closing.signal, signal] : [this.#closing.signal]
    const most = seconds('wait', wait)
    const end = performance.now() + most
    for (;;) {
      const waits = most && Math.min(Math.max(end - performance.now(), 1), longestWait) // 0 is to try once
      try {
        const answer = await this.#wish(path, params, lasts, waits, signals)
        const lock = new Lock(this.#nodes, name, path, lasts, answer)
        if (await this.#begin(lock, answer, signals)) return lock
        if (performance.now() >= end) throw new LockLost(`the lock ${inspect(name)} was lost before it could be used`, { code: 'NOT_HELD' })
      } catch (err) {
        if (most && err instanceof Locked) { // by the last try
          if (performance.now() >= end) throw new WaitTimeout(`the wait for ${inspect(name)} ended before the lock was free`, { code: 'WAIT_TIMEOUT' })
        } else if (!(err instanceof WaitTimeout && performance.now() < end)) throw err
      }
    }
  }

  /**
   * #wish asks for a lock under a key of its own. By that it gives up what it may wait for or have though no answer came.
   * @param {string} path @param {object} params @param {number} ttl @param {number} waits @param {AbortSignal[]} signals
   * @returns {Promise<Answer>}
   */
  async #wish(path, params, ttl, waits, signals) {
    const how = { params: { ...params, wait: duration(waits) }, headers: newKey() }
    const arrived = () => new Promise(resolve => setTimeout(resolve, underWay))
    const patience = waits ? Math.min(ttl / 3, this.#nodes.timeout) : undefined
    const tried = { sent: 0 }
    try {
      return await this.#nodes.ask('POST', path, 'fence', { ...how, patience, waits, signals, tried }).catch(async err => {
        if (err !== overdue) throw err
        await arrived()
        await this.#nodes.ask('DELETE', path, 'state', { ...how, signals }).catch(err => { if (!(err instanceof LockLost)) throw err })
        return this.#wish(path, params, ttl, 0, signals) // silence does not say that somebody has the lock: its node may be gone
      })
    } catch (err) {
      if (tried.sent && (err instanceof CoorddError && (err.retryable || err.code === 'NOT_COORDD') || signals.some(s => s.aborted))) {
        this.#nodes.later(arrived().then(() => this.#nodes.giveBack(path, how, ttl)))
      }
      throw err
    }
  }

  /** @param {Lock} lock @param {Answer} answer @param {AbortSignal[]} signals */
  async #begin(lock, answer, signals) {
    try {
      const held = await lock.begin(answer, signals)
      for (const s of signals) if (s.aborted) throw s.reason
      if (held) {
        this.#locks.add(lock)
        lock.signal.addEventListener('abort', () => this.#locks.delete(lock))
        return true
      }
    } catch (err) {
      if (!(err instanceof LockLost)) throw err
    } finally {
      if (!this.#locks.has(lock)) await lock.release()
    }
    return false
  }

  /** @param {string} name */
  async lockInfo(name) {
    const { lock } = (await this.#ask('GET', `/locks/${segment('lock', name)}`, 'lock')).value
    const holders = lock.holders.map((/** @type {any} */ h) => ({
      owner: h.owner, fence: BigInt(h.fence), mode: h.mode, count: Number(h.count), metadata: h.metadata, expiresIn: parseFloat(h.expires_in),
    }))
    return { name: lock.name, state: lock.state, holders, waiting: Number(lock.waiting) }
  }

  /** @param {string} format @returns {Source<string>} */
  #ids(format) { // without a key: an ID that nobody got is no loss
    return new Source(async count => (await this.#ask('POST', '/ids', 'ids', { params: { format, count } })).value.ids)
  }

  #uuids = this.#ids('uuid')
  #uuid7s = this.#ids('uuid7')
  newUUID() { return this.#uuids.next() }
  newUUID7() { return this.#uuid7s.next() }

  /** @type {Map<string, Source<bigint>>} */
  #sequences = new Map()

  /** @param {string} name */
  sequence(name) {
    const path = `/sequences/${segment('sequence', name)}`
    const found = this.#sequences.get(path) ?? this.#numbers(path)
    this.#sequences.set(path, found)
    return found
  }

  /** @param {string} path of a sequence @returns {Source<bigint>} */
  #numbers(path) {
    let size = 1
    let last = -Infinity
    /** @type {boolean | undefined} its numbers are in the order of the calls of all clients, so that none is kept at hand */
    let strict
    const alloc = this.#allocator(path)
    return new Source(async least => {
      size = performance.now() - last < 1000 ? Math.min(2 * size, 1000) : 1 // so that few are wasted when the program ends
      last = performance.now()
      if (size > least) strict ??= await this.#isStrict(path)
      const params = { count: strict === false ? Math.max(least, size) : least, min_count: 1 }
      const { value: { lo, step, count } } = await alloc(params).catch(async err => {
        if (err.code !== 'SEQ_NOT_FOUND') throw err
        await this.#ask('POST', path, 'sequence', { headers: newKey() })
        return alloc(params)
      })
      return Array.from({ length: Number(count) }, (_, i) => BigInt(lo) + BigInt(i) * BigInt(step))
    })
  }

  /**
   * #allocator asks for numbers, one request after the other, each executed once. An Idempotency-Key would cost the cluster a session for each
   * request, which is each number of a strict sequence: these are numbered in one session.
   * @param {string} path of a sequence @returns {(params: object) => Promise<Answer>}
   */
  #allocator(path) {
    const ttl = duration(Math.min(sessionUsed + 2 * this.#nodes.timeout, longestTimeout)) // it outlives the repeats of its last request
    let last = { session: '', secret: '', seq: 0 }
    let opened = -Infinity
    return async params => {
      for (;;) {
        const begun = performance.now()
        const old = begun - opened < sessionUsed
        if (!old) {
          const [secret, nonce] = [randomBytes(16).toString('base64'), randomBytes(16).toString('base64')]
          const { value } = await this.#ask('POST', '/sessions', 'session', { params: { ttl, owner: this.#owner, secret, nonce } })
          last = { session: value.session, secret, seq: 0 }
          opened = begun
        }
        last.seq++
        try {
          return await this.#ask('POST', `${path}/alloc`, 'lo', { params: { ...params, ...last } })
        } catch (err) {
          if (!(old && err instanceof CoorddError && sessionOver.includes(err.code))) throw err
          opened = -Infinity
        }
      }
    }
  }

  /** @param {string} path of a sequence; undefined if there is none */
  #isStrict(path) {
    return this.#ask('GET', path, 'sequence').then(({ value }) => value.sequence.order === 'STRICT', err => {
      if (err.code !== 'SEQ_NOT_FOUND') throw err
      return undefined
    })
  }

  close() { return this.#closed ??= this.#close() }

  async #close() {
    open.delete(this)
    for (const s of this.#exits) process.off(s, this.#exit)
    this.#closing.abort(new CoorddError('the client is closed', { code: 'CLOSED' }))
    await Promise.all([...this.#locks].map(lock => lock.release()))
    await this.#nodes.close()
  }

  [Symbol.asyncDispose]() { return this.close() }
  [inspect.custom]() { return `Client { ${this.#nodes.all.map(n => n.origin).join(', ')} }` }
}

/** @type {typeof import('./coordd.js').connect} */
export const connect = (addresses, options = {}) => {
  object(options)
  return new Client(addresses, options)
}
