// The overview's warning about sequences that are running out, or that fail until they are advanced.

import { errorNote, problemsIn, shownExamples, staleNote, warning } from './alert_parts.js'
import { plural } from './format.js'
import { note } from './list_view.js'
import { link } from './route.js'
import { isNearEnd, percentLeft } from './sequence_parts.js'
import { badge } from './state_parts.js'

/**
 * @typedef {import('./types').Sequence} Sequence
 * @typedef {{sequences: Sequence[], checked: number, partial: boolean}} Alerts
 */

const subject = { view: 'sequences', noun: 'sequence', title: 'Sequence', state: '' }
const maxRequests = 10

/**
 * sequenceAlertsView reads the list, because the totals do not count sequences.
 * @param {string} namespace @returns {import('./checks.js').CheckView}
 */
export function sequenceAlertsView(namespace) {
  /** @param {Sequence} s */
  const example = s => ({
    name: s.name,
    href: link({ view: 'sequences', namespace, find: s.name }),
    badge: badge(s.restored ? { symbol: '✕', text: 'Restored', style: 'failed' } : { symbol: '▲', text: 'Running out', style: 'degraded' }),
    problem: s.restored ? 'must be advanced' : `${percentLeft(s)} % remaining`,
  })
  return {
    title: '',
    /** @returns {Promise<Alerts>} */
    async load(request) {
      /** @type {Sequence[]} */
      const all = []
      let page = ''
      for (let sent = 0; sent === 0 || page && sent < maxRequests; sent++) {
        const response = await request('/sequences', { namespace, limit: 1000, page })
        all.push(...response.sequences)
        page = response.next_page_token
      }
      return { sequences: all.filter(s => s.restored || isNearEnd(s)), checked: all.length, partial: page !== '' }
    },
    every: (_, took) => Math.min(30, Math.max(5, 20 * took)),
    finding: (/** @type {Alerts} */ { sequences, partial }) => ({
      problems: problemsIn(subject, namespace, countsOf(sequences)),
      unknown: partial,
    }),
    draw: (/** @type {Alerts} */ { sequences, checked, partial }) => [
      sequences.length > 0 && warning(subject, namespace, sequences.length, countsOf(sequences),
        sequences.slice(0, shownExamples).map(example)),
      partial && note(`The console checked only the first ${plural(checked, subject.noun)}.`),
      staleNote(subject),
    ],
    drawError: err => [errorNote(subject, err)],
  }
}

/** @param {Sequence[]} sequences */
function countsOf(sequences) {
  const restored = sequences.filter(s => s.restored).length
  return { 'to advance': restored, 'running out': sequences.length - restored }
}
