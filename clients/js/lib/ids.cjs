// UUIDs, snowflakes and the numbers of sequences.

'use strict'

const { checkCount } = require('./arguments.cjs')
const { monotonic } = require('./clock.cjs')
const { formatDuration } = require('./duration.cjs')
const { hasCode } = require('./errors.cjs')
const { crypto } = require('./loader.cjs').builtins
const { isInteger } = require('./results.cjs')
const { idempotencyKey, maxTimeout } = require('./transport.cjs')

/** @typedef {import('./context.cjs').Context} Context */

const maxBatch = 1000
const sessionUse = 60_000 // how long one session serves the requests of a sequence
// DENIED: a cluster that was bootstrapped again has given the session's ID to another client.
const sessionGone = ['SESSION_EXPIRED', 'SESSION_UNKNOWN', 'DENIED']

/**
 * Hands out items that are drawn in batches. Calls during a draw share the next one.
 * @template T
 */
class Source {
  #draw
  #drawing = false
  /** @type {T[]} */
  #ready = []
  /** @type {{ resolve: (item: T) => void, reject: (reason: unknown) => void }[]} */
  #waiting = []

  /** @param {Context} context @param {(needed: number) => Promise<T[]>} draw */
  constructor(context, draw) {
    this.#draw = (/** @type {number} */ needed) => draw(needed).catch(context.fail)
  }

  /** @returns {Promise<T>} */
  next() {
    return new Promise((resolve, reject) => {
      this.#waiting.push({ resolve, reject })
      if (!this.#drawing) this.#serve()
    })
  }

  async #serve() {
    this.#drawing = true
    await undefined // lets the other calls of this tick join the batch
    while (this.#waiting.length) {
      try {
        if (!this.#ready.length) {
          this.#ready = await this.#draw(Math.min(this.#waiting.length, maxBatch))
        }
        const items = this.#ready.splice(0, this.#waiting.length)
        this.#waiting.splice(0, items.length).forEach(({ resolve }, i) => resolve(items[i]))
      } catch (err) {
        for (const { reject } of this.#waiting.splice(0)) reject(err)
      }
    }
    this.#drawing = false
  }
}

/**
 * Draws exactly `count` IDs, so that none is cached with an old timestamp. The request needs no
 * idempotency key: an ID in a lost response is merely unused.
 * @param {Context} context @param {{ format: string, count: number, pool?: string }} params
 * @param {(id: any) => boolean} isValid
 * @returns {Promise<string[]>}
 */
async function drawIDs(context, params, isValid) {
  const { value } = await context.request('POST', '/ids', {
    params,
    matches: ({ ids }) => Array.isArray(ids) && ids.length === params.count && ids.every(isValid),
  })
  return value.ids
}

/** @param {Context} context @param {'uuid' | 'uuid7'} format @returns {Source<string>} */
function uuidSource(context, format) {
  /** @param {unknown} id */
  const isValid = id =>
    typeof id === 'string' && id.length === 36 && (id[14] === '7') === (format === 'uuid7')
  return new Source(context, count => drawIDs(context, { format, count }, isValid))
}

class Snowflake {
  #source

  /** @param {Context} context @param {string} pool */
  constructor(context, pool) {
    this.#source = new Source(context, async count =>
      (await drawIDs(context, { format: 'snowflake', pool, count }, isInteger)).map(BigInt))
  }

  next() { return this.#source.next() }

  /** @param {number} count */
  async batch(count) {
    checkCount('count', count)
    const ids = []
    while (ids.length < count) {
      const length = Math.min(count - ids.length, maxBatch)
      ids.push(...await Promise.all(Array.from({ length }, () => this.#source.next())))
    }
    return ids
  }
}

/**
 * Returns a function that allocates ranges, one request at a time, each executed once. The requests
 * are numbered in one session, because an idempotency key would cost the cluster a session for
 * each request, and so for each number of a strict sequence.
 * @param {Context} context @param {string} path
 * @returns {(count: number) => Promise<bigint[]>} at least one number, and at most `count`
 */
function allocator(context, path) {
  // The session outlives the retries of its last request.
  const ttl = formatDuration(Math.min(sessionUse + 2 * context.transport.timeout, maxTimeout))
  const random = () => crypto.randomBytes(16).toString('base64')
  let identity = { session: '', secret: '', seq: 0 }
  let opened = -Infinity
  return async count => {
    for (;;) {
      const began = monotonic()
      const reused = began - opened < sessionUse
      if (!reused) {
        const params = { ttl, owner: context.owner, secret: random(), nonce: random() }
        const { value } = await context.request('POST', '/sessions', {
          params, matches: document => isInteger(document.session),
        })
        identity = { session: value.session, secret: params.secret, seq: 0 }
        opened = began
      }
      identity.seq++
      try {
        const { value } = await context.request('POST', `${path}/alloc`, {
          params: { count, min_count: 1, ...identity },
          matches: range => isInteger(range.lo) && isInteger(range.step) &&
            Number(range.count) >= 1 && Number(range.count) <= count,
        })
        const [first, step] = [BigInt(value.lo), BigInt(value.step)]
        return Array.from({ length: Number(value.count) }, (_, i) => first + BigInt(i) * step)
      } catch (err) {
        if (!reused || !hasCode(err, ...sessionGone)) throw err
        opened = -Infinity
      }
    }
  }
}

/** @param {Context} context @param {string} name @param {string} path @returns {Source<bigint>} */
function sequenceSource(context, name, path) {
  const allocate = allocator(context, path)
  /** @param {any} document */
  const matches = document => document.sequence?.name === name
  /** @returns {Promise<boolean | undefined>} undefined if the sequence does not exist */
  const readStrict = () => context.request('GET', path, { matches }).then(
    ({ value }) => value.sequence.order === 'STRICT',
    err => {
      if (!hasCode(err, 'SEQ_NOT_FOUND')) throw err
      return undefined
    })
  let size = 1
  let lastDraw = -Infinity
  /** @type {boolean | undefined} a strict sequence orders all clients' calls, so it has no cache */
  let strict
  return new Source(context, async needed => {
    // Ranges grow only under load, so that few numbers are wasted when the program ends.
    size = monotonic() - lastDraw < 1000 ? Math.min(2 * size, maxBatch) : 1
    lastDraw = monotonic()
    if (size > needed) strict ??= await readStrict()
    const count = strict === false ? Math.max(needed, size) : needed
    try {
      return await allocate(count)
    } catch (err) {
      if (!hasCode(err, 'SEQ_NOT_FOUND')) throw err
      await context.request('POST', path, { headers: idempotencyKey(), matches })
      return allocate(count)
    }
  })
}

module.exports = { Snowflake, sequenceSource, uuidSource }
