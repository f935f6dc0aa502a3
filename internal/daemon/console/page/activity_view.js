// The charts of recent activity.

import { chart } from './chart.js'
import { el, show } from './dom.js'
import { count, quick, seconds, timeOfDay } from './format.js'

/** @param {number} n */
const rate = n => n < 10 ? String(Number(n.toFixed(2))) : count(Math.round(n))

/**
 * latency returns a duration in seconds, or null if nothing was committed.
 * @param {string} text
 */
const latency = text => seconds(text) || null

/**
 * activityView shows the charts, with the values of the latest or the selected sample.
 * @param {Element} part
 * @returns {import('./view_loader.js').View}
 */
export function activityView(part) {
  let selected = 0 // the time of the selected sample, which stays selected as samples arrive
  /** @type {import('./types').Activity} */
  let activity
  const draw = () => {
    const { samples } = activity
    if (samples.length === 0) return [el('p.hint', null, 'The charts appear after the first few seconds of uptime.')]
    const times = samples.map(s => Date.parse(s.at)), at = times.indexOf(selected)
    const select = (/** @type {number} */ i) => {
      if (i === at) return
      selected = times[i] ?? 0
      show(part, ...draw())
    }
    const common = { times, step: 1000 * seconds(activity.step), at, select }
    const minutes = Math.max(1, Math.round((times[times.length - 1] - times[0]) / 60_000))
    return [
      chart({ ...common, title: 'Locks per second', format: n => `${rate(n)}/s`, least: 1, series: [{ name: 'acquired', values: samples.map(s => s.locks_per_s) }] }),
      chart({ ...common, title: 'Commit latency', format: quick, least: 1e-3, series: [
        { name: 'p50', values: samples.map(s => latency(s.commit_p50)) }, { name: 'p99', values: samples.map(s => latency(s.commit_p99)) }] }),
      el('p.hint', null, at < 0 ? `Last ${minutes} min, all namespaces` : `At ${timeOfDay(new Date(selected))}`),
    ]
  }
  return {
    title: '',
    load: request => request('/activity', {}),
    drawError: () => [], // the health summary reports the error
    draw(response) {
      activity = response
      return draw()
    },
  }
}
