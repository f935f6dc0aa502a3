// The selected namespace's usage against its quota, in the overview.

import { el } from './dom.js'
import { bytes, count, plural } from './format.js'
import { link } from './route.js'
import { isUnsupported } from './state_parts.js'

/** @typedef {import('./find_types').Quota} Quota */

/** @type {Record<string, string>} */
const labels = {
  bytes: 'Bytes', sessions: 'Sessions', holds: 'Holds', waiters: 'Waiters', marks: 'Marks',
  takes: 'Retained results', jobs: 'Job records', shard_groups: 'Shard groups',
}

/** nearQuota is the threshold of the alert CoorddNamespaceNearQuota. */
const nearQuota = 0.8

/**
 * gaugesOf omits inherited counts below 1%, so that the built-in limits do not fill the overview.
 * @param {Quota} quota
 */
const gaugesOf = ({ usage, limits, own }) => Object.keys(labels).flatMap(resource => {
  const limit = limits[resource]
  if (!limit) return []
  const used = usage[resource] ?? '0'
  const ratio = limit === '0' ? 1 : Number(used) / Number(limit)
  if (resource !== 'bytes' && !own?.[resource] && ratio < 0.01) return []
  const percent = Math.round(100 * ratio) // the last request that fits leaves a few bytes free
  const level = percent >= 100 ? 'full' : ratio > nearQuota ? 'near' : 'normal'
  return [{ resource, used, limit, ratio, percent, level }]
})

/** @typedef {ReturnType<typeof gaugesOf>[number]} Gauge */

/** @param {Gauge} gauge */
function drawGauge({ resource, used, limit, ratio, percent, level }) {
  const format = resource === 'bytes' ? bytes : count
  return el('li', { key: resource, 'data-level': level },
    el('span', null, labels[resource]), ' ', el('b', null, `${count(percent)}% of quota`),
    el('progress', { value: Math.min(ratio, 1), 'aria-hidden': 'true' }),
    el('small', null, `${format(used)} of ${format(limit)}`))
}

/** @param {string} namespace @returns {import('./checks.js').CheckView} */
export function quotaView(namespace) {
  return {
    title: '',
    async load(request) {
      try {
        return gaugesOf((await request('/quota', { namespace })).quota)
      } catch (err) {
        if (isUnsupported(err)) return [] // an old release has no quotas
        throw err
      }
    },
    finding: (/** @type {Gauge[]} */ gauges) => ({
      problems: [['full', 'full'], ['near', 'nearly full']].flatMap(([level, state]) => {
        // An unused limit of 0 disables a feature on purpose.
        const n = gauges.filter(g => g.level === level && g.used !== '0').length
        return n > 0 ? [{ text: `${plural(n, 'quota')} ${state}`, href: link({ namespace }) }] : []
      }),
    }),
    draw: (/** @type {Gauge[]} */ gauges) =>
      [gauges.length > 0 && el('ul.quota', { 'aria-label': 'Quota of this namespace' }, gauges.map(drawGauge))],
    // Other parts of the page explain a missing permission and an outage.
    drawError: err => err.code === 'INTERNAL' || err.code === 'BUSY' ? [el('p.hint', null, `The quota is unavailable: ${err.message}.`)] : [],
  }
}
