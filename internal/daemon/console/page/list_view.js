// Paged lists of locks, elections, sessions and sequences, sorted by the cluster.

import { APIError } from './api.js'
import { el } from './dom.js'
import { about, between, count, plural, quote, readable, seconds } from './format.js'
import { left, since } from './live_times.js'
import { link } from './route.js'
import { isNearEnd, percentLeft } from './sequence_parts.js'
import { isUnsupported } from './state_parts.js'

/**
 * @typedef {import('./route.js').Place} Place
 * @typedef {import('./dom.js').Children} Children
 * @typedef {import('./types').Lock} Lock
 * @typedef {import('./types').GroupLocks} GroupLocks
 */

/**
 * Column describes one column of a list.
 * @typedef {object} Column
 * @property {string} label
 * @property {string} [order] by which the list can be ordered
 * @property {boolean} [number]
 * @property {(item: any, page: any) => Children} cell
 * @property {(group: GroupLocks) => Children} [groupCell] in the row that replaces a shard group's locks
 *
 * List describes how a list is requested and displayed.
 * @typedef {object} List
 * @property {string} field the response field that holds the rows
 * @property {string} path
 * @property {Record<string, string>} [params]
 * @property {string} by the query parameter of the prefix filter
 * @property {string} [order] if none is chosen
 * @property {(item: any) => string} key
 * @property {[text: string, command: string]} empty
 * @property {Column[]} columns the first one is the row's header
 */

/** @param {Place} place @param {string} name */
const nameLink = (place, name) => el('a', { href: link({ ...place, name }) }, name)

/**
 * sessionLink links a holder or waiter to its session.
 * @param {Pick<Place, 'namespace'>} place @param {{session: string, owner: string}} of
 */
export const sessionLink = ({ namespace }, { session, owner }, text = owner || `session ${session}`) =>
  el('a', { href: link({ view: 'sessions', name: session, namespace }) }, text)

/**
 * heldBy summarizes a lock's holders.
 * @param {Place} place @param {Lock} l
 */
function heldBy(place, l) {
  const [first] = l.holders
  if (!first) return el('span.dim', null, l.state === 'DELAYED' ? 'lock-delay' : 'free')
  const more = Number(l.holds) - 1
  const kind = Number(l.limit) > 0 ? `${count(l.in_use)} of ${count(l.limit)} permits` : first.mode === 'SHARED' ? 'shared' : first.delayed ? 'revoked' : first.value ? 'elected' : ''
  return [sessionLink(place, first), more > 0 && ` and ${count(more)} more`, kind && el('span.dim', null, ` · ${kind}`)]
}

/** @param {Lock} l @param {{now: string}} page */
const heldFor = (l, page) => l.holders[0] && since(between(l.holders[0].since, page.now))

/** @param {{waiting: string}} of */
const waiting = of => Number(of.waiting) > 0 && count(of.waiting)

/** @param {Place} place @param {GroupLocks} group */
const groupLink = ({ namespace }, { name }) =>
  [el('a', { href: link({ view: 'shards', name, namespace }) }, name), el('span.dim', null, ' · shard group')]

/**
 * groupLocksLink searches for more than the group's name, which lists the single locks.
 * @param {Place} place @param {GroupLocks} group
 */
const groupLocksLink = ({ namespace, order }, { name, locks }) =>
  el('a', { href: link({ namespace, order, find: `shards/${name}/` }) }, plural(Number(locks), 'internal lock'))

