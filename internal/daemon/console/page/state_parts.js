// The parts that the views of jobs and shard groups share.

import { APIError } from './api.js'
import { el } from './dom.js'
import { timeOfDay } from './format.js'
import { left, since } from './live_times.js'
import { link } from './route.js'

/**
 * @typedef {{symbol: string, text: string, style: string}} Label
 * @typedef {{state: string, label: string}} Filter
 */

/** @type {Label} */
export const unknown = { symbol: '?', text: 'Unknown', style: 'unknown' }

/** @param {Label} label */
export const badge = ({ symbol, text, style }) =>
  el(`span.state-label.${style}`, null, el('span.symbol', { 'aria-hidden': 'true' }, symbol), text)

/**
 * isUnsupported reports whether a request failed because the leader runs an older release.
 * @param {unknown} err
 */
export const isUnsupported = err => err instanceof APIError && err.reason === 'leader_too_old'

/** @param {import('./route.js').Place} place @param {Filter[]} filters @param {Filter} current */
export const filterLinks = (place, filters, current) => el('nav.filters', { 'aria-label': 'Filter by state' },
  filters.map(f => el('a', {
    href: link({ ...place, state: f.state, page: '', skipped: 0 }), 'aria-current': f === current && 'true',
  }, f.label)))

/** @param {string} time in RFC 3339 format */
export function relative(time) {
  const age = (Date.now() - Date.parse(time)) / 1000
  return age <= -1 ? ['in ', left(-age)] : [since(age), ' ago']
}

/**
 * moment shows a local date and time, and its distance from now.
 * @param {string} time in RFC 3339 format
 */
export function moment(time) {
  const d = new Date(time)
  const day = [d.getFullYear(), d.getMonth() + 1, d.getDate()].map(n => String(n).padStart(2, '0')).join('-')
  return [el('time', { datetime: d.toISOString(), title: d.toUTCString() }, `${day} ${timeOfDay(d)}`), ' ',
    el('span.dim.ago', null, relative(time))]
}

/**
 * detail shows a secondary line below a value.
 * @param {...import('./dom.js').Children} text
 */
export const detail = (...text) => el('small.detail', null, ...text)
