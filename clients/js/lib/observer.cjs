// Follows the leader of an election.

'use strict'

const { monotonic, sleep } = require('./clock.cjs')
const { throwIfAborted } = require('./endpoint.cjs')
const { isRetryable, responseError } = require('./errors.cjs')
const { EventStream } = require('./events.cjs')
const { isInteger, leaderOf } = require('./results.cjs')

/** @typedef {import('./context.cjs').Context} Context */
/** @typedef {import('../coordd.cjs').Leader | null} Leader */
/** @typedef {import('./cluster.cjs').Cluster} Cluster */

const reconnectInterval = 500
const pollInterval = 5000 // detects a node that keeps its stream open but delivers nothing
const candidateEvents = ['QUEUED', 'LEFT', 'REENTERED']

/**
 * Reads the leader linearizably.
 * @param {Context} context @param {string} path @param {AbortSignal[]} signals
 * @param {Cluster} [onlyIn]
 */
async function readLeader(context, path, signals, onlyIn) {
  const { value, cluster } = await context.request('GET', path, {
    signals,
    onlyIn,
    matches: document => isInteger(document.index) && isInteger(document.campaigning) &&
      (!document.leader || isInteger(document.leader.fence)),
  })
  return { leader: leaderOf(value.leader), index: BigInt(value.index), cluster }
}

/** @param {Leader} leader */
const identify = leader =>
  leader ? `${leader.fence} ${Buffer.from(leader.value).toString('base64')}` : 'none'

/** @param {import('./events.cjs').ServerEvent} event @param {bigint} index of the last read */
function mayChangeLeader({ type, data }, index) {
  if (candidateEvents.includes(type)) return false
  return type === 'GAP' || !isInteger(data?.index) || BigInt(data.index) > index
}

/**
 * Yields the leader, possibly with repetitions, for as long as one stream is usable.
 * @param {Context} context @param {string} path @param {AbortSignal[]} signals
 * @param {{ cluster?: Cluster }} watched set by the first read, because the fences of two clusters
 *   are not comparable
 * @returns {AsyncGenerator<Leader, void>}
 */
async function* followStream(context, path, signals, watched) {
  // The stream opens before the first read, so that no change falls between the two.
  const headers = { Accept: 'text/event-stream' }
  const request = { signals, headers, onlyIn: watched.cluster }
  const { value, monitor } = await context.request('GET', `${path}/events`, request)
  const stream = new EventStream(value, monitor)
  try {
    const first = await readLeader(context, path, signals, watched.cluster)
    watched.cluster = first.cluster
    let { leader, index } = first
    let nextPoll = monotonic() + pollInterval
    yield leader
    while (stream.open) {
      // Events carry no value, so they only trigger a read.
      const events = await stream.read(Math.max(nextPoll - monotonic(), 1), signals)
      const error = responseError(events.find(({ type }) => type === 'ERROR')?.data?.error)
      if (error) throw error
      const changed = events.some(event => mayChangeLeader(event, index))
      if (!changed && monotonic() < nextPoll) continue
      const previous = identify(leader)
      const state = await readLeader(context, path, signals, watched.cluster)
      leader = state.leader
      index = state.index
      nextPoll = monotonic() + pollInterval
      const missed = !changed && identify(leader) !== previous
      yield leader
      if (missed) return
    }
  } finally {
    stream.close()
  }
}

/**
 * Yields the current leader and then each change, across outages.
 * @param {Context} context @param {string} path @param {AbortSignal[]} signals
 * @param {(err: Error) => void} onOutage
 * @returns {AsyncGenerator<Leader, void>}
 */
async function* observe(context, path, signals, onOutage) {
  const watched = {}
  let last
  for (;;) {
    const began = monotonic()
    try {
      for await (const leader of followStream(context, path, signals, watched)) {
        throwIfAborted(signals)
        const identity = identify(leader)
        if (identity === last) continue
        last = identity
        yield leader
      }
    } catch (/** @type {any} */ err) {
      if (!isRetryable(err) || signals.some(signal => signal.aborted)) await context.fail(err)
      onOutage(err)
    }
    await sleep(Math.max(1, began + reconnectInterval - monotonic()))
  }
}

module.exports = { observe, readLeader }
