// Loads a view and keeps it up to date. Without a leader, the loader reads a node's local state.

import { address, APIError, notReady, request } from './api.js'
import { el, show } from './dom.js'
import { follow } from './event_stream.js'
import { seconds, timeOfDay } from './format.js'
import { since } from './live_times.js'
import { leaderless, quorum } from './quorum.js'

/**
 * @typedef {import('./dom.js').Child[]} Drawn
 * @typedef {object} View
 * @property {string} title the page title; "" for a part of the overview
 * @property {(request: (path: string, params: Record<string, string | number>) => Promise<any>) => Promise<any>} load
 * @property {(data: any) => Drawn} draw
 * @property {(err: APIError, why: {title: string, more: Drawn}) => Drawn} [drawError] replaces the default error message
 * @property {(data: any) => void} [loaded] called after each load, with null unless the data is current
 * @property {{path: string, params: Record<string, string>}} [events] a stream whose events reload the view
 * @property {(data: any, took: number) => number} [every] the seconds until the next load, given the seconds that this load took; 5 by default
 */

/** @type {NonNullable<View['drawError']>} */
const box = (_, { title, more }) => [el('div.empty', null, el('h2', null, title), ...more)]

/**
 * last holds each part's latest data and the time at which that data was current. The loader shows
 * it if a stale read fails too.
 * @type {WeakMap<Element, {place: string, data: any, at: number}>}
 */
const last = new WeakMap()

/** staleRoutes matches the paths that also exist under /stale. */
const staleRoutes = /^\/(locks(\/[^/]+(\/why)?)?|jobs(\/[^/]+\/record)?|shards(\/[^/]+)?|sequences|sessions(\/[^/]+)?|totals|feed)$/

const minInterval = 700 // milliseconds between loads, regardless of the event rate
const pollSeconds = 5

/**
 * read sends a GET. If the leader is unavailable, read uses the stale route and reports the age of
 * the data in seconds.
 * @param {string} path @param {Record<string, string | number>} params @param {AbortSignal} signal
 * @param {(age: number) => void} onStale
 */
async function read(path, params, signal, onStale) {
  if (!staleRoutes.test(path)) return request(path, params, { signal })
  if (!leaderless()) {
    try {
      return await request(path, params, { signal })
    } catch (err) {
      if (!(err instanceof APIError) || err.code !== 'NOT_LEADER' && err.code !== 'TIMEOUT') throw err
    }
  }
  const data = await request(`/stale${path}`, params, { signal })
  // A node that has applied nothing would show every lock as free.
  if (data.index === '0') throw new APIError('NOT_LEADER', 'this node has no data', 503)
  onStale(seconds(data.age))
  return data
}

/**
 * staleBanner labels data that is no longer current.
 * @param {number} at when the data was current, in milliseconds since the epoch
 */
function staleBanner(at) {
  const restarted = leaderless() && !quorum.health?.leader_contact
  return el('p.old', { key: 'old' }, el('strong', null, 'Last known state'), `, from ${restarted ? 'before ' : ''}${timeOfDay(new Date(at))} (${restarted ? 'at least ' : ''}`,
    since((Date.now() - at) / 1000), ' ago). Times below are frozen, and holders may have stopped since.',
    restarted && ' This node has had no leader since it started, so recent changes may be missing.')
}

/**
 * showView renders a view in a part of the page until signal aborts. It returns a reload function.
 * @param {Element} part @param {View} view @param {AbortSignal} signal
 */
export function showView(part, view, signal) {
  const place = `${view.title} ${location.hash}`
  let loading = false, again = false, live = false, notBefore = 0
  /** @type {ReturnType<typeof setTimeout> | undefined} */
  let timer
  const later = (/** @type {number} */ ms) => {
    clearTimeout(timer)
    if (!signal.aborted && ms < Infinity) timer = setTimeout(load, ms)
  }
  const soon = () => {
    if (loading) again = true
    else later(Math.max(0, notBefore - performance.now()))
  }
  const draw = (/** @type {any} */ data, /** @type {number} */ at, /** @type {boolean} */ stale) => {
    part.toggleAttribute('data-stale', stale)
    show(part, stale && view.title && staleBanner(at), ...view.draw(data))
    last.set(part, { place, data, at })
  }
  const fail = async (/** @type {APIError} */ err) => {
    const seen = last.get(part)
    if (view.title && seen?.place === place && (err.status > 500 || err.code === 'CUT_OFF')) {
      draw(seen.data, seen.at, true)
    } else if (!view.title && seen && err.code === 'CUT_OFF') {
      part.toggleAttribute('data-stale', true)
    } else {
      const why = await problem(err)
      if (signal.aborted) return
      last.delete(part)
      part.removeAttribute('data-stale')
      show(part, ...(view.drawError ?? box)(err, why))
    }
  }
  const load = async () => {
    const began = performance.now()
    let next = 2, age = -1
    loading = true
    again = false
    try {
      const data = await view.load((path, params) => read(path, params, signal, s => { age = Math.max(age, s) }))
      if (signal.aborted) return
      draw(data, Date.now() - 1000 * Math.max(0, age), age >= 0)
      view.loaded?.(age < 0 ? data : null)
      next = view.every?.(data, (performance.now() - began) / 1000) ?? (view.events ? Infinity : pollSeconds)
      if (view.events && !live || age >= 0 && (next === Infinity || !leaderless())) next = Math.min(next, pollSeconds)
    } catch (err) {
      if (signal.aborted) return
      view.loaded?.(null)
      if (!(err instanceof APIError)) throw err
      await fail(err)
    } finally {
      loading = false
      if (!signal.aborted) part.removeAttribute('aria-busy')
    }
    notBefore = performance.now() + Math.max(minInterval, 3 * (performance.now() - began))
    if (again) soon()
    else later(1000 * next)
  }
  part.setAttribute('aria-busy', 'true')
  signal.addEventListener('abort', () => clearTimeout(timer))
  load()
  if (view.events) follow(view.events.path, view.events.params, soon, is => {
    live = is
    if (!is) soon() // fall back to polling
  }, signal)
  return soon
}

/**
 * problem describes an error and its remedy.
 * @param {APIError} err
 * @returns {Promise<{title: string, more: Drawn}>}
 */
async function problem(err) {
  const run = (/** @type {string} */ command) => el('pre', null, el('code', null, command))
  const lacks = err.status < 500 || leaderless() ? [] : await notReady()
  if (lacks.length > 0) return { title: 'This node is not ready', more: [el('ul', null, ...lacks.map(l => el('li', null, l))), el('p', null, 'Retrying automatically. To see all nodes, run:'), run('coordd status')] }
  switch (err.code === 'DENIED' ? err.status : err.code) {
    case 401:
      return { title: 'Authentication required', more: [el('p', null, 'Log in above. On the command line:'), run(`curl ${location.protocol === 'https:' ? '--cacert ca.crt ' : ''}-u NAME:PASSWORD ${new URL(address('/locks'), location.href)}`)] }
    case 403:
      return { title: 'Permission denied', more: [el('p', null, `${err.message}.`), el('p', null, 'The ', el('code', null, '--nats-users'), ' file sets each user’s permissions.')] }
    case 'NOT_LEADER':
      return { title: 'No leader is available', more: [el('p', null, 'This view needs the leader. Retrying automatically. To see the cause and the remedy, run:'), run('coordd status')] }
    case 'CUT_OFF':
      return { title: 'This node is unreachable', more: [el('p', null, 'Retrying automatically. To diagnose the node, run this on its host:'), run('coordd check')] }
  }
  return { title: 'Failed to load this view', more: [el('p', null, `${err.message}.`)] }
}
