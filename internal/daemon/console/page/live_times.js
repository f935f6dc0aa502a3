// Times that update live.

import { el } from './dom.js'
import { span } from './format.js'

/**
 * since shows an elapsed time that counts up from the given seconds.
 * @param {number} s
 */
export const since = s => el('span.time', { 'data-since': performance.now() - s * 1000 }, span(s))

/**
 * left shows a countdown.
 * @param {number} s
 */
export const left = s => el('span.time', { 'data-until': performance.now() + s * 1000 }, span(s))

/**
 * bar shows the remaining time as a fraction of the total.
 * @param {number} s @param {number} all
 */
export function bar(s, all) {
  const e = el('span.rest', { 'data-until': performance.now() + s * 1000, 'data-all': all * 1000, 'aria-hidden': 'true' })
  e.style.setProperty('--left', String(s / all))
  return e
}

/** tick updates all live times. Times in stale data stay frozen, except for the age of that data. */
export function tick() {
  const now = performance.now()
  for (const e of /** @type {NodeListOf<HTMLElement>} */ (document.querySelectorAll('[data-since], [data-until]'))) {
    if (e.closest('[data-stale]') && !e.closest('.old')) continue
    const { since, until, all } = e.dataset
    const ms = since ? now - Number(since) : Number(until) - now
    if (all) {
      e.style.setProperty('--left', String(Math.min(1, Math.max(0, ms / Number(all)))))
      continue
    }
    const text = span(ms / 1000)
    if (e.textContent !== text) e.textContent = text
  }
}
