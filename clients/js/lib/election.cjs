// Elections: locks with a value that other clients can read.

'use strict'

const { acquireHold, parseTerms, policyOf } = require('./acquire.cjs')
const {
  checkFunction, checkOptions, checkSignal, encodeName, rejectUnknown,
} = require('./arguments.cjs')
const { util: { inspect, types } } = require('./builtins.cjs').builtins
const { monotonic } = require('./clock.cjs')
const { causedBy, classify, hasCode, isTemporary, warn } = require('./errors.cjs')
const { Lock, runBlock } = require('./lock.cjs')
const { observe, readLeader } = require('./observer.cjs')
const { CallPolicy, WaitPolicy, warnOfRetry } = require('./policy.cjs')
const { textOf } = require('./results.cjs')

/** @typedef {import('./context.cjs').Context} Context */
/** @typedef {import('../coordd.cjs').LockOptions} LockOptions */
/** @typedef {import('../coordd.cjs').Value} Value */

/** @param {Value} value @returns {Buffer} a copy */
function bytesOf(value) {
  if (typeof value !== 'string' && !types.isUint8Array(value)) {
    throw new TypeError(`value must be a string or a Uint8Array, not ${inspect(value)}`)
  }
  return Buffer.from(value)
}

class Leadership extends Lock {
  #context
  #hold
  #value
  /** @type {Promise<unknown>} resolves to its error */
  #lastProclaim = Promise.resolve()
  #proclaimedAt = -Infinity

  /** @param {Context} context @param {import('./hold.cjs').Hold} hold @param {Buffer} value */
  constructor(context, hold, value) {
    super(hold)
    this.#context = context
    this.#hold = hold
    this.#value = value
  }

  get value() { return Buffer.from(this.#value) }
  get text() { return textOf(this.#value) }

  /** @param {Value} value */
  async proclaim(value) {
    const bytes = bytesOf(value)
    const began = monotonic()
    // One at a time, so that the value of the last call wins.
    const proclaimed = this.#lastProclaim.then(async failure => {
      // The wait for successful proclamations is no outage.
      const { timeout } = this.#context.transport
      const policy = new CallPolicy(Math.max(began, this.#proclaimedAt) + timeout)
      if (isTemporary(failure) && monotonic() >= policy.deadline) throw failure
      const params = { value: bytes.toString('base64') }
      // A late duplicate would overwrite a newer value.
      await this.#hold.renew({ params, policy, signals: [this.signal], repeatable: false })
      this.#value = bytes
      this.#proclaimedAt = monotonic()
    })
    this.#lastProclaim = proclaimed.catch(err => err)
    await proclaimed.catch(err => {
      if (err === this.#hold.ended) this.#hold.reported = true
      return this.#context.fail(err)
    })
  }

  resign() { return this.release() }

  toJSON() { return { ...super.toJSON(), value: this.#value.toString('base64'), text: this.text } }
}

class Election {
  #context
  #path

  /** @param {Context} context @param {string} name */
  constructor(context, name) {
    this.#path = `/elections/${encodeName('an election', name)}`
    this.#context = context
    this.name = name
  }

  /**
   * @param {Buffer} value @param {import('./acquire.cjs').Terms} terms
   * @param {{ loop: true, started: boolean }} [round] of `run`
   */
  #acquire(value, terms, round) {
    const traits = { activity: 'the campaign for', name: this.name, ...round }
    return acquireHold(this.#context, {
      name: this.name,
      path: this.#path,
      mode: 'EXCLUSIVE',
      params: { value: value.toString('base64') },
      policy: policyOf(this.#context, terms, traits),
      step: this.#context.hook?.begin(this.name, 'election'),
    }, terms, hold => hold)
  }

  /** @param {Value} value @param {LockOptions} [options] */
  async campaign(value = '', options) {
    const bytes = bytesOf(value)
    const hold = await this.#acquire(bytes, parseTerms(this.#context, options))
    return new Leadership(this.#context, hold, bytes)
  }

  async leader() {
    const context = this.#context
    return (await readLeader(context, this.#path, {}).catch(context.fail)).leader
  }

  /** @param {{ signal?: AbortSignal }} [options] */
  observe(options = {}) {
    checkOptions(options)
    const { signal, ...rest } = options
    rejectUnknown(rest)
    checkSignal(signal)
    const context = this.#context
    const traits = { activity: 'the observation of', name: this.name, loop: true }
    const policy = new WaitPolicy(context.transport, Infinity, traits)
    return observe(context, this.#path, context.signals(signal), policy)
  }

  /**
   * @template T
   * @param {Value} value
   * @param {(signal: AbortSignal, leadership: Leadership) => T | PromiseLike<T>} fn
   * @param {LockOptions} [options]
   * @returns {Promise<T>}
   */
  async run(value, fn, options) {
    const bytes = bytesOf(value)
    checkFunction('run', fn)
    for (let started = false; ; started = true) {
      const terms = parseTerms(this.#context, options)
      const cluster = this.#context.transport.binding.current
      const hold = await this.#acquire(bytes, terms, { loop: true, started }).catch(err => {
        if (!cluster.successor || classify(err) !== 'other_cluster') throw err
      })
      if (!hold) continue // a new campaign begins in the new cluster
      const leadership = new Leadership(this.#context, hold, bytes)
      const stop = terms.signal
      let endedDuringStop = false
      hold.signal.addEventListener('abort', () => { endedDuringStop = Boolean(stop?.aborted) })
      try {
        return await runBlock(hold, stop, signal => fn(signal, leadership))
      } catch (/** @type {any} */ err) {
        // No later term repeats the work of a stopped leader, so the caller gets the loss.
        const rejectedWrite = stop?.aborted && err?.name === 'StaleFence'
        if (!hold.lost || rejectedWrite) await this.#context.fail(err)
        if (endedDuringStop && !hasCode(hold.ended?.cause, 'CLOSED')) {
          await this.#context.fail(causedBy(err, stop?.reason) ? hold.ended : err)
        }
        // After a loss, any error may be its consequence, such as a rejected fenced write.
        if (!causedBy(err, hold.ended)) {
          warn('COORDD_LEADER_ERROR', `the leader function of ${inspect(this.name)} failed ` +
            `after the leadership was lost; campaigning again: ${inspect(err)}`)
        }
        if (hold.ended && !stop?.aborted && !hasCode(hold.ended.cause, 'CLOSED')) {
          warnOfRetry(`the leadership of ${inspect(this.name)}`, hold.ended)
        }
      }
    }
  }
}

module.exports.Election = Election
