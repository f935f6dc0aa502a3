// The workers of a shard group: their states, errors and crashes.

import { el } from './dom.js'
import { between, count, plural, seconds, span } from './format.js'
import { table } from './list_view.js'
import { since } from './live_times.js'
import { link } from './route.js'
import { tagOf, tintOf } from './shard_map.js'
import { labelOf, labelsOf } from './shard_words.js'
import { badge, detail, moment, unknown } from './state_parts.js'

/**
 * @typedef {import('./route.js').Place} Place
 * @typedef {import('./shards_types').Shards} Shards
 * @typedef {import('./shards_types').ShardEntry} ShardEntry
 * @typedef {Pick<import('./list_view.js').List, 'field' | 'key' | 'columns'>} List
 */

/**
 * Row joins a worker with its report. The index refers to Shards.workers, and is -1 for a worker
 * that has only sent a report.
 * @typedef {import('./shards_types').ShardWorker & {index: number, entry?: ShardEntry}} Row
 */

const shownCrashes = 10

/** @param {Place} place @param {number} shard */
export const lockOf = (place, shard) =>
  link({ view: 'locks', name: `shards/${place.name}/s/${shard}`, namespace: place.namespace })

/** @param {Place} place @param {{name: string, session: string}} w */
export const workerLink = (place, w) =>
  el('a', { href: link({ view: 'sessions', name: w.session, namespace: place.namespace }) }, w.name)

/**
 * workerRows joins by session, because a replacement can have the name of its predecessor.
 * @param {Shards} data @returns {Row[]}
 */
export function workerRows({ workers, entries = [] }) {
  const live = new Map(entries.filter(e => !e.crashed).map(e => [e.session, e]))
  const sessions = new Set(workers.map(w => w.session))
  const outside = [...live.values()].filter(e => !sessions.has(e.session)).map(entry => ({
    name: entry.worker, session: entry.session, shards: 0, leaving: false, absent: true, metadata: {}, index: -1, entry,
  }))
  return [...workers.map((w, index) => ({ ...w, index, entry: live.get(w.session) })), ...outside]
}

/**
 * failingShards maps the reported examples to their errors. The shards of a waiting worker have
 * moved, so its errors do not count.
 * @param {Shards} data @returns {Map<number, string>}
 */
export function failingShards(data) {
  const failures = workerRows(data).flatMap(w => w.entry && !w.absent && w.entry.phase !== 'WAITING' ? w.entry.failures : [])
  return new Map(failures.map(f => [f.shard, f.error]))
}

/**
 * workerTable is also the legend of the map.
 * @param {Place} place @param {Shards} data
 * @param {import('./shard_capacity.js').Seat[]} seats empty unless the group lacks capacity
 * @param {string} highlighted a worker's name, or "" @param {(name: string) => void} highlight
 */
export function workerTable(place, data, seats, highlighted, highlight) {
  const caps = new Map(seats.map(seat => [seat.worker, count(seat.cap)]))
  const capColumn = { label: 'Cap', number: true, cell: (/** @type {Row} */ w) => !w.absent && caps.get(w.name) }
  const rows = workerRows(data)
  const tag = (/** @type {Row} */ w) => w.index < 0 ? el('span') : el(`button.${tintOf(w.index)}`, {
    'aria-pressed': String(w.name === highlighted),
    'aria-label': `${tagOf(w.index)}: highlight the shards of ${w.name}`,
    title: 'Highlight on the map',
    onclick: () => highlight(w.name === highlighted ? '' : w.name),
  }, tagOf(w.index))
  const name = (/** @type {Row} */ w) => el('span', null, workerLink(place, w),
    detail(Object.entries(w.metadata).map(([key, value]) => `${key}=${value}`).join(' · ')))
  /** @type {List} */
  const list = {
    field: 'rows', key: w => `${w.session} ${w.name}`,
    columns: [
      { label: 'Worker', cell: w => el('span.worker', null, tag(w), name(w)) },
      { label: 'Shards', number: true, cell: w => count(w.shards) },
      ...caps.size > 0 ? [capColumn] : [],
      { label: 'Accepts shards', cell: w => acceptsCell(w, data.now) },
      { label: 'State', cell: w => stateCell(place, w) },
    ],
  }
  return rows.length > 0 && el('div.workers', { key: 'workers' }, el('h3', null, 'Workers'), table(place, list, '', { rows }))
}

/** @param {Row} w @param {string} now */
function acceptsCell({ entry, leaving, absent }, now = '0') {
  if (!entry) return absent || leaving ? 'no' : 'yes'
  const drain = seconds(entry.drain ?? '0')
  return [
    entry.phase === 'ACTIVE' ? 'yes, for ' : 'no, for ', since(between(entry.since, now)),
    entry.phase === 'LEAVING' && detail('will exit or rejoin'),
    absent && detail('has not joined'),
    drain > 0 && detail(`drains for up to ${span(drain)}`),
  ]
}

/**
 * stuckReason returns a sentence and a space, or "" unless the worker is stuck.
 * @param {import('./shards_types').ShardWorker} w
 */
export function stuckReason(w) {
  if (w.unresponsive) return 'The worker has missed a renewal. '
  return w.crash_looping ? 'The worker has restarted in a crash loop. ' : ''
}

/** @param {Place} place @param {Row} w */
function stateCell(place, w) {
  const { entry } = w
  const labels = labelsOf({ ...w, ...entry })
  const vacated = entry?.phase === 'WAITING' && entry.failing > 0
  return [
    ...(labels.length > 0 ? labels : [entry ? labelOf('OK') : unknown]).flatMap(label => [badge(label), ' ']),
    stuckReason(w) && detail(stuckReason(w)),
    vacated && detail('The worker released its shards after these errors, and will retry.'),
    ...entry ? errorLines(place, entry) : [],
  ]
}

/**
 * errorLines shows each distinct error of a report once, with its shards.
 * @param {Place} place @param {ShardEntry} entry
 */
function errorLines(place, { failing, failures }) {
  const lines = [...new Set(failures.map(f => f.error))].map(error => {
    const shards = failures.filter(f => f.error === error).map(f => f.shard)
    const links = shards.flatMap((s, i) => [i > 0 && ', ', el('a', { href: lockOf(place, s) }, s)])
    return detail(shards.length === 1 ? 'shard ' : 'shards ', links, ': ', el('samp', null, error))
  })
  const hidden = failing - failures.length
  return [...lines, hidden > 0 && detail(plural(hidden, failures.length > 0 ? 'more failing shard' : 'failing shard'))]
}

/**
 * crashTable lists the latest crashes, newest first.
 * @param {Place} place @param {Shards} data
 */
export function crashTable(place, { entries = [] }) {
  const crashes = entries.filter(e => e.crashed).sort((a, b) => between(a.crashed_at, b.crashed_at))
  /** @type {List} */
  const list = {
    field: 'rows', key: e => e.session,
    columns: [
      { label: 'Worker', cell: e => e.worker },
      { label: 'Session ended', cell: e => e.crash_time && moment(e.crash_time) },
      { label: 'Last errors', cell: e => e.failing > 0 ? errorLines(place, e) : 'none' },
    ],
  }
  return crashes.length > 0 && el('div.crashes', { key: 'crashes' },
    el('h3', null, 'Crashes'),
    table(place, list, '', { rows: crashes.slice(0, shownCrashes) }),
    el('p.hint', null, crashes.length > shownCrashes && `Showing the latest ${shownCrashes} of ${crashes.length}. `,
      'A session that ends without a clean exit counts as a crash, also during a network outage.'))
}
