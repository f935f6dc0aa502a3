// Who asks. A login stays in this tab until it is closed, and is sent to the node that the page comes from, in a header alone.

import { ask, Refused } from './api.js'
import { el, show } from './dom.js'

// One origin may serve the consoles of several clusters under different paths, and each has its own login.
const key = `coordd.login ${location.pathname}`

/** @typedef {{name: string, header: string}} Login */

/** @returns {Login | null} */
export const login = () => JSON.parse(sessionStorage.getItem(key) ?? 'null')

/** @returns {Record<string, string>} */
export function authorization() {
  const who = login()
  return who ? { Authorization: who.header } : {}
}

/** @param {string} text */
const base64 = text => btoa(String.fromCharCode(...new TextEncoder().encode(text)))

export function logOut() {
  sessionStorage.removeItem(key)
}

/**
 * logIn asks who it is, and calls done when a node believed it.
 * @param {() => void} done
 */
export function logIn(done) {
  const before = login()
  const refused = el('p.refused', { role: 'alert' })
  const field = (/** @type {string} */ label, /** @type {Record<string, unknown>} */ props) =>
    el('label', null, label, el('input', { spellcheck: 'false', autocapitalize: 'off', ...props }))
  const dialog = /** @type {HTMLDialogElement} */ (el('dialog', { 'aria-labelledby': 'login-title', onclose: () => dialog.remove() },
    el('form', { onsubmit: submit },
      el('h2', { id: 'login-title' }, 'Log in'),
      field('Name', { name: 'name', autocomplete: 'username', autofocus: true }),
      field('Password', { name: 'password', type: 'password', autocomplete: 'current-password' }),
      el('p.hint', null, 'Those of a NATS user (', el('code', null, '--nats-users'), '). Or, in place of both:'),
      field('Token', { name: 'token', type: 'password', autocomplete: 'off' }),
      refused,
      el('p.actions', null, el('button', { type: 'button', onclick: () => dialog.close() }, 'Cancel'), el('button.main', null, 'Log in')))))

  /** @param {SubmitEvent} event */
  async function submit(event) {
    event.preventDefault()
    const form = new FormData(/** @type {HTMLFormElement} */ (event.target))
    const [name, password, token] = ['name', 'password', 'token'].map(f => String(form.get(f)))
    if (!name && !token) {
      show(refused, 'Give a name and its password, or a token.')
      return
    }
    const who = token ? { name: 'token', header: `Bearer ${token}` } : { name, header: `Basic ${base64(`${name}:${password}`)}` }
    sessionStorage.setItem(key, JSON.stringify(who))
    try {
      await ask('/locks', { limit: 1 })
    } catch (err) {
      if (err instanceof Refused && err.status !== 403) { // a user who may not see the locks of this namespace is one all the same
        if (before) sessionStorage.setItem(key, JSON.stringify(before))
        else logOut()
        show(refused, `${err.status === 401 ? 'This name and password, or token, is not known here' : 'Nobody could check this'}: ${err.message}`)
        return
      }
    }
    dialog.close()
    done()
  }

  document.body.append(dialog)
  dialog.showModal()
}
