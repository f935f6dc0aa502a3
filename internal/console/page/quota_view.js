// The selected namespace's usage against its quota, in the overview.

import { el } from './dom.js'
import { bytes, count } from './format.js'

/** @type {Record<string, string>} */
const labels = {
  bytes: 'Bytes', sessions: 'Sessions', holds: 'Holds', waiters: 'Waiters', marks: 'Completion records',
  takes: 'Retained results', jobs: 'Job records', shard_groups: 'Shard groups',
}

/** nearQuota is the threshold of the alert CoorddNamespaceNearQuota. */
const nearQuota = 0.8

/**
 * gauge draws one resource. Inherited counts below 1% are omitted, so that the built-in limits do not
 * fill the overview.
 * @param {import('./find_types').Quota} quota @param {string} resource
 * @returns {import('./dom.js').Child}
 */
function gauge({ usage, limits, own }, resource) {
  const limit = limits[resource]
  if (!limit) return null
  const used = usage[resource] ?? '0'
  const ratio = limit === '0' ? 1 : Number(used) / Number(limit)
  if (resource !== 'bytes' && !own?.[resource] && ratio < 0.01) return null
  const format = resource === 'bytes' ? bytes : count
  const percent = Math.round(100 * ratio) // the last request that fits leaves a few bytes free
  const level = percent >= 100 ? 'full' : ratio > nearQuota ? 'near' : 'normal'
  return el('li', { key: resource, 'data-level': level },
    el('span', null, labels[resource]), ' ', el('b', null, `${count(percent)}% of quota`),
    el('progress', { value: Math.min(ratio, 1), 'aria-hidden': 'true' }),
    el('small', null, `${format(used)} of ${format(limit)}`))
}

/**
 * @param {import('./route.js').Place} place
 * @returns {import('./view_loader.js').View}
 */
export function quotaView({ namespace }) {
  return {
    title: '',
    load: request => request('/quota', { namespace }),
    draw: (/** @type {{quota: import('./find_types').Quota}} */ { quota }) => {
      const gauges = Object.keys(labels).map(resource => gauge(quota, resource)).filter(Boolean)
      return [gauges.length > 0 && el('ul.quota', { 'aria-label': 'Quota of this namespace' }, gauges)]
    },
    // Other parts of the page explain a missing permission and an outage. An old release has no quotas.
    drawError: err => err.code === 'INTERNAL' || err.code === 'BUSY' ? [el('p.hint', null, `The quota is unavailable: ${err.message}.`)] : [],
  }
}
