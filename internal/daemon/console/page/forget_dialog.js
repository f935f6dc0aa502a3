// The dialog that deletes the record of a job or a shard group.

import { announce } from './announce.js'
import { APIError, request } from './api.js'
import { el, show } from './dom.js'
import { loginRemedy } from './login_dialog.js'
import { link } from './route.js'

/**
 * confirmForget requests confirmation, deletes the record, and returns to the list.
 * @param {import('./route.js').Place} place
 * @param {{path: string, action: string, effect: string, hint: string}} record its route, and the dialog's texts
 */
export function confirmForget(place, { path, action, effect, hint }) {
  const errorBox = el('p.refused', { role: 'alert' })
  const props = { 'aria-labelledby': 'forget-title', 'aria-describedby': 'forget-effect', onclose: () => dialog.remove() }
  const dialog = /** @type {HTMLDialogElement} */ (el('dialog', props,
    el('form', { onsubmit: submit },
      el('h2', { id: 'forget-title' }, 'Forget ', el('span.name', null, place.name)),
      el('p', { id: 'forget-effect' }, effect),
      el('p.hint', null, hint),
      errorBox,
      el('p.actions', null,
        el('button', { type: 'button', autofocus: true, onclick: () => dialog.close() }, 'Cancel'),
        el('button.danger.main', null, action)))))

  /** @param {SubmitEvent} event */
  async function submit(event) {
    event.preventDefault()
    try {
      const { deleted } = await request(path, { namespace: place.namespace }, { method: 'DELETE' })
      announce(`The record of ${place.name} was ${deleted ? '' : 'already '}deleted.`)
      dialog.close()
      location.hash = link({ ...place, name: '' })
    } catch (err) {
      if (!(err instanceof APIError)) throw err
      const uncertain = err.code === 'CUT_OFF' || err.status >= 500
      show(errorBox, err.message, '. ', uncertain && 'The record may have been deleted. A retry is safe.',
        loginRemedy(err, 'Log in with write access', errorBox))
    }
  }

  document.body.append(dialog)
  dialog.showModal()
}
