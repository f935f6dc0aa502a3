// Run-once jobs: the list, and one job's current run, completed runs and failed attempts.

import { APIError } from './api.js'
import { el } from './dom.js'
import { between, count, plural, span, timeOfDay } from './format.js'
import { nothing, pager, searchPages, table } from './list_view.js'
import { since } from './live_times.js'
import { fromList, isDots } from './lock_view.js'
import { link } from './route.js'

/**
 * @typedef {import('./route.js').Place} Place
 * @typedef {import('./view_loader.js').View} View
 * @typedef {import('./types').Holder} Holder
 * @typedef {import('./types').Why} Why
 * @typedef {import('./jobs_types').Job} Job
 * @typedef {import('./jobs_types').JobList} JobList
 *
 * Run is a hold of the job's lock that has ended.
 * @typedef {object} Run
 * @property {string} fence
 * @property {keyof outcomes} outcome
 * @property {string} key "" if it is unknown
 * @property {string} by
 * @property {number} ended in Unix milliseconds
 * @property {number} [took] in seconds
 * @property {string} [note]
 */

const shownRuns = 50
const skipSeconds = 2 // the longest hold that counts as a check for the completion record

const outcomes = {
  completed: { symbol: '✓', text: 'Completed', tag: 'span' },
  skipped: { symbol: '–', text: 'Probably skipped', tag: 'span.dim' },
  failed: { symbol: '✕', text: 'Not completed', tag: 'strong.bad' },
  expired: { symbol: '✕', text: 'Lost the lock', tag: 'strong.bad' },
  forced: { symbol: '✕', text: 'Force-released', tag: 'strong.bad' },
}

/**
 * jobView shows the list of jobs, or the job that a place names.
 * @param {Place} place
 * @returns {View}
 */
export const jobView = place => place.name ? oneJob(place) : allJobs(place)

/**
 * moment shows a local date and time, and its age.
 * @param {number} ms Unix milliseconds
 */
function moment(ms) {
  const d = new Date(ms)
  const day = [d.getFullYear(), d.getMonth() + 1, d.getDate()].map(n => String(n).padStart(2, '0')).join('-')
  return [el('time', { datetime: d.toISOString(), title: d.toUTCString() }, `${day} ${timeOfDay(d)}`), ' ',
    el('span.dim.ago', null, since((Date.now() - ms) / 1000), ' ago')]
}

/** @param {{owner: string, session: string}} h */
const ownerOf = h => h.owner || `session ${h.session}`

/** @param {Place} place @param {Holder} h */
const sessionLink = (place, h) => el('a', { href: link({ view: 'sessions', name: h.session, namespace: place.namespace }) }, ownerOf(h))

/**
 * current describes the hold of a job's lock.
 * @param {Place} place @param {Holder} h @param {string} now
 */
function current(place, h, now) {
  const key = h.metadata.once
  return [key ? el('strong.running', null, symbol('▸'), 'Running') : 'Lock held for other work', key && ` ${key}`,
    key ? ' on ' : ' by ', sessionLink(place, h), ' for ', since(between(h.since, now))]
}

/** @param {string} s */
const symbol = s => el('span.symbol', { 'aria-hidden': 'true' }, s)