/** @type {(place: Place) => Record<string, List>} */
const lists = place => ({
  locks: {
    field: 'locks', path: '/locks', by: 'prefix', order: 'waiting', key: l => l.name,
    empty: ['No locks in this namespace. To acquire one:', 'coordd lock run demo -- sleep 60'],
    columns: [
      { label: 'Lock', order: 'name', cell: l => nameLink(place, l.name), groupCell: g => groupLink(place, g) },
      { label: 'Held by', cell: l => heldBy(place, l), groupCell: g => groupLocksLink(place, g) },
      { label: 'Waiting', order: 'waiting', number: true, cell: waiting, groupCell: waiting },
      { label: 'Held for', order: 'age', number: true, cell: heldFor },
      { label: 'Fence', number: true, cell: l => l.holders[0]?.fence },
    ],
  },
  elections: {
    field: 'locks', path: '/locks', params: { elections: 'true' }, by: 'prefix', key: l => l.name,
    empty: ['No elections in this namespace. To campaign in one:', 'coordd election campaign demo --value me'],
    columns: [
      { label: 'Election', order: 'name', cell: l => nameLink(place, l.name) },
      { label: 'Leader', cell: l => heldBy(place, l) },
      { label: 'Value', cell: l => l.holders[0]?.value && readable(l.holders[0].value) },
      { label: 'Candidates', order: 'waiting', number: true, cell: waiting },
      { label: 'Leader for', order: 'age', number: true, cell: heldFor },
    ],
  },
  sessions: {
    field: 'sessions', path: '/sessions', by: 'owner', key: s => s.session,
    empty: ['No sessions in this namespace. Acquiring a lock opens one:', 'coordd lock run demo -- sleep 60'],
    columns: [
      { label: 'Session', cell: s => sessionLink(place, s, s.session) },
      { label: 'Owner', cell: s => s.owner && sessionLink(place, s) },
      { label: 'Holds', number: true, cell: s => Number(s.holds) > 0 && count(s.holds) },
      { label: 'Waits', number: true, cell: s => Number(s.waits) > 0 && count(s.waits) },
      { label: 'Expires in', number: true, cell: s => left(seconds(s.expires_in)) },
      { label: 'TTL', number: true, cell: s => `${count(Math.round(seconds(s.ttl)))} s` },
    ],
  },
  sequences: {
    field: 'sequences', path: '/sequences', by: 'prefix', key: s => s.name,
    empty: ['No sequences in this namespace. Generating an ID creates one:', 'coordd id next'],
    columns: [
      { label: 'Sequence', cell: s => s.name },
      { label: 'Next number', number: true, cell: s => count(s.next) },
      { label: 'Remaining', number: true, cell: s => el('span', { title: count(s.remaining) }, about(s.remaining)) },
      { label: 'Remaining %', number: true, cell: s => el(isNearEnd(s) ? 'strong.bad' : 'span', null, `${percentLeft(s)} %`) },
      { label: 'Kind', cell: s => [s.dense ? 'gapless' : s.order.toLowerCase(), s.cycle && ', cycling', Number(s.reserved) > 0 && `, ${count(s.reserved)} reserved`,
        s.restored && el('strong', null, ', restored: must be advanced')] },
    ],
  },
})

/**
 * listView shows one page of the list that place selects.
 * @param {Place} place
 * @returns {import('./view_loader.js').View}
 */
export function listView(place) {
  const list = lists(place)[place.view]
  const order = place.order || list.order || 'name'
  const ordered = list.columns.some(c => c.order)
  const params = { namespace: place.namespace, ...list.params, ...ordered && { order }, limit: pageSize, page: place.page }
  const scans = place.find !== '' || place.view === 'elections' || order === 'age'
  return {
    title: place.view[0].toUpperCase() + place.view.slice(1),
    async load(request) {
      const search = { ...params, contains: place.find }
      const collapses = place.view === 'locks'
      try {
        if (collapses) return await searchPages(request, list.path, { ...search, collapse_shards: 'true' }, list.field)
      } catch (err) {
        // A load balancer can select an old node, which rejects the parameter without a reason.
        if (!(err instanceof APIError) || err.code !== 'BAD_REQUEST') throw err
      }
      try {
        return { ...await searchPages(request, list.path, search, list.field), uncollapsed: collapses }
      } catch (err) {
        if (!isUnsupported(err) || !place.find) throw err
        return { ...await request(list.path, { ...params, [list.by]: place.find }), byPrefix: true }
      }
    },
    // An event stream would cost the cluster work for every lock. A slow list is polled less often.
    every: (_, took) => scans ? Math.min(30, Math.max(3, 100 * took)) : Math.min(30, Math.max(2, 20 * took)),
    draw(page) {
      const shown = page[list.field].length, next = page.next_page_token
      /** @type {NonNullable<import('./types').LockList['shard_locks']>} */
      const { groups, more_groups: more } = page.shard_locks ?? { groups: [], more_groups: 0 }
      const flooded = page.uncollapsed && page.locks.some((/** @type {Lock} */ l) => l.name.startsWith('shards/'))
      const notes = [
        flooded && note('Until all nodes are upgraded, the list shows each lock of a shard group.'),
        page.byPrefix && note('Until the leader is upgraded, the search matches only prefixes and is case-sensitive.'),
        page.partial && partialNote(place, shown, next),
        place.view === 'sessions' && /^[1-9]\d*$/.test(place.find) && note(sessionLink(place, { session: place.find, owner: '' }, `Open session ${place.find}`)),
      ]
      if (shown + groups.length === 0) return [...notes, !page.partial && nothing(place, list)]
      const allGroups = link({ view: 'shards', namespace: place.namespace, find: place.find })
      return [
        ...notes, pager(place, shown, next, groups.length + more), table(place, list, order, page, groups),
        more > 0 && note(el('a', { href: allGroups }, plural(more, 'more shard group'))),
      ]
    },
  }
}

/** @param {...import('./dom.js').Children} text */
export const note = (...text) => el('p.note', null, ...text)

