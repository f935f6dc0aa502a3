// A status message that screen readers announce. It reports the user's own actions and page-wide
// changes, never routine data updates.

import { show } from './dom.js'

/** @type {ReturnType<typeof setTimeout> | undefined} */
let timer

/**
 * announce shows a message for ten seconds.
 * @param {string} text
 */
export function announce(text) {
  const said = /** @type {HTMLElement} */ (document.getElementById('said'))
  show(said, text)
  clearTimeout(timer)
  timer = setTimeout(() => show(said), 10_000)
}
