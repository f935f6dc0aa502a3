// The namespace chooser: a menu if the node can list all of the user's namespaces, and otherwise a
// text field with suggestions.

import { APIError, request } from './api.js'
import { el, show } from './dom.js'

/** @typedef {import('./find_types').NamespaceList} NamespaceList */

/**
 * mountNamespaces renders the chooser in a form. onChoose receives the namespace, and whether the
 * chooser selected it automatically.
 * @param {HTMLElement} form
 * @param {(namespace: string, automatic: boolean) => void} onChoose
 */
export function mountNamespaces(form, onChoose) {
  let selected = ''
  /** @type {NamespaceList | null} */
  let list = null
  let loading = new AbortController()

  const choose = () => {
    const { value } = /** @type {HTMLInputElement | HTMLSelectElement} */ (form.querySelector('#namespace'))
    if (value.trim() !== selected) onChoose(value.trim(), false)
  }

  function draw() {
    const names = list?.namespaces.map(n => n.name) ?? []
    const current = selected || list?.current || 'default'
    if (!list?.complete || list.next_page_token || names.length === 0) {
      show(form, el('label', null, 'Namespace ', el('input', {
        id: 'namespace', value: selected, placeholder: list?.current ?? 'default', list: 'namespaces', spellcheck: 'false', autocapitalize: 'off', autocomplete: 'off',
      })), el('datalist', { id: 'namespaces' }, names.map(value => el('option', { value }))))
      return
    }
    const options = names.includes(current) ? names : [current, ...names]
    show(form, el('label', null, 'Namespace ', el('select', { id: 'namespace' }, options.map(name => el('option', { key: name, value: name }, name)))))
    const menu = /** @type {HTMLSelectElement} */ (form.querySelector('select'))
    if (menu.value !== current) menu.value = current
  }

  /** reload requests the list. A user who may not read "default" moves to a namespace of their own. */
  async function reload() {
    loading.abort()
    const { signal } = loading = new AbortController()
    try {
      list = await request('/namespaces', { namespace: selected, limit: 1000 }, { signal })
    } catch (err) {
      if (signal.aborted) return
      if (!(err instanceof APIError)) throw err
      list = null // the main view reports the error
    }
    if (signal.aborted) return
    draw()
    const home = list && homeOf(list)
    if (home && home !== 'default' && (selected === '' || selected === 'default')) onChoose(home, true)
  }

  form.onchange = choose
  form.onsubmit = event => {
    event.preventDefault()
    choose()
  }
  // Namespaces come and go. The text field is not refreshed, because a menu could replace it while
  // the user types.
  form.addEventListener('focusin', event => event.target instanceof HTMLSelectElement && reload())
  return {
    reload,
    /** @param {string} namespace the one in the URL */
    select(namespace) {
      selected = namespace
      draw()
    },
  }
}

/**
 * homeOf returns the request's namespace, or the first readable one if the user may not read it.
 * @param {NamespaceList} list
 */
function homeOf({ namespaces, current, next_page_token: more }) {
  return more || namespaces.some(n => n.name === current) ? current : namespaces[0]?.name
}
