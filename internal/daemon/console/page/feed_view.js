// The live feed of expiries, forced releases, deadlocks and leader changes.

import { reach } from './api.js'
import { el } from './dom.js'
import { count, plural, timeOfDay } from './format.js'
import { link } from './route.js'

/**
 * @typedef {import('./route.js').Place} Place
 * @typedef {import('./dom.js').Child} Child
 * @typedef {import('./view_loader.js').View} View
 * @typedef {import('./feed_types').FeedEvent & {gap?: boolean}} Row gap: events before this one may be missing
 */

const kept = 1000 // rows in the Events view
const recent = 3 // rows in the overview

/**
 * feedView shows all retained events, newest first.
 * @param {Place} place
 * @returns {View}
 */
export function feedView(place) {
  return {
    title: 'Events',
    load: loader(place, kept),
    every: () => 1,
    draw(/** @type {{rows: Row[]}} */ { rows }) {
      const text = place.find.toLowerCase()
      const shown = rows.filter(e => !text || searchText(e).includes(text))
      if (shown.length === 0) {
        return [el('div.empty', null, el('h2', null, text ? 'No matches' : 'No events'),
          el('p', null, text ? `No recent event contains “${place.find}”.` : 'Expiries, forced releases, deadlocks and leader changes appear here as they happen.'))]
      }
      return [
        el('p.hint.feed-caption', null, `${text ? `${count(shown.length)} of ` : ''}${plural(rows.length, 'recent event')}, newest first. Times are in ${zone()}.`),
        el('ol.feed', null, ...shown.flatMap(e => [
          row(place, e, true),
          e.gap && el('li.gap', { key: `gap ${e.id}` }, 'Some events may be missing here.'),
        ])),
      ]
    },
  }
}

/**
 * recentView shows the latest few events in the overview. Errors are left to the main view.
 * @param {Place} place
 * @returns {View}
 */
export function recentView(place) {
  return {
    title: '',
    load: loader(place, recent),
    every: () => 2,
    drawError: () => [],
    draw: (/** @type {{rows: Row[]}} */ { rows }) => rows.length === 0 ? [] : [
      el('p.hint.feed-caption', null, 'Latest events · ', el('a', { href: link({ view: 'events', namespace: place.namespace }) }, 'Show all')),
      el('ol.feed.brief', null, ...rows.map(e => row(place, e, false))),
    ],
  }
}

/**
 * loader returns a load function that requests only new events, and keeps the newest ones.
 * @param {Place} place @param {number} limit
 * @returns {View['load']}
 */
function loader(place, limit) {
  /** @type {Row[]} */
  let rows = []
  let after = '', cluster = '', missed = false
  return async request => {
    /** @type {import('./feed_types').Feed} */
    const feed = await request('/feed', { namespace: place.namespace, after, limit })
    if (cluster !== reach.cluster) rows = [] // a restore has replaced the cluster
    cluster = reach.cluster
    missed = rows.length > 0 && (missed || feed.missed)
    const added = feed.events.map((e, i) => ({ ...e, gap: missed && i === 0 }))
    if (added.length > 0) missed = false
    rows = [...added.reverse(), ...rows].slice(0, limit)
    after = feed.cursor
    return { ...feed, rows }
  }
}

/** @type {Record<string, string>} */
const labels = { EXPIRED: 'Expired', FORCED: 'Force-released', DEADLOCK: 'Deadlock', LEADER: 'New leader' }

/** @param {Row} e */
const label = e => labels[e.kind] ?? e.kind

/** @param {Row} e */
const searchText = e => [label(e), e.name, e.owner, e.session !== '0' && e.session, e.reason, ...e.cycle].filter(Boolean).join('\n').toLowerCase()

/** @param {Place} place @param {Row} e @param {boolean} details */
function row(place, e, details) {
  return el('li', { key: e.id, 'data-kind': e.kind }, time(e), el('b.kind', null, label(e)),
    el('div', null, ...describe(place, e), details && e.cycle.length > 0 && el('ol.cycle', { 'aria-label': 'Wait cycle' }, ...e.cycle.map(step => el('li', null, step)))))
}

/** @param {Place} place @param {Row} e @returns {Child[]} */
function describe({ namespace }, e) {
  const lock = el('a', { href: link({ view: 'locks', name: e.name, namespace }) }, e.name)
  const ended = e.kind === 'EXPIRED' && e.reason !== 'max_hold' // an expired session has no page
  const owner = el(ended ? 'span' : 'a', { href: !ended && link({ view: 'sessions', name: e.session, namespace }), title: `Session ${e.session}` }, e.owner || `session ${e.session}`)
  const more = Number(e.count) - 1
  switch (e.kind) {
    case 'EXPIRED':
      return [owner, ' lost ', lock, more > 0 && ` and ${plural(more, 'other lock')}`, ended ? `: session ${e.session} was not renewed in time` : ': max hold time reached']
    case 'FORCED':
      return [owner, ' lost ', lock, e.reason ? `: “${e.reason}”` : ': no reason given']
    case 'DEADLOCK':
      return [owner, ' requested ', lock, ' and was rejected']
    case 'LEADER':
      return [`${e.name || 'A node'} became the leader in term ${e.term}`]
  }
  return [e.name]
}

/**
 * time shows an event's wall-clock time, with the date unless the event is from today.
 * @param {Row} e
 */
function time(e) {
  if (!e.time) return el('time', null, 'unknown')
  const at = new Date(e.time), now = new Date()
  const date = at.toDateString() !== now.toDateString() &&
    at.toLocaleDateString('en-GB', { day: 'numeric', month: 'short', year: at.getFullYear() === now.getFullYear() ? undefined : 'numeric' })
  return el('time', { datetime: at.toISOString(), title: at.toISOString() }, date && `${date} `, timeOfDay(at))
}

const zone = () => Intl.DateTimeFormat().resolvedOptions().timeZone
