// The list of run-once jobs, with a filter by state.

import { el } from './dom.js'
import { count } from './format.js'
import { holderOf, lastSuccess, notRecording, problemsOf, scheduleOf, stateBadge, strip } from './job_parts.js'
import { note, nothing, pager, partialNote, searchPages, table } from './list_view.js'
import { link } from './route.js'
import { detail, filterLinks, isUnsupported, moment } from './state_parts.js'

/**
 * @typedef {import('./route.js').Place} Place
 * @typedef {import('./jobs_types').Job} Job
 * @typedef {import('./jobs_types').JobList & {partial?: boolean, unfiltered?: boolean}} Page
 */

/** @type {{state: string, label: string, adjective: string, params: Record<string, string>}[]} */
const filters = [
  { state: '', label: 'All', adjective: '', params: {} },
  { state: 'unhealthy', label: 'Needs attention', adjective: 'unhealthy', params: { unhealthy: 'true' } },
  { state: 'failed', label: 'Failed', adjective: 'failed', params: { state: 'failed' } },
  { state: 'overdue', label: 'Overdue', adjective: 'overdue', params: { state: 'overdue' } },
  { state: 'running', label: 'Running', adjective: 'running', params: { state: 'running' } },
  { state: 'ok', label: 'OK', adjective: 'successful', params: { state: 'ok' } },
]

/** @param {Place} place */
const filterOf = place => filters.find(f => f.state === place.state) ?? filters[0]

/**
 * jobListView shows one page of jobs.
 * @param {Place} place
 * @returns {import('./view_loader.js').View}
 */
export function jobListView(place) {
  const params = { namespace: place.namespace, contains: place.find, limit: 100, page: place.page }
  const filter = filterOf(place)
  return {
    title: 'Jobs',
    async load(request) {
      try {
        return await searchPages(request, '/jobs', { ...params, ...filter.params }, 'jobs')
      } catch (err) {
        if (!filter.state || !isUnsupported(err)) throw err
        return { ...await searchPages(request, '/jobs', params, 'jobs'), unfiltered: true }
      }
    },
    every: (_, took) => Math.min(30, Math.max(5, 50 * took)),
    draw(/** @type {Page} */ page) {
      const shown = page.jobs.length
      const next = page.next_page_token
      const isEmpty = shown === 0 && !next
      // A new cluster starts recording with its first job, and needs no warning until then.
      const isNew = isEmpty && !filter.state
      return [
        el('div.filter-bar', { key: 'bar' }, filterLinks(place, filters, filter), !isEmpty && pager(place, shown, next)),
        !page.recording && !isNew && note(notRecording, page.unfiltered && ' The leader cannot filter by state.'),
        page.partial && partialNote(place, shown, next),
        isEmpty ? noJobs(place, page) : el('div.jobs', { key: 'jobs' }, table(place, columns(place), '', page)),
      ]
    },
  }
}

/** @param {Place} place @param {Page} page */
function noJobs(place, { recording }) {
  const { adjective } = filterOf(place)
  if (!adjective || place.page) {
    const text = recording ? 'This namespace has no recent jobs.' : 'No job in this namespace is running or completed.'
    return nothing(place, { empty: [`${text} To run one:`, 'coordd lock run demo --once today -- true'] })
  }
  return recording && el('div.empty', null, el('h2', null, `No ${adjective} jobs`),
    place.find && el('p', null, `The search includes only names that contain “${place.find}”.`))
}

/** @type {(place: Place) => Pick<import('./list_view.js').List, 'field' | 'key' | 'columns'>} */
const columns = place => ({
  field: 'jobs', key: job => job.name,
  columns: [
    { label: 'Job', cell: job => [el('a', { href: link({ ...place, name: job.name }) }, job.name), detail(scheduleOf(job))] },
    { label: 'State', cell: (job, page) => stateCell(place, job, page.now) },
    { label: 'Recent attempts', cell: strip },
    { label: 'Last completed', cell: completedCell },
    { label: 'Next due', cell: job => job.record?.next_due && moment(job.record.next_due) },
  ],
})

/** @param {Place} place @param {Job} job @param {string} now */
const stateCell = (place, job, now) => [
  stateBadge(job),
  ...problemsOf(job).map(line => detail(line)),
  job.running && detail(holderOf(place, job.running, now), job.waiting !== '0' && ` · ${count(job.waiting)} waiting`),
]

/** @param {Job} job */
function completedCell(job) {
  const last = lastSuccess(job)
  if (!last) return el('span.dim', null, 'None')
  const [time, space, age] = moment(last.ended_at)
  return [time, space, detail(age, last.owner && ` by ${last.owner}`)]
}
