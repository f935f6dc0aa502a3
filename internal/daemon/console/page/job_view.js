// One run-once job: its state, schedule, current run and attempts.

import { APIError } from './api.js'
import { el } from './dom.js'
import { confirmForget } from './forget_dialog.js'
import { count, plural, quote, seconds, span } from './format.js'
import {
  attemptsOf, causeOf, historyOf, holderOf, lastSuccess, notRecording, outcomeBadge, problemsOf, scheduleOf, stateBadge,
  strip,
} from './job_parts.js'
import { note, table } from './list_view.js'
import { fromList, isDots } from './lock_view.js'
import { link } from './route.js'
import { detail, isUnsupported, moment } from './state_parts.js'

/**
 * @typedef {import('./route.js').Place} Place
 * @typedef {import('./view_loader.js').View} View
 * @typedef {import('./types').Why} Why
 * @typedef {import('./jobs_types').Job} Job
 * @typedef {{job?: Job | null, recording?: boolean, denied?: string}} Result
 */

const shownRuns = 50

/**
 * jobView shows the job that a place names.
 * @param {Place} place @returns {View}
 */
export function jobView(place) {
  const params = { namespace: place.namespace }
  const path = `/locks/${encodeURIComponent(place.name)}`
  return {
    title: place.name,
    load: request => Promise.all([
      readJob(request, place), isDots(place.name) ? fromList(request, place) : request(`${path}/why`, params),
    ]),
    events: isDots(place.name) ? undefined : { path: `${path}/events`, params },
    every: () => 5, // no event reports that a job is overdue or forgotten
    draw(/** @type {[Result, Why]} */ [{ job: found, recording, denied }, why]) {
      const job = found ?? { name: place.name, runs: [], completed: '0', running_key: '', waiting: '0' }
      const history = el('a', { href: link({ ...params, view: 'locks', name: place.name }) }, 'lock’s history')
      const missing = denied ? `This user may not read the job’s records: ${denied}.` : !recording && notRecording
      return [
        el('p.back', null, el('a', { href: link({ ...place, name: '' }) }, 'All jobs')),
        el('div.title-row', { key: 'title' }, el('h2.name', null, place.name), job.record && forgetButton(place)),
        missing && note(missing, ' The ', history, ' shows recent holds.'),
        facts(place, job, why, denied ? 'Unknown' : 'None'),
        ...attempts(place, job),
      ]
    },
  }
}

/** @param {unknown} err @param {number} status */
const hasStatus = (err, status) => err instanceof APIError && err.status === status

/**
 * readJob falls back to the list if the job's own route is unavailable: on an old leader or gateway,
 * or with external NATS permissions that predate the route.
 * @param {Parameters<View['load']>[0]} request @param {Place} place @returns {Promise<Result>}
 */
async function readJob(request, { namespace, name }) {
  const params = { namespace, runs: shownRuns }
  try {
    if (!isDots(name)) return await request(`/jobs/${encodeURIComponent(name)}/record`, params)
  } catch (err) {
    if (!isUnsupported(err) && !hasStatus(err, 404) && !hasStatus(err, 403)) throw err
  }
  try {
    // A name sorts before all other names that start with it.
    const { jobs, recording } = await request('/jobs', { ...params, prefix: name, limit: 1 })
    return { job: jobs.find((/** @type {Job} */ j) => j.name === name), recording }
  } catch (err) {
    if (!hasStatus(err, 403)) throw err
    return { denied: /** @type {APIError} */ (err).message }
  }
}

/** @param {Place} place */
const forgetJob = place => confirmForget(place, {
  path: `/jobs/${encodeURIComponent(place.name)}/record`,
  action: 'Forget job',
  effect: 'This deletes the job’s attempts and schedule, and clears its alerts. ' +
    'The cluster cannot report the job as overdue until the job runs again.',
  hint: 'Marks remain, so no run is repeated. A running job is not stopped.',
})

/** @param {Place} place */
function forgetButton(place) {
  if (!isDots(place.name)) return el('button.danger', { onclick: () => forgetJob(place) }, 'Forget job…')
  const command = `coordd job forget --namespace ${quote(place.namespace || 'default')} ${place.name}`
  return el('p.hint', null, 'To forget this job, run ', el('code', null, command))
}

/** @param {string} name @param {...import('./dom.js').Children} value */
const fact = (name, ...value) => el('div', { key: name }, el('dt', null, name), el('dd', null, ...value))

/** @param {Place} place @param {Job} job @param {Why} why @param {string} noSuccess */
function facts(place, job, { lock, now }, noSuccess) {
  const { next_due: due, overdue_at: overdue } = job.record ?? {}
  const holder = lock.holders.find(h => !h.delayed)
  const last = lastSuccess(job)
  const schedule = scheduleOf(job)
  const completed = last ? [...moment(last.ended_at), detail(`key ${last.key}`, last.owner && ` by ${last.owner}`)] : noSuccess
  return el('dl.job', { key: 'facts' },
    fact('State', stateBadge(job), problemsOf(job).map(line => detail(line))),
    fact('Last completed', completed),
    holder ? fact('Now', holderOf(place, holder, now), holder.metadata.once && detail(`key ${holder.metadata.once}`))
      : fact('Now', 'not running', lock.state === 'DELAYED' && detail('the lock-delay has not ended')),
    schedule && fact('Schedule', schedule),
    due && fact('Next due', moment(due), overdue && detail('overdue after ', moment(overdue)[0])),
    fact('Lock', el('a', { href: link({ namespace: place.namespace, view: 'locks', name: place.name }) }, place.name),
      lock.waiting !== '0' && ` · ${count(lock.waiting)} waiting`))
}

/**
 * attempts lists older successes separately, because the failures between them are no longer known.
 * @param {Place} place @param {Job} job
 */
function attempts(place, job) {
  const recent = historyOf(job)
  const older = attemptsOf(job).filter(a => !recent.includes(a))
  const hidden = Number(job.completed) - job.runs.length
  const section = (/** @type {string} */ key, /** @type {Node} */ heading, /** @type {unknown[]} */ rows) =>
    rows.length > 0 && el(`div.runs.${key}`, { key }, heading, table(place, attemptList, '', { rows }))
  return [
    section('recent', el('div.runs-title', null, el('h3', null, 'Recent attempts'), strip(job)), recent),
    section('older', el('h3', null, recent.length > 0 ? 'Earlier completed runs' : 'Completed runs'), older),
    el('p.hint.runs-note', { key: 'hint' },
      hidden > 0 && `${plural(hidden, 'older completed run')} not shown. `, 'Times are local.'),
  ]
}

const attemptList = /** @type {Pick<import('./list_view.js').List, 'field' | 'key' | 'columns'>} */ ({
  field: 'rows', key: a => a.fence || a.key,
  columns: [
    { label: 'Result', cell: a => [outcomeBadge(a), detail(causeOf(a))] },
    { label: 'Ended', cell: a => moment(a.ended_at) },
    { label: 'Key', cell: a => a.key },
    { label: 'By', cell: a => a.owner },
    { label: 'Took', number: true, cell: a => a.duration && (seconds(a.duration) < 1 ? '< 1 s' : span(seconds(a.duration))) },
    { label: 'Fence', number: true, cell: a => a.fence },
  ],
})
