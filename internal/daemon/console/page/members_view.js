// The health summary and the member table.

import { reach } from './api.js'
import { attention } from './attention.js'
import { checks } from './checks.js'
import { el } from './dom.js'
import { bytes, count, dateAndTime, plural, quick, seconds, span } from './format.js'
import { assess, isLearner, isSilent, leaderOf, roleOf, roundTrip, siteOf } from './health.js'
import { since } from './live_times.js'
import { logIn } from './login_dialog.js'
import { leaderless, quorum } from './quorum.js'

/**
 * @typedef {import('./types').Status} Status
 * @typedef {import('./types').Node} Member
 * @typedef {import('./health.js').Assessment} Assessment
 */

/** The latest status, its arrival time, and the node's state when the request was sent. */
let latest = /** @type {{st: Status, at: number, state?: string} | null} */ (null)
/** Why the status is unavailable. */
let failure = /** @type {{status: number, title: string} | null} */ (null)
/** The problems for which the table last opened. The user's choice lasts until they change. */
let problems = ''
let expanded = false
/**
 * sites remembers the URL of each node, because an unreachable node may be serving the other side
 * of a partition.
 * @type {Map<string, string>}
 */
const sites = new Map()

/** denied reports whether the node rejected the status request for lack of a suitable login. */
export const denied = () => failure?.status === 401 || failure?.status === 403

/** needsLogin reports whether the node rejected the caller, and not only the permission. */
const needsLogin = () => failure?.status === 401

/** @type {Assessment} */
const loginPrompt = { level: 'unknown', label: 'Login required', headline: 'Log in to see this cluster', impact: 'The cluster has a quorum.', troubles: [] }

/** A status from before the last change of state would contradict the headline. */
const current = () => !reach.lost && latest?.state === quorum.health?.state ? latest : null

/**
 * health returns the current assessment of the cluster alone.
 * @returns {Assessment}
 */
export function health() {
  if (reach.lost) return { level: 'unknown', label: 'Node unreachable', headline: 'This node is unreachable', impact: 'The state of the cluster is unknown. The other nodes may be healthy.', troubles: [] }
  const result = assess(quorum.health?.state, current()?.st ?? null)
  return result.level === 'unknown' && failure ? { ...result, headline: failure.title } : result
}

/** summary returns what needs attention, in the cluster and in the namespaces. */
export function summary() {
  // An outage needs no login to be seen, and comes first.
  if (needsLogin() && health().level === 'healthy') return attention(loginPrompt, [])
  // A quorum does not show that all nodes are up. A user without the permission never learns more.
  const known = current() !== null || denied()
  const finding = known || failure ? { problems: [], unknown: !known } : null
  // Until the status arrives, a failed check may only lack a login.
  return attention(health(), [{ subject: 'nodes', finding }, ...finding ? checks : []])
}

/**
 * membersView polls the status of all nodes.
 * @param {(st: Status | null) => void} seen called after each response
 * @returns {import('./view_loader.js').View}
 */
export const membersView = seen => ({
  title: '',
  async load(request) {
    const state = quorum.health?.state
    return { st: await request('/status', {}), at: Date.now(), state }
  },
  every: () => document.hidden ? 15 : 3,
  drawError(err, { title }) {
    latest = null
    failure = { status: err.status, title }
    seen(null)
    return drawHealth()
  },
  draw(data) {
    latest = data
    failure = null
    seen(data.st)
    return drawHealth()
  },
})

const icons = {
  healthy: ['M12 2a10 10 0 1 0 0 20 10 10 0 0 0 0-20Z', 'm7.5 12.5 3 3 6-7'],
  degraded: ['M12 3 1.5 21h21Z', 'M12 10v4.5M12 17.7v.1'],
  down: ['M8 2h8l6 6v8l-6 6H8l-6-6V8Z', 'm8.5 8.5 7 7m0-7-7 7'],
  unknown: ['M3 3h18v18H3Z', 'M9.5 9.5a2.5 2.5 0 1 1 2.5 2.5v1.5M12 17v.1'],
}

