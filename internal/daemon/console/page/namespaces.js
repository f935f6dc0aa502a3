// The namespace chooser: a menu if the node can list all of the user's namespaces, and otherwise a
// text field with suggestions.

import { APIError, request } from './api.js'
import { el, show } from './dom.js'
import { leaderless } from './quorum.js'
import { parse } from './route.js'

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
  let opening = true // the page leaves an unused namespace only once, never while the user watches it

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

  async function reload() {
    loading.abort()
    const { signal } = loading = new AbortController()
    form.setAttribute('aria-busy', 'true')
    await load(signal)
    if (!signal.aborted) form.removeAttribute('aria-busy')
  }

  /**
   * load requests the list, and leaves a default namespace that is unreadable or unused.
   * @param {AbortSignal} signal
   */
  async function load(signal) {
    const requested = selected
    const response = await listFrom(requested, signal)
    if (signal.aborted) return
    list = response
    draw()
    if (!list) return
    const inUse = opening && isUnspecific() ? await replacementOf(list, signal) : ''
    if (signal.aborted || selected !== requested) return
    // A node that restarted during an outage may not know the namespaces yet.
    if (!leaderless()) opening = false
    const home = homeOf(list)
    if (inUse && isUnspecific()) onChoose(inUse, true)
    else if (home && home !== 'default' && (selected === '' || selected === 'default')) onChoose(home, true)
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
 * listFrom requests the list, and returns null after an error, which the main view reports.
 * @param {string} namespace @param {AbortSignal} signal
 * @returns {Promise<NamespaceList | null>}
 */
async function listFrom(namespace, signal) {
  try {
    return await request('/namespaces', { namespace, limit: 1000 }, { signal })
  } catch (err) {
    if (signal.aborted || err instanceof APIError) return null
    throw err
  }
}

/** isUnspecific reports whether the URL selects nothing that belongs to one namespace. */
function isUnspecific() {
  const { namespace, name, find, page } = parse(location.hash)
  return !namespace && !name && !find && !page
}

/** @param {NamespaceList['namespaces'][number]} namespace */
const usage = ({ totals }) => totals ? Number(totals.locks) + Number(totals.sessions) : 0

/** @param {NamespaceList['namespaces']} namespaces */
const busiestFirst = namespaces => [...namespaces].sort((a, b) => usage(b) - usage(a))

const maxProbed = 10 // namespaces

/**
 * replacementOf returns the busiest namespace in use if the request's namespace is unused, or "".
 * @param {NamespaceList} list @param {AbortSignal} signal
 */
async function replacementOf({ namespaces, current }, signal) {
  const others = busiestFirst(namespaces.filter(n => n.name !== current && n.totals))
  if (others.length === 0) return ''
  for (const n of [...namespaces.filter(n => n.name === current), ...others.slice(0, maxProbed)]) {
    if (usage(n) > 0 || await mayHaveRecords(n.name, signal)) return n.name === current ? '' : n.name
  }
  return ''
}

/**
 * mayHaveRecords returns false if a namespace has no sequences, jobs or shard groups, which the totals omit.
 * @param {string} namespace @param {AbortSignal} signal
 */
async function mayHaveRecords(namespace, signal) {
  const fields = { sequences: 'sequences', jobs: 'jobs', shards: 'groups' }
  const counts = await Promise.allSettled(Object.entries(fields).map(async ([kind, field]) => {
    const page = await request(`/stale/${kind}`, { namespace, limit: 1 }, { signal })
    return page[field].length
  }))
  return counts.some(c => c.status === 'rejected' || c.value > 0)
}

/**
 * homeOf returns the request's namespace, or the busiest readable one if the user may not read it.
 * @param {NamespaceList} list
 */
function homeOf({ namespaces, current, next_page_token: more }) {
  return more || namespaces.some(n => n.name === current) ? current : busiestFirst(namespaces)[0]?.name
}