/** @param {Place} place @returns {View} */
function allJobs(place) {
  const list = /** @type {Omit<import('./list_view.js').List, 'by'>} */ ({
    field: 'jobs', path: '/jobs', key: j => j.name,
    empty: ['No job in this namespace is running or has a completion record. To run one:', 'coordd lock run demo --once today -- true'],
    columns: [
      { label: 'Job', cell: j => el('a', { href: link({ ...place, name: j.name }) }, j.name) },
      { label: 'Last completed', cell: j => j.runs[0] ? moment(Date.parse(j.runs[0].done_at)) : el('span.dim', null, 'No record') },
      { label: 'Key', cell: j => j.runs[0]?.key },
      { label: 'By', cell: j => j.runs[0] && ownerOf(j.runs[0]) },
      { label: 'Now', cell: (j, page) => j.running ? [...current(place, j.running, page.now), Number(j.waiting) > 0 && el('span.dim', null, ` · ${count(j.waiting)} waiting`)] : el('span.dim', null, 'Not running') },
      { label: 'Records', number: true, cell: j => count(j.completed) },
    ],
  })
  return {
    title: 'Jobs',
    load: request => searchPages(request, list.path, { namespace: place.namespace, contains: place.find, limit: 100, page: place.page }, 'jobs'),
    every: (_, took) => Math.min(30, Math.max(5, 50 * took)),
    draw: (/** @type {JobList} */ page) => [
      ...page.jobs.length === 0 && !page.next_page_token ? [nothing(place, list)]
        : [pager(place, page.jobs.length, page.next_page_token), el('div.jobs', null, table(place, list, '', page))],
      el('p.hint.runs-note', { key: 'failures' }, 'Failed attempts appear only on a job’s page. A job that has only failed is not listed. ',
        !place.find ? 'To open it, search for its full name.'
          : !page.jobs.some(j => j.name === place.find) && el('a', { href: link({ ...place, name: place.find }) }, `Open job ${place.find}`)),
    ],
  }
}

/** @param {Place} place @returns {View} */
function oneJob(place) {
  const params = { namespace: place.namespace }
  const path = `/locks/${encodeURIComponent(place.name)}`
  return {
    title: place.name,
    async load(request) {
      // A name sorts before all other names that start with it. A user that is restricted to some
      // names may not list jobs, but may read the lock's history.
      const [why, page] = await Promise.all([isDots(place.name) ? fromList(request, place) : request(`${path}/why`, params),
        request('/jobs', { ...params, prefix: place.name, limit: 1, runs: shownRuns }).catch(err => {
          if (err instanceof APIError && err.status === 403) return null
          throw err
        })])
      const epoch = page?.time ? Date.parse(page.time) - between('0', page.now) * 1000 : Date.now() - between('0', why.now) * 1000
      return { why, epoch, denied: !page, job: page?.jobs.find((/** @type {Job} */ j) => j.name === place.name) }
    },
    events: isDots(place.name) ? undefined : { path: `${path}/events`, params },
    every: () => 15,
    draw(/** @type {{why: Why, epoch: number, job?: Job, denied: boolean}} */ { why, epoch, job, denied }) {
      const wall = (/** @type {string} */ at) => epoch + between('0', at) * 1000 // converts a cluster time
      const runs = runsOf(job, why, wall)
      const h = why.lock.holders.find(h => !h.delayed)
      const last = runs.find(r => r.outcome === 'completed'), latest = runs.find(r => r.outcome !== 'skipped')
      const hidden = Number(job?.completed ?? 0) - (job?.runs.length ?? 0)
      return [
        el('p.back', null, el('a', { href: link({ ...place, name: '' }) }, 'All jobs')),
        el('h2.name', null, place.name),
        el('dl.job', null,
          fact('Last completed', last ? [...moment(last.ended), el('br'), `key ${last.key} by ${last.by}`] : denied ? 'Unknown' : 'No record'),
          latest && latest !== last && fact('Latest attempt', [...moment(latest.ended), el('br'), outcome(latest), ` on ${latest.by}`]),
          fact('Now', h ? [...current(place, h, why.now), el('br'), 'since ', moment(wall(h.since))[0]] : ['Not running', why.lock.state === 'DELAYED' && '; the lock-delay has not ended']),
          fact('Lock', [el('a', { href: link({ ...params, view: 'locks', name: place.name }) }, place.name), Number(why.lock.waiting) > 0 && ` · ${count(why.lock.waiting)} waiting`])),
        runs.length > 0 && el('h3', null, 'Runs'),
        runs.length > 0 && el('div.runs', null, table(place, runList, '', { runs })),
        el('p.hint.runs-note', null, hidden > 0 && `${plural(hidden, 'older record')} not shown. `,
          denied && 'This user may not list completion records. ',
          'Attempts without a completion record appear only while they are in the lock’s recent history. Times are local.'),
      ]
    },
  }
}

