// The detail view of a lock or election: holders, queue and history.

import { el } from './dom.js'
import { forceRelease } from './force_release.js'
import { between, count, plural, quote, readable, seconds } from './format.js'
import { sessionLink } from './list_view.js'
import { bar, left, since } from './live_times.js'
import { link } from './route.js'

/**
 * @typedef {import('./route.js').Place} Place
 * @typedef {import('./types').Why} Why
 * @typedef {import('./types').Lock} Lock
 * @typedef {import('./types').Holder} Holder
 * @typedef {import('./types').Transition} Transition
 */

/**
 * lockView shows the lock that a place names.
 * @param {Place} place
 * @returns {import('./view_loader.js').View}
 */
export function lockView(place) {
  const params = { namespace: place.namespace }
  const path = `/locks/${encodeURIComponent(place.name)}`
  /** @type {Map<string, number>} */
  const leases = new Map() // the longest remaining time seen for each session
  return {
    title: place.name,
    load: request => isDots(place.name) ? fromList(request, place) : request(`${path}/why`, params),
    events: isDots(place.name) ? undefined : { path: `${path}/events`, params },
    // Renewals produce no events. A live session is renewed after a third of its TTL.
    every: (/** @type {Why} */ { lock }) => lock.holders.length > 0 ? Math.max(1, Math.min(15, seconds(lock.holders[0].expires_in) / 3)) : 15,
    draw(/** @type {Why} */ why) {
      const { lock } = why
      for (const h of lock.holders) leases.set(h.session, Math.max(leases.get(h.session) ?? 0, seconds(h.expires_in)))
      return [
        el('p.back', null, el('a', { href: link({ ...place, name: '' }) }, `All ${place.view}`)),
        el('h2.name', null, lock.name),
        el('p.state', null, ...state(lock)),
        el('div.lock', null,
          el('div', null,
            lock.holders.length > 0 && el('ul.holders', null, ...lock.holders.map(h => holder(h, why, leases.get(h.session) ?? 0, place))),
            Number(lock.holds) > lock.holders.length && el('p.hint', null, `and ${count(Number(lock.holds) - lock.holders.length)} more`),
            ...queue(why, place)),
          el('div', null,
            ...timeline(why),
            why.explanation.length > 0 && el('details.words', null, el('summary', null, 'Explanation'), ...why.explanation.map(text => el('p', null, text))))),
      ]
    },
  }
}

/**
 * isDots reports whether a name is "." or "..", which a browser removes from a URL's path even if it
 * is escaped.
 * @param {string} name
 */
export const isDots = name => name === '.' || name === '..'

/**
 * fromList reads a lock without naming it in the path. The result has no history.
 * @param {Parameters<import('./view_loader.js').View['load']>[0]} request @param {Place} place
 * @returns {Promise<Why>}
 */
export async function fromList(request, { namespace, name }) {
  const { index, now, locks: [first] } = await request('/locks', { namespace, prefix: name, limit: 1 })
  const lock = first?.name === name ? first : { name, state: 'FREE', holders: [], queue: [], waiting: '0', holds: '0', limit: '0', in_use: '0' }
  return { index, now, lock, timeline: [], explanation: [] }
}

/** @param {Lock} l @returns {import('./dom.js').Child[]} */
function state(l) {
  const waiting = Number(l.waiting) > 0 ? `${plural(Number(l.waiting), 'waiter')}.` : 'No waiters.'
  if (Number(l.limit) > 0) return [`${count(l.in_use)} of ${plural(Number(l.limit), 'permit')} in use. ${waiting}`]
  if (l.holders.length === 0 && l.state === 'DELAYED') return ['Lock-delay: available in ', left(seconds(l.delayed_for)), `. ${waiting}`]
  if (l.holders.length === 0) return [`Free. ${waiting}`]
  return [`${l.holders[0].mode === 'SHARED' ? `Shared by ${count(l.holds)}` : 'Held'}. ${waiting}`]
}

/** @param {Holder} h @param {Why} why @param {number} lease @param {Place} place */
function holder(h, why, lease, place) {
  const rest = seconds(h.expires_in)
  return el('li', { key: h.fence },
    el('div.who', null, el('strong', null, sessionLink(place, h)), bar(rest, lease)),
    el('dl', null,
      pair('Fencing token', h.fence), pair('Held for', since(between(h.since, why.now))), pair(h.delayed ? 'Lock-delay remaining' : 'Expires unless renewed in', left(rest)),
      h.until !== '0' && pair('Max hold expires in', left(between(why.now, h.until))),
      pair('Session', h.session), Number(h.count) > 1 && pair(h.mode === 'SEMAPHORE' ? 'Permits' : 'Acquired', `${count(h.count)}${h.mode === 'SEMAPHORE' ? '' : ' times'}`),
      h.value && pair('Value', readable(h.value)),
      ...Object.entries(h.metadata).map(([k, v]) => pair(k, v))),
    h.delayed ? el('p.hint', null, 'This hold was revoked. It blocks waiters until its session would have expired.')
      : isDots(place.name) ? el('p.hint', null, 'A browser cannot address this name. To force-release the lock, run ',
        el('code', null, `coordd lock release ${place.name} --namespace ${quote(place.namespace || 'default')} --force --fence ${h.fence} --reason TEXT`))
        : el('p', null, el('button.danger', { onclick: () => forceRelease(place, why, h) }, 'Force release…')))
}

/** @param {string} name @param {import('./dom.js').Children} value */
const pair = (name, value) => el('div', null, el('dt', null, name), el('dd', null, value))

/** @param {Why} why @param {Place} place */
function queue({ lock, now }, place) {
  if (lock.queue.length === 0) return []
  const rest = Number(lock.waiting) - lock.queue.length
  return [
    el('h3', null, 'Queue'),
    el('ol.queue', null, ...lock.queue.map(w => el('li', { key: `${w.session} ${w.ticket}` }, el('span', null, sessionLink(place, w)),
      el('span.dim', null, 'waiting for ', since(between(w.since, now)), w.mode === 'SHARED' && ', shared', w.names.length > 0 && `, acquiring ${plural(w.names.length, 'lock')} atomically`)))),
    rest > 0 && el('p.hint', null, `and ${count(rest)} more`),
  ]
}

/** @type {Record<string, (t: Transition) => string>} */
const happened = {
  GRANTED: t => `acquired the lock, fencing token ${t.fence}`, QUEUED: () => 'joined the queue', RELEASED: () => 'released the lock', EXPIRED: () => 'lost the lock',
  FORCED: () => 'was force-released', DELAYED: () => 'entered the lock-delay', LEFT: () => 'left the queue', HANDED_OVER: t => `received the lock by handover, fencing token ${t.fence}`,
  PROCLAIMED: () => 'proclaimed a new value', REFENCED: t => `resumed its session, fencing token ${t.fence}`, REENTERED: () => 'reentered the lock',
}

/** @param {Why} why */
function timeline(why) {
  if (why.timeline.length === 0) return []
  return [el('h3', null, 'History'), el('ol.timeline', null, ...[...why.timeline].reverse().map(t => el('li', { key: `${t.number} ${t.index}` },
    el('span.when', null, since(between(t.at, why.now)), ' ago'),
    el('span', null, el('b', null, t.owner || `session ${t.session}`), ` ${happened[t.kind]?.(t) ?? t.kind.toLowerCase()}`, t.reason && `: ${t.reason}`))))]
}
