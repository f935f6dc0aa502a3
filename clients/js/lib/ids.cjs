// UUIDs, snowflakes and the numbers of sequences.

'use strict'

const { waitAtMost } = require('./abort.cjs')
const { checkCount } = require('./arguments.cjs')
const { crypto, util: { inspect } } = require('./builtins.cjs').builtins
const { monotonic } = require('./clock.cjs')
const { formatDuration } = require('./duration.cjs')
const { CoorddError, classify, hasCode } = require('./errors.cjs')
const { CallPolicy } = require('./policy.cjs')
const { isInteger } = require('./results.cjs')
const { idempotencyKey, maxTimeout } = require('./transport.cjs')

/** @typedef {import('./cluster.cjs').Cluster} Cluster */
/** @typedef {import('./context.cjs').Context} Context */
/** @typedef {import('./transport.cjs').Request} Request */

const maxBatch = 1000
const sessionUse = 60_000 // how long one session serves the requests of a sequence
const maxNewDomain = 32767 // only a restore or a recovery gives a cluster a higher ID domain

// The remedies for a sequence that would repeat numbers.
const create = "run `coordd seq create NAME --start N` with the sequence's other settings"
const recreate = `stop the sequence's other clients, run \`coordd seq delete NAME\`, then ${create}`
const advance = 'run `coordd seq advance NAME --to N`'

/**
 * Hands out items that are drawn in batches. Calls during a draw share the next one.
 * @template T
 */
class Source {
  #binding
  #cluster // of the items that are ready
  #draw
  #sleep
  #timeout
  #drawing = false
  #drawnAt = -Infinity
  /** @type {T[]} */
  #ready = []
  /** @type {{ resolve: (item: T) => void, reject: (reason: unknown) => void, began: number }[]} */
  #waiting = []

  /** @param {Context} context @param {(needed: number, policy: CallPolicy) => Promise<T[]>} draw */
  constructor(context, draw) {
    this.#binding = context.transport.binding
    this.#cluster = this.#binding.current
    this.#timeout = context.transport.timeout
    /** @type {typeof draw} */
    this.#draw = (needed, policy) => draw(needed, policy).catch(context.fail)
    /** @param {number} ms */
    this.#sleep = ms => waitAtMost(ms, { signals: context.signals() }).catch(context.fail)
  }

