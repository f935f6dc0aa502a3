// The client: the public entry to locks, elections, jobs and IDs.

'use strict'

const { acquireHold, parseTerms, policyOf } = require('./acquire.cjs')
const {
  checkCount, checkFunction, checkOptions, checkSignal, encodeName, rejectUnknown,
} = require('./arguments.cjs')
const { os, path: { basename }, util: { inspect } } = require('./builtins.cjs').builtins
const { Context } = require('./context.cjs')
const { parseDuration } = require('./duration.cjs')
const { Election } = require('./election.cjs')
const { readEnvironment } = require('./environment.cjs')
const { Snowflake, sequenceSource, uuidSource } = require('./ids.cjs')
const { once } = require('./job.cjs')
const { Lock, runBlock } = require('./lock.cjs')
const { checkNamespace } = require('./namespace.cjs')
const { Pinger } = require('./ping.cjs')
const { lockInfoOf } = require('./results.cjs')
const { Transport } = require('./transport.cjs')

/** @typedef {import('../coordd.cjs').Addresses} Addresses */
/** @typedef {import('../coordd.cjs').ConnectOptions} ConnectOptions */
/** @typedef {import('../coordd.cjs').LockOptions} LockOptions */
/** @typedef {import('./hold.cjs').Hold} Hold */
/** @template T, L @typedef {(signal: AbortSignal, lock: L) => T | PromiseLike<T>} Block */

const sharedParams = { shared: true }
const hookModes =
  /** @type {const} */ ({ EXCLUSIVE: 'exclusive', SHARED: 'shared', SEMAPHORE: 'semaphore' })

const defaultOwner = () => `${basename(process.argv[1] ?? 'node')}[${process.pid}]@${os.hostname()}`

/** @param {unknown} signals */
function checkProcessSignals(signals) {
  /** @param {string} name */
  const catchable = name =>
    Object.hasOwn(os.constants.signals, name) && name !== 'SIGKILL' && name !== 'SIGSTOP'
  if (!Array.isArray(signals) || !signals.every(catchable)) {
    throw new TypeError(`signals are a list such as ['SIGTERM'], not ${inspect(signals)}`)
  }
}

/** @param {Hold} hold */
const lockOf = hold => new Lock(hold)

/** @param {Hold} hold */
const identity = hold => hold

class Client {
  /** A symbol cannot be cloned, so passing a client to a worker fails with this text. */
  thread = Symbol('a coordd client belongs to the thread that created it: connect in each thread')
  #context
  #pinger
  #uuids
  #uuid7s
  /** @type {Map<string, import('../coordd.cjs').Sequence>} */
  #sequences = new Map()
  /** @type {Map<string, Snowflake<bigint>>} */
  #snowflakes = new Map()
  /** @type {Map<string, Snowflake<number>>} */
  #int53s = new Map()

  /** @param {Addresses | undefined} addresses @param {ConnectOptions} options */
  constructor(addresses, options, { fromEnvironment = false } = {}) {
    checkOptions(options)
    const {
      owner = defaultOwner(), ttl = 15, signals = [], user, password, ca, cert, key, namespace,
      timeout, hook, ...rest
    } = options
    rejectUnknown(rest)
    checkProcessSignals(signals)
    if (hook !== undefined) checkFunction('the option hook', hook)
    const transport =
      new Transport(addresses, { user, password, ca, cert, key, namespace, timeout })
    this.#context = new Context(transport, { owner, ttl: parseDuration('ttl', ttl), signals, hook })
    this.#pinger = new Pinger(this.#context)
    this.#uuids = uuidSource(this.#context, 'uuid')
    this.#uuid7s = uuidSource(this.#context, 'uuid7')
    if (!fromEnvironment) checkNamespace(this.#context, namespace)
  }

  /**
   * @template T
   * @param {string} name @param {LockOptions | undefined} options @param {(hold: Hold) => T} wrap
   * @param {import('../coordd.cjs').Mode} mode @param {object} [params]
   */
  #acquire(name, options, wrap, mode, params) {
    const context = this.#context
    const terms = parseTerms(context, options)
    const path = `/locks/${encodeName('a lock', name)}`
    const policy = policyOf(context, terms, {
      activity: 'the wait for',
      name,
      hint: context.compat.hint('wait-timeout', path),
      // Without a reachable node, the address may be wrong.
      needs: context.compat.applies('wait-timeout', path) ? 'leader' : 'node',
    })
    const step = context.hook?.begin(name, hookModes[mode])
    return acquireHold(context, { name, path, mode, params, policy, step }, terms, wrap)
  }

  /** @param {string} name @param {LockOptions} [options] */
  lock(name, options) {
    try { // an async function would need memory for each pending call
      return this.#acquire(name, options, lockOf, 'EXCLUSIVE')
    } catch (err) {
      return Promise.reject(err)
    }
  }

  /** @param {string} name @param {import('../coordd.cjs').TryOptions} [options] */
  async tryLock(name, options = {}) {
    checkOptions(options)
    return this.lock(name, { ...options, wait: 0 })
  }

