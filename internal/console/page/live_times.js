// Times that run while one looks at them.

import { el } from './dom.js'
import { span } from './format.js'

/**
 * since shows how long something has lasted, from so many seconds on.
 * @param {number} s
 */
export const since = s => el('span.time', { 'data-since': performance.now() - s * 1000 }, span(s))

/**
 * left shows how long something will last.
 * @param {number} s
 */
export const left = s => el('span.time', { 'data-until': performance.now() + s * 1000 }, span(s))

/**
 * bar is a line that grows shorter with the time left, of so many seconds in all.
 * @param {number} s @param {number} all
 */
export function bar(s, all) {
  const e = el('span.rest', { 'data-until': performance.now() + s * 1000, 'data-all': all * 1000, 'aria-hidden': 'true' })
  e.style.setProperty('--left', String(s / all))
  return e
}

/** tick moves all of them on. */
export function tick() {
  const now = performance.now()
  for (const e of /** @type {NodeListOf<HTMLElement>} */ (document.querySelectorAll('[data-since], [data-until]'))) {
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
