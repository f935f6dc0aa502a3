// The totals of the selected namespace, in the overview.

import { el } from './dom.js'
import { count } from './format.js'
import { link } from './route.js'

/**
 * totalsView polls counters, so its cost does not depend on the number of locks.
 * @param {import('./route.js').Place} place
 * @returns {import('./view_loader.js').View}
 */
export function totalsView({ namespace }) {
  /** @param {string} label @param {string} n @param {Partial<import('./route.js').Place>} to */
  const total = (label, n, to) => el('li', null, el('a', { href: link({ ...to, namespace }) }, el('b', null, count(n)), ' ', el('span', null, n === '1' ? label : `${label}s`)))
  return {
    title: '',
    load: request => request('/totals', { namespace }),
    every: () => 2,
    draw: (/** @type {import('./find_types').Totals} */ t) => [el('ul.totals', { 'aria-label': 'Totals of this namespace' },
      total('lock', t.locks, { view: 'locks', order: 'name' }), total('holder', t.holders, { view: 'locks', order: 'age' }),
      total('waiter', t.waiters, { view: 'locks' }), total('session', t.sessions, { view: 'sessions' }))],
    // The main view explains a missing login or permission.
    drawError: err => err.code === 'DENIED' ? [] : [el('p.hint', null, `Totals are unavailable: ${err.message}.`)],
  }
}
