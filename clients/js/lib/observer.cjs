// Follows the leader of an election.

'use strict'

const { throwIfAborted, waitAtMost } = require('./abort.cjs')
const { monotonic } = require('./clock.cjs')
const { Denied, isTemporary, responseError } = require('./errors.cjs')
const { EventStream } = require('./events.cjs')
const { isInteger, leaderOf } = require('./results.cjs')

/** @typedef {import('./abort.cjs').Signal} Signal */
/** @typedef {import('./context.cjs').Context} Context */
/** @typedef {import('../coordd.cjs').Leader | null} Leader */
/** @typedef {import('./transport.cjs').Request} Request */

const reconnectInterval = 500
const pollInterval = 5000 // detects a node that keeps its stream open but delivers nothing
const candidateEvents = ['QUEUED', 'LEFT', 'REENTERED']

/**
 * Reads the leader linearizably.
 * @param {Context} context @param {string} path @param {Request} request
 */
async function readLeader(context, path, request) {
  const { value, cluster } = await context.request('GET', path, {
    ...request,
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
 * @param {Context} context @param {string} path
 * @param {Request & { signals: readonly Signal[] }} request the first read sets `onlyIn`, because
 *   the fences of two clusters are not comparable
 * @returns {AsyncGenerator<Leader, void>}
 */
async function* followStream(context, path, request) {
  const stream = new EventStream(context, `${path}/events`)
  try {
    // The stream opens before the first read, so that no change falls between the two.
    await stream.connect(request)
    const first = await readLeader(context, path, request)
    request.onlyIn = first.cluster
    let { leader, index } = first
    let nextPoll = monotonic() + pollInterval
    yield leader
    while (stream.open) {
      // Events carry no value, so they only trigger a read.
      const events = await stream.read(nextPoll - monotonic(), request.signals)
      const error = responseError(events.find(({ type }) => type === 'ERROR')?.data?.error)
      // An event has no status, so only a new request reveals whether the login was rejected.
      if (error instanceof Denied || isTemporary(error)) return
      if (error) throw error
      const changed = events.some(event => mayChangeLeader(event, index))
      if (!changed && monotonic() < nextPoll) continue
      const previous = identify(leader)
      const state = await readLeader(context, path, request)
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
 * @param {Context} context @param {string} path @param {readonly Signal[]} signals
 * @param {import('./policy.cjs').WaitPolicy} policy
 * @returns {AsyncGenerator<Leader, void>}
 */
async function* observe(context, path, signals, policy) {
  const request = { signals, policy }
  let last
  for (;;) {
    const began = monotonic()
    try {
      for await (const leader of followStream(context, path, request)) {
        throwIfAborted(signals)
        const identity = identify(leader)
        if (identity === last) continue
        last = identity
        yield leader
      }
    } catch (err) {
      const aborted = signals.some(signal => signal.aborted)
      if (aborted || policy.restartAfter(err) === Infinity) await context.fail(err)
    }
    await waitAtMost(began + reconnectInterval - monotonic(), { signals }).catch(context.fail)
  }
}

module.exports = { observe, readLeader }