/** @param {Place} place @param {number} shown @param {string} next */
export const partialNote = (place, shown, next) => note(
  `Partial search: ${shown > 0 ? 'more matches may follow' : 'no matches so far'}. `,
  el('a', { href: link({ ...place, page: next, skipped: place.skipped + shown }) }, 'Continue the search'))

const pageSize = 100
const maxSearchRequests = 5

/**
 * searchPages requests one page of a list. The cluster limits the work of each search request, so
 * searchPages follows short pages. The result's field partial is set if the page is still short.
 * @param {Parameters<import('./view_loader.js').View['load']>[0]} request
 * @param {string} path @param {Record<string, string | number>} params
 * @param {string} field the response field that holds the rows
 */
export async function searchPages(request, path, params, field) {
  const limit = Number(params.limit) || pageSize
  const filtered = params.contains || params.state || params.unhealthy
  let page = await request(path, params)
  for (let sent = 1; filtered && page.next_page_token && page[field].length < limit; sent++) {
    if (sent === maxSearchRequests) return { ...page, partial: true }
    const next = await request(path, { ...params, limit: limit - page[field].length, page: page.next_page_token })
    page = { ...page, ...next, [field]: [...page[field], ...next[field]] }
  }
  return page
}

/** @param {Place} place @param {Pick<List, 'empty'>} list */
export function nothing(place, list) {
  if (place.page) return el('div.empty', null, el('h2', null, 'No more results'), el('p', null, el('a', { href: link({ ...place, page: '', skipped: 0 }) }, 'First page')))
  if (place.find) return el('div.empty', null, el('h2', null, 'No matches'), el('p', null, `No ${place.view === 'sessions' ? 'owner' : 'name'} contains “${place.find}”. The search ignores case and has no wildcards.`))
  const [text, example] = list.empty
  const command = example.replace(/^coordd \w+ \w+/, verb => place.namespace ? `${verb} --namespace ${quote(place.namespace)}` : verb)
  return el('div.empty', null, el('h2', null, `No ${place.view}`), el('p', null, text), el('pre', null, el('code', null, command)))
}

/**
 * @param {Place} place @param {number} shown @param {string} next
 * @param {number} groups the shard groups that follow the locks
 */
export function pager(place, shown, next, groups = 0) {
  const from = place.skipped + 1
  const all = groups > 0 ? plural(shown, 'lock') : `${count(shown)} total`
  const range = shown > 0 && (next || from > 1) ? `${count(from)}–${count(place.skipped + shown)}` : all
  return el('nav.pager', { 'aria-label': 'Pages' },
    el('span', null, range, groups > 0 && ` and ${plural(groups, 'shard group')}`),
    place.page && el('a', { key: 'first', href: link({ ...place, page: '', skipped: 0 }) }, 'First page'),
    next && el('a', { key: 'next', href: link({ ...place, page: next, skipped: place.skipped + shown }), rel: 'next' }, 'Next page'))
}

/**
 * @param {Place} place @param {Pick<List, 'field' | 'key' | 'columns'>} list @param {string} order @param {any} page
 * @param {GroupLocks[]} groups come last, so that they never displace a lock
 */
export function table(place, list, order, page, groups = []) {
  const head = list.columns.map(c => el(`th${c.number ? '.number' : ''}`, { scope: 'col', role: 'columnheader', 'aria-sort': c.order === order && (order === 'name' ? 'ascending' : 'descending') },
    c.order ? el('a', { href: link({ ...place, order: c.order, page: '', skipped: 0 }), title: `Sort by ${c.label.toLowerCase()}` }, c.label) : c.label))
  // Keep the previous order while a row is hovered or focused, so that the row does not move.
  const before = /** @type {HTMLElement[]} */ ([...document.querySelectorAll('#view tbody:is(:hover, :focus-within) tr')]).map(r => r.dataset.key ?? '')
  const placeOf = (/** @type {any} */ item) => (before.indexOf(list.key(item)) + 1) || before.length + 1
  const items = [...page[list.field]].sort((a, b) => placeOf(a) - placeOf(b))
  /** @param {string} key @param {(column: Column) => Children} cell */
  const row = (key, cell) => el('tr', { key, role: 'row' }, ...list.columns.map((c, i) =>
    el(`${i === 0 ? 'th' : 'td'}${c.number ? '.number' : ''}`, { role: i === 0 ? 'rowheader' : 'cell', scope: i === 0 && 'row', 'data-label': c.label }, ...[cell(c)].flat())))
  return el('table.list', { role: 'table' }, el('thead', { role: 'rowgroup' }, el('tr', { role: 'row' }, ...head)),
    el('tbody', { role: 'rowgroup' }, items.map(item => row(list.key(item), c => c.cell(item, page)))),
    groups.length > 0 && el('tbody.shard-groups', { role: 'rowgroup' }, groups.map(g => row(g.name, c => c.groupCell?.(g)))))
}
