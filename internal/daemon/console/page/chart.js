// A line chart with axes and a legend. The pointer or the arrow keys select a sample.

import { el } from './dom.js'
import { timeOfDay } from './format.js'

/**
 * @typedef {object} Chart
 * @property {string} title
 * @property {number[]} times of the samples in milliseconds, ascending; not empty
 * @property {number} step the milliseconds between adjacent samples
 * @property {{name: string, values: (number | null)[]}[]} series null leaves a gap
 * @property {(value: number) => string} format adds the unit
 * @property {number} least the top of the value axis if all values are lower
 * @property {number} at the index of the selected sample, or -1
 * @property {(index: number) => void} select
 */

const size = 100 // of the SVG's coordinate system, which is stretched to fit

/**
 * roundUp returns a round number that is at least n, and whose half is round too.
 * @param {number} n
 */
function roundUp(n) {
  const unit = 10 ** Math.floor(Math.log10(n))
  return unit * ([1, 2, 4, 6, 8].find(m => m * unit >= n) ?? 10)
}

/** @param {Chart} c */
export function chart({ title, times, step, series, format, least, at, select }) {
  const last = times.length - 1, shown = at < 0 ? last : at
  const end = times[last], start = Math.min(times[0], end - 60_000)
  const top = roundUp(Math.max(least, ...series.flatMap(s => s.values.map(v => v ?? 0))))
  const x = (/** @type {number} */ i) => ((times[i] - start) / (end - start) * size).toFixed(2)
  // A segment of zero length draws an isolated sample as a dot.
  const path = (/** @type {(number | null)[]} */ values) => values.map((v, i) => {
    if (v === null) return ''
    const point = `${x(i)},${(size - v / top * size).toFixed(2)}`
    return i > 0 && values[i - 1] !== null && times[i] - times[i - 1] < 1.5 * step ? `L${point}` : `M${point}h0`
  }).join('')
  const dots = (/** @type {(number | null)[]} */ values) => path(values).match(/M[^ML]*h0(?!L)/g)?.join('') ?? ''
  const readings = series.map(({ name, values }) => ({ name, text: values[shown] === null ? '–' : format(values[shown] ?? 0) }))
  const onkeydown = (/** @type {KeyboardEvent} */ event) => {
    const to = { ArrowLeft: shown - 1, ArrowDown: shown - 1, ArrowRight: shown + 1, ArrowUp: shown + 1, PageDown: shown - 12, PageUp: shown + 12, Home: 0, End: last }[event.key]
    if (event.key === 'Escape') select(-1)
    if (to === undefined) return
    event.preventDefault()
    select(Math.max(0, Math.min(last, to)))
  }
  const onpointermove = (/** @type {PointerEvent} */ event) => {
    const { left, width } = /** @type {Element} */ (event.currentTarget).getBoundingClientRect()
    const distances = times.map(t => Math.abs(t - start - (event.clientX - left) / width * (end - start)))
    select(distances.indexOf(Math.min(...distances)))
  }
  const clear = () => select(-1)
  return el('figure', null,
    el('figcaption', null, el('b', null, title), ' ',
      el('span.legend', null, ...readings.map((r, i) => el(`span.series-${i}`, null, `${r.name} `, el('strong', null, r.text), ' ')))),
    el('div.y-axis', { 'aria-hidden': 'true' }, ...[format(top), format(top / 2), '0'].map(label => el('span', null, label.replace('.0 ', ' ')))),
    el('div.chart', {
      role: 'slider', tabindex: 0, 'aria-label': title, 'aria-valuemin': 0, 'aria-valuemax': last, 'aria-valuenow': shown,
      'aria-valuetext': `${timeOfDay(new Date(times[shown]))}: ${readings.map(r => `${r.name} ${r.text}`).join(', ')}`,
      onkeydown, onpointermove, onpointerleave: clear, onblur: clear,
    }, el('svg', { viewBox: `0 0 ${size} ${size}`, preserveAspectRatio: 'none', 'aria-hidden': 'true' },
      el('path.grid', { d: `M0,0H${size}M0,${size / 2}H${size}` }),
      ...series.map((s, i) => el(`path.series-${i}`, { d: path(s.values) })),
      ...series.map((s, i) => el(`path.dots.series-${i}`, { d: dots(s.values) })),
      at >= 0 && el('path.at', { d: `M${x(at)},0V${size}` }))),
    el('div.x-axis', { 'aria-hidden': 'true' }, ...[start, (start + end) / 2, end].map(t => el('span', null, timeOfDay(new Date(t))))))
}