/** drawHealth renders the summary from the latest responses. */
export function drawHealth() {
  const { level: clusterLevel, troubles } = health()
  const { level, headline, problems: others, detail } = summary()
  const now = current(), contact = quorum.health?.leader_contact
  if (now) {
    const next = clusterLevel === 'healthy' ? '' : `${clusterLevel} ${now.st.nodes.map(n => n.reachable)}`
    if (next !== problems) expanded = next !== ''
    problems = next
  }
  const links = others.flatMap(({ text, href }, i) => [i > 0 && ', ', el('a', { href }, text)])
  const lastContact = level === 'down' && leaderless() && !!contact && [' Last contact with a leader: ', since(seconds(contact)), ' ago.']
  return [el(`div.health.${level}`, null,
    el('div.summary', null,
      el('svg.icon', { viewBox: '0 0 24 24', 'aria-hidden': 'true' }, ...icons[level].map(d => el('path', { d }))),
      el('div', null, el('h1', null, headline || links),
        detail && el('p', null, detail, lastContact),
        headline && others.length > 0 && el('p.also', null, 'Also: ', links))),
    // A long list scrolls, so the keyboard must be able to focus the list.
    troubles.length > 0 && el('ul.troubles', { key: 'troubles', tabindex: 0, 'aria-label': 'Problems of the cluster' },
      ...troubles.map(t => el('li', null, t.text, t.run && ' ', t.run && el('code', null, t.run)))),
    needsLogin() ? el('button.main', { key: 'login', onclick: () => logIn(quorum.changed) }, 'Log in')
      : denied() && el('p.hint', { key: 'denied' }, 'To see the nodes, log in as a user with ', el('code', null, 'status: true'), '.'),
    now && el('div.nodes', { key: 'nodes' }, members(now.st, now.at)),
    now && upgradeReminder(now.st))]
}

/**
 * upgradeReminder is not a trouble, because an unfinished upgrade leaves the cluster healthy.
 * @param {Status} st
 */
function upgradeReminder({ upgrade }) {
  return !!upgrade?.rollback_release && el('p.hint.upgrade', { key: 'upgrade' },
    `The cluster can return to release ${upgrade.rollback_release}. Once all members are upgraded, run `,
    el('code', null, 'coordd upgrade finish'), ' to enable the new formats.')
}

/** @param {Status} st @param {number} at */
function members(st, at) {
  const leader = leaderOf(st)
  const versions = [...new Set(st.nodes.map(n => n.version).filter(Boolean))]
  const facts = [plural(st.nodes.length, 'node'), leader && `leader ${leader.name}`, `${versions.length > 1 ? 'mixed versions' : 'version'} ${versions.join(', ')}`]
  const toggle = (/** @type {Event} */ event) => {
    expanded = !expanded
    const button = /** @type {Element} */ (event.currentTarget)
    button.setAttribute('aria-expanded', String(expanded))
    button.nextElementSibling?.toggleAttribute('hidden', !expanded)
  }
  return [
    el('button.disclosure', { key: 'toggle', 'aria-expanded': String(expanded), 'aria-controls': 'member-table', onclick: toggle }, facts.filter(Boolean).join(' · ')),
    el('table.members', { key: 'table', id: 'member-table', hidden: !expanded },
      el('thead', null, el('tr', null, ...['Node', 'Role', 'Version'].map(h => el('th', { scope: 'col' }, h)),
        ...['Lag', 'Round trip', 'Disk free', 'Uptime'].map(h => el('th.number', { scope: 'col' }, h)))),
      el('tbody', null, ...st.nodes.map(n => row(n, st, at)))),
  ]
}

/** @param {Member} n @param {Status} st @param {number} at */
function row(n, st, at) {
  const key = `${n.name} ${n.id}`
  if (n.reachable) sites.set(n.name, siteOf(n))
  const site = sites.get(n.name)
  const name = el('th', { scope: 'row' }, site ? el('a', { href: `${site}/${location.hash}`, title: 'Open this page on this node' }, n.name) : n.name)
  if (!n.reachable) {
    const role = el('td', { colspan: 2 }, isLearner(n, st) && 'learner, ', isSilent(n, st) ? 'status unknown' : downSince(n, st, at))
    return el('tr.lost', { key }, name, role, el('td.number', { colspan: 4 }))
  }
  const trip = roundTrip(n, st)
  return el(`tr.${n.role}`, { key }, name,
    el('td', null, roleOf(n, st)),
    el('td', null, n.version),
    el('td.number', null, count(n.lag)),
    el('td.number', null, trip > 0 && quick(trip)),
    el('td.number', null, n.disk_free_unknown ? 'unknown' : bytes(n.disk_free_bytes)),
    el('td.number', null, span(seconds(n.uptime))))
}

/** @param {Member} n @param {Status} st @param {number} at */
function downSince(n, st, at) {
  if (!n.down_since) return 'down'
  // The browser's clock may differ from the nodes' clocks.
  const clock = st.nodes.find(m => m.wall_clock)?.wall_clock
  const from = new Date(n.down_since), elapsed = ((clock ? Date.parse(clock) : at) - from.getTime() + Date.now() - at) / 1000
  const bound = n.down_since_exact ? '' : 'at least '
  return [`down since ${bound}`, el('time', { datetime: n.down_since }, dateAndTime(from)), ` (${bound}`, since(elapsed), ')']
}
