// What a screen reader says without being asked, and everybody reads for a while. It is used for what the user did and for what concerns
// the whole page, never for what merely changes.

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
