// The list of shard groups, with a filter for those that need attention.

import { el } from './dom.js'
import { count } from './format.js'
import { note, nothing, pager, partialNote, searchPages, table } from './list_view.js'
import { link } from './route.js'
import {
  hasState, listUnhealthy, notRecording, shardCount, shardSummary, stateBadge, workerSummary,
} from './shard_parts.js'
import { detail, filterLinks } from './state_parts.js'

/**
 * @typedef {import('./route.js').Place} Place
 * @typedef {import('./shard_parts.js').Page} Page
 */

const all = { state: '', label: 'All' }
const unhealthy = { state: 'unhealthy', label: 'Needs attention' }

/**
 * shardListView shows one page of groups.
 * @param {Place} place @returns {import('./view_loader.js').View}
 */
export function shardListView(place) {
  const params = { namespace: place.namespace, contains: place.find, limit: 100, page: place.page }
  const filtered = place.state === unhealthy.state
  return {
    title: 'Shards',
    load: request => filtered ? listUnhealthy(request, params) : searchPages(request, '/shards', params, 'groups'),
    every: (_, took) => Math.min(30, Math.max(5, 50 * took)),
    draw(/** @type {Page} */ page) {
      const shown = page.groups.length
      const next = page.next_page_token
      const isEmpty = shown === 0 && !next
      const filters = filterLinks(place, [all, unhealthy], filtered ? unhealthy : all)
      return [
        el('div.filter-bar', { key: 'bar' }, filters, !isEmpty && pager(place, shown, next)),
        (page.oldLeader || !page.groups.every(hasState)) && note(notRecording),
        page.partial && partialNote(place, shown, next),
        isEmpty ? noGroups(place, page) : el('div.groups', { key: 'groups' }, table(place, columns(place), '', page)),
      ]
    },
  }
}

/** @param {Place} place @param {Page} page */
function noGroups(place, { oldLeader }) {
  if (place.state !== unhealthy.state || place.page) {
    const text = 'This namespace has no shard groups. To start a worker:'
    return nothing(place, { empty: [text, 'coordd shard run demo --count 8 -- sleep 600'] })
  }
  return el('div.empty', null, el('h2', null, oldLeader ? 'No unowned or stuck shards' : 'No degraded or down groups'),
    place.find && el('p', null, `The search includes only names that contain “${place.find}”.`))
}

/** @type {(place: Place) => Pick<import('./list_view.js').List, 'field' | 'key' | 'columns'>} */
const columns = place => ({
  field: 'groups', key: g => g.name,
  columns: [
    { label: 'Group', cell: g => el('a', { href: link({ ...place, name: g.name }) }, g.name) },
    { label: 'State', cell: stateBadge },
    { label: 'Details', cell: g => [...shardSummary(g), detail(workerSummary(g))] },
    { label: 'Shards', number: true, cell: g => count(shardCount(g)) },
    { label: 'Workers', number: true, cell: g => count(g.workers) },
  ],
})