  /** @param {string} name @param {LockOptions} [options] */
  async shared(name, options) {
    return this.#acquire(name, options, lockOf, 'SHARED', sharedParams)
  }

  /**
   * @param {string} name @param {number} limit
   * @param {LockOptions & { count?: number }} [options]
   */
  async semaphore(name, limit, options = {}) {
    checkOptions(options)
    const { count = 1, ...rest } = options
    const params = { limit: checkCount('limit', limit), count: checkCount('count', count) }
    return this.#acquire(name, rest, lockOf, 'SEMAPHORE', params)
  }

  /**
   * @template T
   * @param {string} name @param {LockOptions | Block<T, Lock> | undefined} second
   * @param {Block<T, Lock>} [third]
   * @returns {Promise<T>}
   */
  async withLock(name, second, third) {
    if (typeof second === 'function' && third !== undefined) {
      throw new TypeError('withLock takes its options before the function')
    }
    const options = typeof second === 'function' ? undefined : second
    const fn = /** @type {Block<T, Lock>} */ (third ?? second)
    checkFunction('withLock', fn)
    const hold = await this.#acquire(name, options, identity, 'EXCLUSIVE')
    return runBlock(hold, options?.signal, signal => fn(signal, new Lock(hold)))
      .catch(this.#context.fail)
  }

  /** @param {string} name */
  async lockInfo(name) {
    const { value } = await this.#context.request('GET', `/locks/${encodeName('a lock', name)}`, {
      matches: ({ lock }) => lock?.name === name && Array.isArray(lock.holders),
    }).catch(this.#context.fail)
    return lockInfoOf(value.lock)
  }

  /** @param {import('../coordd.cjs').ListOptions} [options] */
  async *listLocks(options = {}) {
    checkOptions(options)
    const { prefix = '', contains = '', pageSize, signal, ...rest } = options
    rejectUnknown(rest)
    checkSignal(signal)
    /** @type {Record<string, string>} */
    const query = {}
    for (const [name, text] of Object.entries({ prefix, contains })) {
      if (typeof text !== 'string') throw new TypeError(`${name} is a string, not ${inspect(text)}`)
      if (text) query[name] = text
    }
    if (pageSize !== undefined) query.limit = String(checkCount('pageSize', pageSize))
    /** @type {import('./cluster.cjs').Cluster | undefined} of the first page */
    let onlyIn
    do {
      /** @type {import('./transport.cjs').Response} */
      const { value, cluster } = await this.#context.request('GET', '/locks', {
        onlyIn,
        query: () => query,
        signals: this.#context.signals(signal),
        matches: page => Array.isArray(page.locks) && typeof page.next_page_token === 'string',
      }).catch(this.#context.fail)
      onlyIn = cluster
      for (const lock of value.locks) {
        signal?.throwIfAborted()
        yield lockInfoOf(lock)
      }
      query.page = value.next_page_token
    } while (query.page) // a page before the last one can be empty
  }

  /** @param {string} name */
  election(name) { return new Election(this.#context, name) }

  /**
   * @template T
   * @param {string} name @param {import('../coordd.cjs').OnceOptions} options
   * @param {Block<T, import('../coordd.cjs').Job>} fn
   */
  once(name, options, fn) {
    return once(this.#context, name, options, fn).catch(this.#context.fail)
  }

  newUUID() { return this.#uuids.next() }
  newUUID7() { return this.#uuid7s.next() }

  /** @param {string} name */
  sequence(name) {
    const path = `/sequences/${encodeName('a sequence', name)}`
    const sequence = this.#sequences.get(name) ?? sequenceSource(this.#context, name, path)
    this.#sequences.set(name, sequence)
    return sequence
  }

  snowflake(pool = 'default') {
    encodeName('a pool', pool)
    const snowflake = this.#snowflakes.get(pool) ??
      new Snowflake(this.#context, pool, 'snowflake', BigInt)
    this.#snowflakes.set(pool, snowflake)
    return snowflake
  }

  int53(pool = 'default-int53') {
    encodeName('a pool', pool)
    const source = this.#int53s.get(pool) ?? new Snowflake(this.#context, pool, 'int53', Number)
    this.#int53s.set(pool, source)
    return source
  }

  /** @type {import('../coordd.cjs').ConnectedClient['ping']} */
  ping(options) { return this.#pinger.ping(options).catch(this.#context.fail) }

  close() { return this.#context.close() }

  [Symbol.asyncDispose]() { return this.close() }
  [inspect.custom]() { return `Client { ${this.#context.transport.origins.join(', ')} }` }
}

/** @type {typeof import('../coordd.cjs').connect} */
const connect = (addresses, options = {}) => new Client(addresses, options)

/** @type {typeof import('../coordd.cjs').connectFromEnv} */
const connectFromEnv = (options = {}) => {
  const { urls, settings } = readEnvironment(options)
  return new Client(urls, settings, { fromEnvironment: true })
}

module.exports = { connect, connectFromEnv }
