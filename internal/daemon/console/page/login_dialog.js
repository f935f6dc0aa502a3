// The login dialog.

import { APIError, request } from './api.js'
import { login, saveLogin } from './credentials.js'
import { el, show } from './dom.js'

/** @param {string} text */
const base64 = text => btoa(String.fromCharCode(...new TextEncoder().encode(text)))

/**
 * verify returns null if the node accepts the credentials, and otherwise the error. Neither request
 * needs a leader. /status also works while the state machine is blocked, and /namespaces covers a
 * NATS account that does not import the status subject.
 * @param {string} header the value of the Authorization header
 * @returns {Promise<APIError | null>}
 */
async function verify(header) {
  let failure = null
  for (const path of ['/status', '/namespaces']) {
    try {
      await request(path, {}, { credentials: { Authorization: header } })
      return null
    } catch (err) {
      if (!(err instanceof APIError)) throw err
      if (err.status === 403 && err.code === 'DENIED') return null // a valid login without this permission
      if (err.status < 500) return err
      failure = err
    }
  }
  return failure
}

/**
 * logIn prompts for credentials, and calls done when the node has accepted them.
 * @param {() => void} done
 */
export function logIn(done) {
  const errorBox = el('p.refused', { role: 'alert' })
  const field = (/** @type {string} */ label, /** @type {Record<string, unknown>} */ props) =>
    el('label', null, label, el('input', { spellcheck: 'false', autocapitalize: 'off', ...props }))
  const dialog = /** @type {HTMLDialogElement} */ (el('dialog', { 'aria-labelledby': 'login-title', onclose: () => dialog.remove() },
    el('form', { onsubmit: submit },
      el('h2', { id: 'login-title' }, 'Log in'),
      field('Username', { name: 'name', autocomplete: 'username', autofocus: true }),
      field('Password', { name: 'password', type: 'password', autocomplete: 'current-password' }),
      el('p.hint', null, 'Use the credentials of a NATS user (', el('code', null, '--nats-users'), '), or a token:'),
      field('Token', { name: 'token', type: 'password', autocomplete: 'off' }),
      errorBox,
      el('p.actions', null, el('button', { type: 'button', onclick: () => dialog.close() }, 'Cancel'), el('button.main', null, 'Log in')))))

  /** @param {SubmitEvent} event */
  async function submit(event) {
    event.preventDefault()
    const form = new FormData(/** @type {HTMLFormElement} */ (event.target))
    const [name, password, token] = ['name', 'password', 'token'].map(f => String(form.get(f)))
    if (!name && !token) {
      show(errorBox, 'Enter a username and password, or a token.')
      return
    }
    const who = token ? { name: 'token', header: `Bearer ${token}` } : { name, header: `Basic ${base64(`${name}:${password}`)}` }
    const failure = await verify(who.header)
    if (!dialog.open) return // canceled in the meantime
    if (failure) {
      show(errorBox, `${failure.status === 401 ? 'Invalid credentials' : 'Failed to verify the credentials'}: ${failure.message}`)
      return
    }
    saveLogin(who)
    dialog.close()
    done()
  }

  document.body.append(dialog)
  dialog.showModal()
}

/**
 * loginRemedy returns a login button if another user could succeed with a rejected request.
 * @param {APIError} err @param {string} label @param {Element} errorBox shows the result of the login
 */
export function loginRemedy(err, label, errorBox) {
  const needsLogin = err.status === 401 || err.status === 403 && err.reason !== 'origin_not_allowed'
  const onclick = () => logIn(() => show(errorBox, `Logged in as ${login()?.name}. Try again.`))
  return needsLogin && el('button', { type: 'button', onclick }, label)
}
