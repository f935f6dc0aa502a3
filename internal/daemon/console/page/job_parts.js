// The parts that the job list, the job page and the overview share. Every state and outcome has a
// symbol and a text, so none depends on color.

import { el } from './dom.js'
import { between, count, dateAndTime, plural } from './format.js'
import { sessionLink } from './list_view.js'
import { since } from './live_times.js'
import { badge, relative, unknown } from './state_parts.js'

/**
 * @typedef {import('./jobs_types').Job} Job
 * @typedef {import('./jobs_types').Attempt} Attempt
 * @typedef {import('./dom.js').Child} Child
 * @typedef {import('./state_parts.js').Label} Label
 */

/** @type {Record<string, Label>} */
const states = {
  OK: { symbol: '✓', text: 'OK', style: 'ok' },
  RUNNING: { symbol: '▸', text: 'Running', style: 'running' },
  FAILED: { symbol: '✕', text: 'Failed', style: 'failed' },
  OVERDUE: { symbol: '▲', text: 'Overdue', style: 'overdue' },
}

/** @type {Record<string, Label>} */
const outcomes = {
  OK: { ...states.OK, text: 'Completed' },
  FAILED: states.FAILED,
  LOST: { symbol: '!', text: 'Lost the lock', style: 'lost' },
  MISSED: { symbol: '○', text: 'Missed', style: 'missed' },
}

export const notRecording = 'The cluster does not record attempts yet, so failed and overdue jobs are unknown. ' +
  'Recording starts with the first run, in an upgraded cluster only after “coordd upgrade finish”.'

/** @param {Attempt} a */
const outcomeOf = a => outcomes[a.outcome] ?? unknown

/** @param {Attempt} a */
export const outcomeBadge = a => badge(outcomeOf(a))

/**
 * stateBadge never shows a job with an unknown state as OK.
 * @param {Job} job
 */
export function stateBadge(job) {
  if (job.record && !(job.unknown && job.state === 'OK')) return badge(states[job.state ?? ''] ?? unknown)
  return badge(job.running_key ? states.RUNNING : { ...unknown, text: 'Not recorded' })
}

/**
 * causeOf describes why an attempt failed, or returns "".
 * @param {Attempt} a
 */
export function causeOf(a) {
  const reason = a.reason === 'max_hold' ? 'max hold time reached' : a.reason
  return [typeof a.exit_code === 'number' && `exit code ${a.exit_code}`, reason].filter(Boolean).join(', ')
}

/**
 * problemsOf returns one line for each reason why a job needs attention.
 * @param {Job} job @returns {Child[][]}
 */
export function problemsOf({ state, record, running_key: running }) {
  const lines = []
  if (state === 'OVERDUE' && record?.next_due) {
    lines.push(['was due ', ...relative(record.next_due), running && '; an earlier run has not ended'])
  }
  if (record?.consecutive_failures) {
    const n = record.consecutive_failures
    const failed = record.attempts.filter(a => a.outcome !== 'OK')
    const last = failed.find(a => a.key === record.first_key) ?? failed[0]
    const cause = last && causeOf(last)
    lines.push([n === 1 ? 'last attempt failed' : `last ${count(n)} attempts failed`, cause && `: ${cause}`])
  }
  if (record?.missed_recently) lines.push([`missed ${plural(Number(record.missed_runs), 'run')}`])
  if (record?.failed_recently) lines.push(['an earlier run failed and was not completed'])
  return lines
}

/**
 * historyOf merges a job's missed runs into its attempts, newest first.
 * @param {Job} job @returns {Attempt[]}
 */
export function historyOf({ record }) {
  const missed = (record?.missed ?? []).map(m => ({
    key: m.key, owner: '', fence: '', ended_at: m.scheduled_at, outcome: 'MISSED', reason: '',
  }))
  const rows = []
  for (const a of record?.attempts ?? []) {
    const time = Date.parse(/^[\d-]{10}T[\d:]{8}Z(?=\/)/.exec(a.key)?.[0] ?? a.ended_at)
    while (missed.length > 0 && Date.parse(missed[0].ended_at) > time) rows.push(...missed.splice(0, 1))
    rows.push(a)
  }
  return [...rows, ...missed]
}

/**
 * holderOf describes the hold of a job's lock.
 * @param {import('./route.js').Place} place @param {import('./types').Holder} h @param {string} now
 */
export const holderOf = (place, h, now) => [
  h.metadata.once ? 'running on ' : 'lock held for other work by ',
  sessionLink(place, h), ' for ', since(between(h.since, now)),
]

/**
 * strip shows a job's recent attempts and missed runs, oldest first, and then its current run.
 * @param {Job} job
 */
export function strip(job) {
  const { record, running_key: running } = job
  if (!record) return null
  const cells = historyOf(job).reverse().map(a => ({
    ...outcomeOf(a), details: [dateAndTime(new Date(a.ended_at)), a.owner, causeOf(a)],
  }))
  if (running) cells.push({ ...states.RUNNING, details: [running] })
  const label = `${plural(cells.length, 'attempt')}, oldest first: ${cells.map(c => c.text.toLowerCase()).join(', ')}`
  return el('span.strip', { role: 'img', 'aria-label': label },
    cells.map(c => el(`span.${c.style}`, { title: [c.text, ...c.details].filter(Boolean).join(' · ') }, c.symbol)))
}

/**
 * attemptsOf returns a job's recorded attempts, and the completed runs that only marks describe,
 * newest first.
 * @param {Job} job @returns {Attempt[]}
 */
export function attemptsOf({ runs, record }) {
  const marked = runs.map(m => ({
    key: m.key, owner: m.owner || `session ${m.session}`, fence: m.fence, ended_at: m.done_at, outcome: 'OK', reason: '',
  }))
  const all = [...marked, ...record?.last_success ? [record.last_success] : [], ...record?.attempts ?? []]
  const byFence = new Map(all.map(a => [a.fence, a]))
  return [...byFence.values()].sort((a, b) => BigInt(a.fence) < BigInt(b.fence) ? 1 : -1)
}

/** @param {Job} job */
export const lastSuccess = job => job.record?.last_success ?? attemptsOf(job).find(a => a.outcome === 'OK')

/**
 * scheduleOf shows a job's cron expression and time zone, if its client has reported them.
 * @param {Job} job
 */
export const scheduleOf = ({ record }) =>
  record?.cron ? [el('code.cron', null, record.cron), ` ${record.timezone || 'UTC'}`] : null
