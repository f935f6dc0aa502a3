// The overview's warning about unhealthy jobs. An absent warning implies healthy jobs, so the view
// also reports when their health is unknown.

import {
  elsewhere, errorNote, isIncomplete, otherNamespaces, problemsIn, readNamespaces, shownExamples, staleNote, warning,
} from './alert_parts.js'
import { notRecording, problemsOf, stateBadge } from './job_parts.js'
import { note, searchPages } from './list_view.js'
import { isUnsupported } from './state_parts.js'

/**
 * @typedef {import('./jobs_types').Job} Job
 * @typedef {import('./find_types').JobTotals} JobTotals
 * @typedef {import('./alert_parts.js').Namespaces} Namespaces
 * @typedef {{unrecorded?: boolean, totals?: JobTotals, jobs?: Job[], others?: Namespaces}} Alerts
 */

const subject = { view: 'jobs', noun: 'job', title: 'Job', state: 'unhealthy' }

/**
 * jobAlertsView polls the totals, and lists jobs only if some need attention.
 * @param {string} namespace @returns {import('./checks.js').CheckView}
 */
export function jobAlertsView(namespace) {
  const unhealthy = { namespace, unhealthy: 'true', limit: shownExamples }
  let recording = false // a cluster never stops recording
  return {
    title: '',
    /** @returns {Promise<Alerts>} */
    async load(request) {
      if (!recording) recording = (await request('/jobs', unhealthy)).recording
      if (!recording) {
        // A cluster that has never run a job is not recording either, and needs no warning.
        const { jobs } = await request('/jobs', { namespace, limit: 1 })
        return { unrecorded: jobs.length > 0 }
      }
      const { jobs: totals } = await request('/totals', { namespace, health: 'true' })
      const page = totals && await searchPages(request, '/jobs', unhealthy, 'jobs')
      const others = await readNamespaces(request, namespace)
      return { totals, jobs: page?.jobs, others }
    },
    every: (_, took) => Math.min(30, Math.max(5, 20 * took)),
    finding: (/** @type {Alerts} */ { unrecorded, totals, others }) => ({
      problems: problemsIn(subject, namespace, countsOf({ jobs: totals }), elsewhere(others, countsOf)),
      unknown: unrecorded || isIncomplete(others),
    }),
    draw: (/** @type {Alerts} */ { unrecorded, totals, jobs = [], others }) => [
      unrecorded && note(notRecording),
      totals && warning(subject, namespace, totals.unhealthy, countsOf({ jobs: totals }), jobs.map(example)),
      ...others ? otherNamespaces(subject, others, countsOf) : [],
      staleNote(subject),
    ],
    drawError: err => [isUnsupported(err) ? note(notRecording) : errorNote(subject, err)],
  }
}

/** @param {{jobs?: JobTotals | null}} totals */
const countsOf = ({ jobs }) => ({
  failing: jobs?.failing ?? 0, overdue: jobs?.overdue ?? 0, 'missing runs': jobs?.missed ?? 0,
})

/** @param {Job} job */
const example = job => ({
  name: job.name,
  badge: stateBadge(job),
  problem: problemsOf(job).flatMap((line, i) => [i > 0 && '; ', ...line]),
})
