// The parts that the list of shard groups, a group's page and the overview share.

import { el } from './dom.js'
import { count, plural } from './format.js'
import { searchPages } from './list_view.js'
import { shardStates, stateIcon } from './shard_map.js'
import { countOf, labelOf } from './shard_words.js'
import { badge, isUnsupported } from './state_parts.js'

/**
 * @typedef {import('./shards_types').ShardGroup} ShardGroup
 * @typedef {import('./shards_types').ShardList & {partial?: boolean, oldLeader?: boolean}} Page
 */

/** @type {Record<string, string>} */
const withoutWorkers = {
  DEGRADED: 'a worker has started, but has not joined yet',
  DOWN: 'the last worker crashed',
  STOPPED: 'the last worker exited cleanly',
}

export const notRecording = 'Failing shards and groups without workers are unknown until all nodes are upgraded ' +
  'and an operator runs “coordd upgrade finish”.'

/**
 * hasState is false for an unknown group, and for every group of an old leader.
 * @param {ShardGroup} g
 */
export const hasState = g => g.state !== undefined && g.state !== 'STATE_UNSPECIFIED'

/**
 * stateOf never derives OK from an old leader's counts, which omit failing shards.
 * @param {ShardGroup} g
 */
const stateOf = g => !hasState(g) && g.unowned + g.stuck > 0 ? 'DEGRADED' : g.state ?? ''

/** @param {ShardGroup} g */
export const stateBadge = g => badge(labelOf(stateOf(g)))

/** @param {ShardGroup} g */
export const shardCount = g => g.count || g.recorded_count || 0

/**
 * shardSummary explains a group's state.
 * @param {ShardGroup} g @returns {import('./dom.js').Child[]}
 */
export function shardSummary(g) {
  if (g.workers === 0) return [withoutWorkers[stateOf(g)]]
  // `broken` counts workers, and two fields of one word can count the same shard.
  const shardsIn = (/** @type {string} */ state) => Math.min(g.count, countOf({ ...g, broken: 0 }, state))
  const present = shardStates.filter(shardsIn)
  if (present.length === 0) return ['all shards owned']
  return present.flatMap(state => [
    el(`span.shard-state.${state}`, null, stateIcon(state), `${count(shardsIn(state))} ${state}`), ' ',
  ])
}

/**
 * workerSummary describes problems that can exist in any state, or returns "".
 * @param {ShardGroup} g
 */
export const workerSummary = g => [
  g.broken && `most shards fail on ${plural(g.broken, 'worker')}`,
  g.crashes && `${count(g.crashes)} ${g.crashes === 1 ? 'crash' : 'crashes'} in the last 30 min`,
  !g.recorded_count && 'no health reports',
].filter(Boolean).join(', ')

/**
 * listUnhealthy returns a page of degraded and down groups. An old leader has no such filter, so the
 * function then filters a page of all groups.
 * @param {Parameters<import('./view_loader.js').View['load']>[0]} request
 * @param {Record<string, string | number>} params
 * @returns {Promise<Page>}
 */
export async function listUnhealthy(request, params) {
  try {
    return await searchPages(request, '/shards', { ...params, unhealthy: 'true' }, 'groups')
  } catch (err) {
    if (!isUnsupported(err)) throw err
  }
  /** @type {Page} */
  const page = await searchPages(request, '/shards', { ...params, limit: 100 }, 'groups')
  const groups = page.groups.filter(g => ['DEGRADED', 'DOWN'].includes(stateOf(g)))
  return { ...page, groups, partial: page.next_page_token !== '', oldLeader: true }
}
