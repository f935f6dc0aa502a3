// The detail view of a session: its lease, and the locks that it holds or waits for.

import { el } from './dom.js'
import { between, count, plural, seconds, span } from './format.js'
import { pager, table } from './list_view.js'
import { bar, left, since } from './live_times.js'
import { link } from './route.js'

/**
 * @typedef {import('./route.js').Place} Place
 * @typedef {import('./find_types').SessionLock} SessionLock
 * @typedef {import('./find_types').SessionPage} SessionPage
 */

/**
 * sessionView shows the session whose ID is place.name.
 * @param {Place} place
 * @returns {import('./view_loader.js').View}
 */
export function sessionView(place) {
  const { namespace } = place
  const back = () => el('p.back', null, el('a', { href: link({ view: 'sessions', namespace, find: place.find }) }, 'All sessions'))
  /** @type {Pick<import('./list_view.js').List, 'field' | 'key' | 'columns'>} */
  const locks = {
    field: 'locks', key: (/** @type {SessionLock} */ l) => `${l.fence} ${l.since} ${l.name}`,
    columns: [
      { label: 'Lock', cell: l => el('a', { href: link({ view: 'locks', name: l.name, namespace }) }, l.name) },
      { label: 'State', cell: l => [l.state === 'WAITING' ? el('strong.waiting', null, 'waiting') : 'held', l.mode !== 'EXCLUSIVE' && el('span.dim', null, ` · ${l.mode.toLowerCase()}`)] },
      { label: 'For', number: true, cell: (l, page) => since(between(l.since, page.now)) },
      { label: 'Fence', number: true, cell: l => l.state === 'HELD' && l.fence },
    ],
  }
  return {
    title: `Session ${place.name}`,
    load: request => request(`/sessions/${encodeURIComponent(place.name)}`, { namespace, limit: 100, page: place.page }),
    every: (_, took) => Math.min(30, Math.max(2, 100 * took)),
    draw(/** @type {SessionPage} */ page) {
      const s = page.session
      return [
        back(),
        el('h2.name', null, s.owner || `Session ${s.session}`),
        el('p.state', null, `Holds ${plural(Number(s.holds), 'lock')}. ${Number(s.waits) > 0 ? `Waits in ${plural(Number(s.waits), 'queue')}.` : 'Not waiting.'}`),
        el('div.session', null,
          el('dl', null, pair('Session', s.session), pair('Expires unless renewed in', left(seconds(s.expires_in))), pair('TTL', span(seconds(s.ttl))),
            Object.entries(s.metadata).map(([k, v]) => pair(k, v))),
          bar(seconds(s.expires_in), seconds(s.ttl))),
        ...page.locks.length > 0 || place.page ? [pager(place, page.locks.length, page.next_page_token), table(place, locks, '', page)] : [],
        gates(place, page),
      ]
    },
    drawError: (err, { title, more }) => [back(), el('div.empty', null, ...err.code === 'NOT_FOUND'
      ? [el('h2', null, `No session ${place.name}`), el('p', null, 'The session has expired or was closed, or this namespace never had it. A session that has ended holds no locks.')]
      : [el('h2', null, title), ...more])],
  }
}

/** @param {string} name @param {import('./dom.js').Children} value */
const pair = (name, value) => el('div', null, el('dt', null, name), el('dd', null, value))

/**
 * gates explains the waits that are not in the table.
 * @param {Place} place @param {SessionPage} page
 */
function gates(place, { session, locks, next_page_token: next }) {
  const complete = !place.page && (!next || locks.some(l => l.state === 'HELD')) // waits come first
  const other = Number(session.waits) - locks.filter(l => l.state === 'WAITING').length
  return complete && other > 0 && el('p.hint', null, `Waits at barriers and latches: ${count(other)}.`)
}
