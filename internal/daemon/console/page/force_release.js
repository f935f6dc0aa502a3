// The force-release dialog, which first shows the affected holder.

import { announce } from './announce.js'
import { APIError, request } from './api.js'
import { el, show } from './dom.js'
import { between, plural, seconds } from './format.js'
import { left, since } from './live_times.js'
import { loginRemedy } from './login_dialog.js'

/**
 * forceRelease prompts for a reason and releases this hold only: the cluster rejects the request if
 * the fencing token has changed.
 * @param {import('./route.js').Place} place
 * @param {import('./types').Why} why
 * @param {import('./types').Holder} h
 */
export function forceRelease(place, { lock, now }, h) {
  const who = h.owner || `session ${h.session}`
  const [next] = lock.queue
  const errorBox = el('p.refused', { role: 'alert' })
  const choice = (/** @type {string} */ value, /** @type {string} */ title, /** @type {string} */ text) => el('label.choice', null,
    el('input', { type: 'radio', name: 'now', value, checked: value === '' }), el('span', null, el('b', null, title), ' ', text))
  const dialog = /** @type {HTMLDialogElement} */ (el('dialog', { 'aria-labelledby': 'force-title', onclose: () => dialog.remove() },
    el('form', { onsubmit: submit },
      el('h2', { id: 'force-title' }, 'Force-release ', el('span.name', null, lock.name), ` from ${who}`),
      el('dl.facts', null,
        ...[['Held by', `${who}, session ${h.session}`], ['Fencing token', h.fence], ['Held for', since(between(h.since, now))], ['Session expires in', [left(seconds(h.expires_in)), ', unless renewed']],
          ...Object.entries(h.metadata), ['Next waiter', next ? `${next.owner || `session ${next.session}`}${Number(lock.waiting) > 1 ? `, and ${plural(Number(lock.waiting) - 1, 'other')}` : ''}` : 'none']]
          .map(([k, v]) => el('div', null, el('dt', null, k), el('dd', null, v)))),
      el('label', null, 'Reason', el('input', { name: 'reason', required: true, maxlength: 200, autocomplete: 'off', autofocus: true })),
      el('p.hint', null, 'The reason is recorded in the lock’s history.'),
      el('fieldset', null, el('legend', null, 'Grant the lock to the next waiter'),
        choice('', 'when the holder’s session would have expired.', 'This gives a disconnected holder time to detect the loss and stop.'),
        choice('now', 'immediately.', 'Use this only if the holder is dead. A live holder may overlap with the next one, and only resources that check fencing tokens are safe.')),
      errorBox,
      el('p.actions', null, el('button', { type: 'button', onclick: () => dialog.close() }, 'Cancel'), el('button.danger.main', null, 'Force release')))))

  /** @param {SubmitEvent} event */
  async function submit(event) {
    event.preventDefault()
    const form = new FormData(/** @type {HTMLFormElement} */ (event.target))
    try {
      const { state } = await request(`/locks/${encodeURIComponent(lock.name)}/force-release`, { namespace: place.namespace },
        { body: { fence: h.fence, reason: String(form.get('reason')), now: form.get('now') === 'now' } })
      announce(`${lock.name} was force-released from ${who}${state === 'DELAYED' ? '. The lock becomes available when the holder’s session would have expired' : ''}.`)
      dialog.close()
    } catch (err) {
      if (!(err instanceof APIError)) throw err
      const advice = loginRemedy(err, 'Log in as an operator', errorBox) ||
        err.code === 'NOT_HELD' && 'This hold has already ended. Close the dialog and check the current holder.'
      show(errorBox, err.message, '. ', advice)
    }
  }

  document.body.append(dialog)
  dialog.showModal()
}