/** @param {string} name @param {import('./dom.js').Children} value */
const fact = (name, value) => el('div', { key: name }, el('dt', null, name), el('dd', null, value))

/** @param {Run} r */
function outcome(r) {
  const o = outcomes[r.outcome]
  return el(o.tag, null, symbol(o.symbol), o.text)
}

const runList = /** @type {Pick<import('./list_view.js').List, 'field' | 'key' | 'columns'>} */ ({
  field: 'runs', key: r => r.fence,
  columns: [
    { label: 'Result', cell: r => [outcome(r), r.note && el('small.why', null, r.note)] },
    { label: 'Ended', cell: r => moment(r.ended) },
    { label: 'Key', cell: r => r.key },
    { label: 'By', cell: r => r.by },
    { label: 'Took', number: true, cell: r => r.took !== undefined && (r.took < 1 ? '< 1 s' : span(r.took)) },
    { label: 'Fence', number: true, cell: r => r.fence },
  ],
})

/**
 * runsOf merges a job's completion records with the ended holds in its lock's history, newest first.
 * @param {Job | undefined} job @param {Why} why @param {(at: string) => number} wall
 */
function runsOf(job, { timeline }, wall) {
  /** @type {Map<string, Run>} */
  const runs = new Map()
  // With --wait, the other hosts acquire the lock after a completed run, find the record, and release
  // the lock. The history has no keys, so a short hold from the queue suggests that case.
  const lastRecord = job?.runs[0]
  /** @param {import('./types').Transition} end @param {import('./types').Transition} [grant] */
  const foundCompleted = (end, grant) => {
    if (grant && between(grant.at, end.at) > skipSeconds) return false
    const previous = grant && timeline.find(t => t.index === grant.index && runs.has(t.fence))
    if (previous) return ['completed', 'skipped'].includes(runs.get(previous.fence)?.outcome ?? '')
    // Many waiters push the completed run out of the history.
    return runs.size === 0 && lastRecord !== undefined && timeline[0].number !== '1' && BigInt(lastRecord.fence) < BigInt(end.fence) &&
      (!grant || grant === timeline[0]) && wall(end.at) - Date.parse(lastRecord.done_at) < 60_000
  }
  for (const t of timeline) {
    // The end of a lock-delay is a second transition for the same hold.
    if (!['RELEASED', 'EXPIRED', 'FORCED', 'HANDED_OVER'].includes(t.kind) || runs.has(t.fence) || t.reason === 'its delay ended') continue
    const grant = timeline.find(g => g.kind === 'GRANTED' && g.fence === t.fence)
    /** @type {Run} */
    const run = { fence: t.fence, outcome: 'failed', key: '', by: ownerOf(t), ended: wall(t.at), took: grant && between(grant.at, t.at), note: t.reason === 'max_hold' ? 'max hold time reached' : t.reason }
    if (t.kind === 'EXPIRED') run.outcome = 'expired'
    else if (t.kind === 'FORCED') run.outcome = 'forced'
    else if (t.reason.startsWith('done: ')) Object.assign(run, { outcome: 'completed', key: t.reason.slice('done: '.length), note: '' })
    else if (foundCompleted(t, grant)) Object.assign(run, { outcome: 'skipped', note: 'waited for a run that completed' })
    else run.note = 'released the lock without a record'
    runs.set(t.fence, run)
  }
  for (const m of job?.runs ?? []) {
    runs.set(m.fence, { fence: m.fence, outcome: 'completed', key: m.key, by: ownerOf(m), ended: Date.parse(m.done_at), took: runs.get(m.fence)?.took })
  }
  return [...runs.values()].sort((a, b) => BigInt(a.fence) < BigInt(b.fence) ? 1 : -1)
}
