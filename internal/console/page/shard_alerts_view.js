// The overview's warning about shard groups. An absent warning implies healthy groups, so the view
// also reports when their health is unknown.

import { errorNote, otherNamespaces, readNamespaces, shownExamples, staleNote, warning } from './alert_parts.js'
import { el } from './dom.js'
import { count, plural } from './format.js'
import { note } from './list_view.js'
import { link } from './route.js'
import { listUnhealthy, notRecording, shardSummary, stateBadge } from './shard_parts.js'
import { isUnsupported } from './state_parts.js'

/**
 * @typedef {import('./find_types').ShardTotals} ShardTotals
 * @typedef {object} Alerts
 * @property {boolean} unrecorded
 * @property {ShardTotals} totals
 * @property {import('./shard_parts.js').Page | null} page
 * @property {import('./alert_parts.js').Namespaces} others
 */

const subject = { view: 'shards', noun: 'shard group', title: 'Shard group' }

/** @type {ShardTotals} */
const healthy = { degraded: 0, down: 0, stopped: 0 }

/**
 * shardAlertsView polls the totals, and lists groups only if some may need attention.
 * @param {import('./route.js').Place} place @returns {import('./view_loader.js').View}
 */
export function shardAlertsView({ namespace }) {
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
      return { unrecorded, totals, page, others: await readNamespaces(request, namespace) }
    },
    every: (_, took) => Math.min(30, Math.max(5, 20 * took)),
    draw(/** @type {Alerts} */ { unrecorded, totals, page, others }) {
      const examples = (page?.groups ?? []).slice(0, shownExamples)
        .map(g => ({ name: g.name, badge: stateBadge(g), problem: shardSummary(g) }))
      return [
        unhealthyCount(totals) > 0 && warning(subject, namespace, unhealthyCount(totals), summary(totals), examples),
        totals.stopped > 0 && stoppedNote(namespace, totals.stopped),
        unrecorded && note(notRecording, page?.partial && ' The console checked only the first groups.'),
        otherNamespaces(subject, others, t => summary(t.shards ?? healthy)),
        staleNote(subject),
      ]
    },
    drawError: err => [errorNote(subject, err)],
  }
}

/** @param {ShardTotals} totals */
const unhealthyCount = ({ down, degraded }) => down + degraded

/** @param {ShardTotals} totals */
const summary = ({ down, degraded }) =>
  [down && `${count(down)} down`, degraded && `${count(degraded)} degraded`].filter(Boolean).join(', ')

/**
 * stoppedNote is less prominent than a warning, because a clean stop is often intended.
 * @param {string} namespace @param {number} n
 */
const stoppedNote = (namespace, n) => note(
  el('a', { href: link({ view: 'shards', namespace }) }, plural(n, subject.noun)), ` ${n === 1 ? 'is' : 'are'} stopped.`)
