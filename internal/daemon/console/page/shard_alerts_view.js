// The overview's warning about shard groups. An absent warning implies healthy groups, so the view
// also reports when their health is unknown.

import {
  elsewhere, errorNote, isIncomplete, otherNamespaces, problemsIn, readNamespaces, shownExamples, staleNote, warning,
} from './alert_parts.js'
import { el } from './dom.js'
import { plural } from './format.js'
import { note } from './list_view.js'
import { link } from './route.js'
import { readShortage, shortageText } from './shard_capacity.js'
import { listUnhealthy, notRecording, shardSummary, stateBadge } from './shard_parts.js'
import { detail, isUnsupported } from './state_parts.js'

/**
 * @typedef {import('./find_types').ShardTotals} ShardTotals
 * @typedef {{group: import('./shards_types').ShardGroup, shortage: Awaited<ReturnType<typeof readShortage>>}} Unhealthy
 * @typedef {object} Alerts
 * @property {boolean} unrecorded
 * @property {ShardTotals} totals
 * @property {import('./shard_parts.js').Page | null} page
 * @property {Unhealthy[]} groups
 * @property {import('./alert_parts.js').Namespaces} others
 */

const subject = { view: 'shards', noun: 'shard group', title: 'Shard group', state: 'unhealthy' }
const shownCaps = 4

/** @type {ShardTotals} */
const healthy = { degraded: 0, down: 0, stopped: 0 }

/**
 * shardAlertsView polls the totals, and lists groups only if some may need attention.
 * @param {string} namespace @returns {import('./checks.js').CheckView}
 */
export function shardAlertsView(namespace) {
  let supported = false // all nodes support group records
  return {
    title: '',
    /** @returns {Promise<Alerts>} */
    async load(request) {
      let unrecorded = false
      if (!supported) {
        const probe = await request('/locks', { namespace, prefix: 'shards/', limit: 1 })
        supported = probe.shard_records === true
        // Only the leader knows the versions of all nodes, so a stale response proves nothing.
        unrecorded = !supported && !probe.age && probe.locks.length > 0
      }
      const response = await request('/totals', { namespace, health: 'true' }).catch(err => {
        if (isUnsupported(err)) return null
        throw err
      })
      let totals = response?.shards ?? healthy
      const mayBeUnhealthy = !supported || !response || unhealthyCount(totals) > 0
      const page = mayBeUnhealthy ? await listUnhealthy(request, { namespace, limit: shownExamples }) : null
      if (page && (page.oldLeader || !response)) {
        unrecorded = true
        totals = { ...healthy, degraded: page.groups.length }
      }
      const groups = await Promise.all((page?.groups ?? []).slice(0, shownExamples)
        .map(async group => ({ group, shortage: await readShortage(request, namespace, group) })))
      return { unrecorded, totals, page, groups, others: await readNamespaces(request, namespace) }
    },
    every: (_, took) => Math.min(30, Math.max(5, 20 * took)),
    finding: (/** @type {Alerts} */ { unrecorded, totals, others }) => ({
      problems: problemsIn(subject, namespace, countsOf({ shards: totals }), elsewhere(others, countsOf)),
      unknown: unrecorded || isIncomplete(others),
    }),
    draw: (/** @type {Alerts} */ { unrecorded, totals, page, groups, others }) => [
      unhealthyCount(totals) > 0 && warning(subject, namespace, unhealthyCount(totals), countsOf({ shards: totals }), groups.map(example)),
      totals.stopped > 0 && stoppedNote(namespace, totals.stopped),
      unrecorded && note(notRecording, page?.partial && ' The console checked only the first groups.'),
      ...otherNamespaces(subject, others, countsOf),
      staleNote(subject),
    ],
    drawError: err => [errorNote(subject, err)],
  }
}

/** @param {ShardTotals} totals */
const unhealthyCount = ({ down, degraded }) => down + degraded

/** @param {{shards?: ShardTotals | null}} totals */
const countsOf = ({ shards }) => ({ down: shards?.down ?? 0, degraded: shards?.degraded ?? 0 })

/** @param {Unhealthy} unhealthy */
const example = ({ group, shortage }) => ({
  name: group.name,
  badge: stateBadge(group),
  problem: [...shardSummary(group), shortage && detail(shortageText(shortage, shownCaps))],
})

/**
 * stoppedNote is less prominent than a warning, because a clean stop is often intended.
 * @param {string} namespace @param {number} n
 */
const stoppedNote = (namespace, n) => note(
  el('a', { href: link({ view: 'shards', namespace }) }, plural(n, subject.noun)), ` ${n === 1 ? 'is' : 'are'} stopped.`)