  /** @returns {Promise<T>} */
  next() {
    return new Promise((resolve, reject) => {
      this.#waiting.push({ resolve, reject, began: monotonic() })
      if (!this.#drawing) this.#serve()
    })
  }

  async #serve() {
    this.#drawing = true
    await undefined // lets the other calls of this tick join the batch
    while (this.#waiting.length) {
      try {
        if (!this.#ready.length || this.#cluster.successor) {
          this.#ready = []
          this.#ready = await this.#drawAtTurn()
          this.#drawnAt = monotonic()
        }
        const items = this.#ready.splice(0, this.#waiting.length)
        this.#waiting.splice(0, items.length).forEach(({ resolve }, i) => resolve(items[i]))
      } catch (err) {
        for (const { reject } of this.#waiting.splice(0)) reject(err)
      }
    }
    this.#drawing = false
  }

  /**
   * The wait for earlier calls is no outage, so a call's timeout begins with the latest draw.
   * @param {{ began: number }} call
   */
  #deadline({ began }) { return Math.max(began, this.#drawnAt) + this.#timeout }

  /** At a rate limit, fails only the calls whose timeout ends before the next turn. */
  async #drawAtTurn() {
    let throttled = 0
    for (;;) {
      this.#cluster = this.#binding.current
      const policy = new CallPolicy(this.#deadline(this.#waiting[0]))
      policy.throttled = throttled
      try {
        return await this.#draw(Math.min(this.#waiting.length, maxBatch), policy)
      } catch (err) {
        const retryAt = Math.max(policy.retryAt, policy.limit)
        const expired = this.#waiting.findIndex(call => this.#deadline(call) > retryAt)
        if (classify(err) !== 'throttled' || expired < 0) throw err
        for (const { reject } of this.#waiting.splice(0, expired)) reject(err)
        throttled = policy.throttled
        await this.#sleep(retryAt - monotonic())
      }
    }
  }
}

/**
 * Draws exactly `count` IDs, so that none is cached with an old timestamp. The request needs no
 * idempotency key: an ID in a lost response is merely unused.
 * @param {Context} context @param {{ format: string, count: number, pool?: string }} params
 * @param {(id: any) => boolean} isValid @param {CallPolicy} policy
 * @returns {Promise<string[]>}
 */
async function drawIDs(context, params, isValid, policy) {
  const { value } = await context.request('POST', '/ids', {
    params,
    policy,
    matches: ({ ids }) => Array.isArray(ids) && ids.length === params.count && ids.every(isValid),
  })
  return value.ids
}

/** @param {Context} context @param {'uuid' | 'uuid7'} format @returns {Source<string>} */
function uuidSource(context, format) {
  /** @param {unknown} id */
  const isValid = id =>
    typeof id === 'string' && id.length === 36 && (id[14] === '7') === (format === 'uuid7')
  return new Source(context, (count, policy) =>
    drawIDs(context, { format, count }, isValid, policy))
}

/** @template T */
class Snowflake {
  #source

  /**
   * @param {Context} context @param {string} pool
   * @param {'snowflake' | 'int53'} format @param {(id: string) => T} parse
   */
  constructor(context, pool, format, parse) {
    /** @param {unknown} id */
    const isValid = id => isInteger(id) && (format !== 'int53' || Number.isSafeInteger(Number(id)))
    this.#source = new Source(context, async (count, policy) => {
      const ids = await drawIDs(context, { format, pool, count }, isValid, policy)
      return ids.map(parse)
    })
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

/** @typedef {{ first: bigint, step: bigint, count: number }} Range */

/** Allocates the ranges of one sequence in one cluster, one request at a time. */
class Allocator {
  #context
  #name
  #path
  #identity = { session: '', secret: '', seq: 0 }
  #opened = -Infinity
  #maxRange = Infinity // known only after a rejection
  /** @type {boolean | undefined} the cluster comes from a restore; undefined until known */
  #restored
  /** @type {any} the latest description of the sequence */
  description
  /** @type {CallPolicy | undefined} of the draw in progress */
  policy

  /** @param {Context} context @param {string} name @param {string} path */
  constructor(context, name, path) {
    this.#context = context
    this.#name = name
    this.#path = path
    this.cluster = context.transport.binding.current
  }

  /** @param {string} method @param {string} path @param {Request} request */
  async #request(method, path, request) {
    const scope = { onlyIn: this.cluster, policy: this.policy }
    return (await this.#context.request(method, path, { ...request, ...scope })).value
  }

  /** @param {any} document */
  #matches = document => document.sequence?.name === this.#name

  /** @returns {Promise<any>} undefined if the sequence does not exist */
  async describe() {
    const document = await this.#request('GET', this.#path, { matches: this.#matches })
      .catch(err => { if (!hasCode(err, 'SEQ_NOT_FOUND')) throw err })
    this.description = document?.sequence
    if (this.description?.restored) this.#restored = true
    return this.description
  }

  /** @returns {Promise<boolean>} */
  async wasRestored() {
    if (this.#restored === undefined) await this.#openSession()
    return Boolean(this.#restored)
  }

  create() {
    return this.#request('POST', this.#path, { headers: idempotencyKey(), matches: this.#matches })
  }

  /**
   * Executes each allocation once. The requests are numbered in one session, because an idempotency
   * key would cost the cluster a session for each number of a strict sequence.
   * @param {number} count @returns {Promise<Range>} at least one number, and at most `count`
   */
  async allocate(count) {
    for (;;) {
      const reused = monotonic() - this.#opened < sessionUse
      if (!reused) await this.#openSession()
      this.#identity.seq++
      count = Math.min(count, this.#maxRange)
      try {
        const value = await this.#request('POST', `${this.#path}/alloc`, {
          params: { count, min_count: 1, ...this.#identity },
          matches: range => isInteger(range.lo) && isInteger(range.step) &&
            Number(range.count) >= 1 && Number(range.count) <= count,
        })
        return { first: BigInt(value.lo), step: BigInt(value.step), count: Number(value.count) }
      } catch (err) {
        // A cluster before 0.5.0 does not shorten a range to the sequence's largest.
        if (hasCode(err, 'COUNT_TOO_LARGE')) {
          this.#maxRange = Number((await this.describe())?.max_range) || Infinity
          if (this.#maxRange < count) continue
        }
        // DENIED: another client has the session's ID, in a new cluster that no node has reported.
        const sessionGone = classify(err) === 'lost' || hasCode(err, 'DENIED')
        if (!reused || !sessionGone) throw err
        this.#opened = -Infinity
      }
    }
  }

  async #openSession() {
    const { owner, transport } = this.#context
    const began = monotonic()
    // The session outlives the retries of its last request.
    const ttl = formatDuration(Math.min(sessionUse + 2 * transport.timeout, maxTimeout))
    const random = () => crypto.randomBytes(16).toString('base64')
    const params = { ttl, owner, secret: random(), nonce: random() }
    const { session, domain } = await this.#request('POST', '/sessions', {
      params, matches: document => isInteger(document.session),
    })
    this.#identity = { session, secret: params.secret, seq: 0 }
    this.#opened = began
    this.#restored ||= domain > maxNewDomain
  }
}

/** @param {Range} range @param {bigint} number @returns {boolean} */
function precedes({ first, step, count }, number) {
  return (number - first - BigInt(count) * step) * step >= 0
}

/**
 * @param {string} name @param {Range & { cluster: Cluster }} last @param {string} remedy
 * @returns {CoorddError}
 */
function repeatError(name, last, remedy) {
  const side = last.step > 0 ? 'above' : 'below'
  const reached = last.first + BigInt(last.count - 1) * last.step
  return new CoorddError(`the sequence ${inspect(name)} could repeat numbers of cluster ` +
    `${last.cluster.id}, which was replaced: ${remedy}; N must be ${side} every number that any ` +
    `client has received (this client alone has reached ${reached})`, { code: 'WRONG_CLUSTER' })
}

/** @param {Context} context @param {string} name @param {string} path @returns {Source<bigint>} */
function sequenceSource(context, name, path) {
  let allocator = new Allocator(context, name, path)
  let size = 1
  let lastDraw = -Infinity
  /** @type {Range & { cluster: Cluster } | undefined} */
  let last

  /**
   * Throws unless an operator has set the sequence past the range of a replaced cluster.
   * `first` proves nothing by itself, because other clients also move a sequence that began again.
   * A restored cluster is the exception: it issues no number before an advance.
   * @param {Range & { cluster: Cluster }} earlier
   * @param {{ start: bigint, first: bigint, step: bigint }} next
   */
  async function checkContinues(earlier, { start, first, step }) {
    const sameDirection = step * earlier.step > 0
    if (!sameDirection || !(precedes(earlier, start) || await allocator.wasRestored())) {
      throw repeatError(name, earlier, recreate)
    }
    if (!precedes(earlier, first)) throw repeatError(name, earlier, advance)
  }

  /**
   * Allocates the first range after a move. It creates no sequence, which would start again.
   * @param {Range & { cluster: Cluster }} earlier @param {number} count
   */
  async function resume(earlier, count) {
    const info = await allocator.describe()
    if (!info) throw repeatError(name, earlier, create)
    if (info.cycle) return allocator.allocate(count)
    const start = BigInt(info.start)
    // Before the allocation, so that failing calls do not advance the sequence.
    if (!info.restored) { // otherwise RESTORED follows
      await checkContinues(earlier, { start, first: BigInt(info.next), step: BigInt(info.step) })
    }
    const range = await allocator.allocate(count)
    await checkContinues(earlier, { start, ...range })
    return range
  }

  /** @param {number} needed */
  async function draw(needed) {
    if (last && last.cluster !== allocator.cluster) return resume(last, needed)
    if (size > needed && !allocator.description) await allocator.describe()
    // A strict sequence orders all clients' calls, so it has no cache.
    const cached = allocator.description && allocator.description.order !== 'STRICT'
    const count = cached ? Math.max(needed, size) : needed
    try {
      return await allocator.allocate(count)
    } catch (err) {
      if (!hasCode(err, 'SEQ_NOT_FOUND')) throw err
      await allocator.create()
      return allocator.allocate(count)
    }
  }

  return new Source(context, async (needed, policy) => {
    // Ranges grow only under load, so that few numbers are wasted when the program ends.
    size = monotonic() - lastDraw < 1000 ? Math.min(2 * size, maxBatch) : 1
    lastDraw = monotonic()
    for (;;) {
      if (allocator.cluster.successor) allocator = new Allocator(context, name, path)
      allocator.policy = policy
      try {
        const { first, step, count } = await draw(needed)
        last = { first, step, count, cluster: allocator.cluster }
        return Array.from({ length: count }, (_, i) => first + BigInt(i) * step)
      } catch (err) {
        if (!allocator.cluster.successor || classify(err) !== 'other_cluster') throw err
      }
    }
  })
}

module.exports.Snowflake = Snowflake
module.exports.sequenceSource = sequenceSource
module.exports.uuidSource = uuidSource
