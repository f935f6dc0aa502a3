// The page frame and the choice of view.

import { activityView } from './activity_view.js'
import { announce } from './announce.js'
import { reach } from './api.js'
import { runChecks } from './checks.js'
import { login, logOut } from './credentials.js'
import { el, show } from './dom.js'
import { feedView, recentView } from './feed_view.js'
import { timeOfDay } from './format.js'
import { leaderOf, siteOf } from './health.js'
import { jobListView } from './job_list_view.js'
import { jobView } from './job_view.js'
import { listView } from './list_view.js'
import { tick } from './live_times.js'
import { lockView } from './lock_view.js'
import { logIn } from './login_dialog.js'
import { denied, drawHealth, health, membersView, summary } from './members_view.js'
import { mountNamespaces } from './namespaces.js'
import { quorum, watchQuorum } from './quorum.js'
import { link, parse, views } from './route.js'
import { sessionView } from './session_view.js'
import { shardListView } from './shard_list_view.js'
import { shardView } from './shard_view.js'
import { totalsView } from './totals_view.js'
import { showView } from './view_loader.js'

const part = (/** @type {string} */ id) => /** @type {HTMLElement} */ (document.getElementById(id))
const find = /** @type {HTMLInputElement} */ (part('find'))
const namespaces = mountNamespaces(part('where'), (namespace, automatic) => go(automatic ? { namespace } : { namespace, name: '' }))

/** @typedef {(place: import('./route.js').Place) => import('./view_loader.js').View} ViewOf */

/**
 * pages maps each view in the navigation to its content.
 * @type {Record<string, ViewOf>}
 */
const pages = {
  locks: p => p.name ? lockView(p) : listView(p),

  elections: p => p.name ? lockView(p) : listView(p),

  jobs: p => p.name ? jobView(p) : jobListView(p),
  shards: p => p.name ? shardView(p) : shardListView(p),

  sessions: p => p.name ? sessionView(p) : listView(p),

  sequences: listView,

  events: feedView,
}

/**
 * panels maps the IDs of the overview's per-namespace parts, other than the checks, to their content.
 * @type {Record<string, ViewOf>}
 */
const panels = {
  recent: recentView,
  totals: totalsView,
}

let place = parse(location.hash)
let title = '', cluster = '', leader = '', headline = '', detailed = false
/** @type {{url: string, name: string}[]} */
let others = []
let view = new AbortController(), overview = new AbortController(), glance = new AbortController()

/**
 * open shows the view that the URL selects.
 * @param {boolean} recheck restarts the checks, even if the namespace is unchanged
 */
function open(recheck) {
  const last = place
  place = parse(location.hash)
  view.abort()
  view = new AbortController()
  if (recheck || last.namespace !== place.namespace) {
    runChecks(place.namespace, [login()?.name, quorum.health?.state, reach.lost], showSummary)
  }
  if (document.hidden) return
  const shown = (pages[place.view] ?? pages.locks)(place)
  const moved = last.view !== place.view || last.name !== place.name
  // The new view removes or hides the focused link, which would send Tab back to the top of the page.
  if (moved && document.activeElement?.closest('#view, #overview, .health .summary')) part('view').focus({ preventScroll: true })
  title = shown.title
  frame()
  showView(part('view'), shown, view.signal)
  if (last.namespace !== place.namespace || overview.signal.aborted) openPanels()
  if (moved) window.scrollTo({ top: Math.min(scrollY, part('main').offsetTop) })
}

function openPanels() {
  overview.abort()
  overview = new AbortController()
  for (const [id, panel] of Object.entries(panels)) showView(part(id), { ...panel(place), title: '' }, overview.signal)
}

/** frame renders the header and navigation around the view. */
function frame() {
  const { namespace: ns } = place
  showTitle()
  show(part('places'), ...views.map(v => el('a', { href: link({ view: v, namespace: ns }), 'aria-current': v === place.view && 'page' }, v[0].toUpperCase() + v.slice(1))))
  part('search').hidden = place.name !== ''
  document.body.classList.toggle('one', place.name !== '')
  find.placeholder = place.view === 'sessions' ? 'Search owners' : place.view === 'events' ? 'Search events' : 'Search names'
  show(part('find-label'), find.placeholder)
  if (document.activeElement !== find) find.value = place.find
  namespaces.select(ns)
  const who = login()
  show(part('who'), who && el('span', null, who.name), who ? el('button', { key: 'out', onclick: leave }, 'Log out')
    : (quorum.health?.login || denied()) && el('button', { key: 'in', onclick: () => logIn(start) }, 'Log in'))
}

function showSummary() {
  show(part('members'), ...drawHealth())
  showTitle()
}

/** showTitle shows the summary in the tab. A problem comes first, where a narrow tab still shows it. */
function showTitle() {
  const { level, label } = summary()
  const parts = level === 'healthy' ? [title, label] : [`${{ degraded: '⚠', down: '✖', unknown: '?' }[level]} ${label}`, title]
  document.title = [...parts, cluster, 'coordd'].filter(Boolean).join(' · ')
  const icon = { healthy: 'icon.svg', degraded: 'icon-degraded.svg', down: 'icon-down.svg', unknown: 'icon-unknown.svg' }[level]
  if (part('icon').getAttribute('href') !== icon) part('icon').setAttribute('href', icon)
}

/** leave logs out, and reloads the page so that no module keeps data for the next user. */
function leave() {
  logOut()
  document.body.hidden = true
  location.reload()
}

/** start reloads everything, after a change of the login, the node's state or the tab's visibility. */
function start() {
  glance.abort()
  overview.abort()
  glance = new AbortController()
  open(true)
  if (!document.hidden) namespaces.reload()
  showView(part('members'), membersView(seen), glance.signal) // a hidden tab still shows the health in its title
  if (!document.hidden) showView(part('activity'), activityView(part('activity')), glance.signal)
}

/** @param {import('./types').Status | null} st */
function seen(st) {
  const now = leaderOf(st)?.name ?? ''
  const is = health().headline
  const news = [headline && is !== headline && `${summary().cluster}.`, leader && now && now !== leader && `${now} is now the leader.`].filter(Boolean)
  if (news.length > 0 && detailed === (st !== null)) announce(news.join(' ')) // a login changes only the wording
  headline = is
  detailed = st !== null
  leader = now || leader
  if (st) others = st.nodes.filter(n => n.reachable && siteOf(n)).map(n => ({ url: siteOf(n), name: n.name }))
  cluster = st?.cluster.name ?? ''
  show(part('cluster'), cluster)
  if (denied() && !quorum.health?.login) frame() // an external NATS server may have optional logins
  showTitle()
}

reach.changed = () => {
  show(part('cut-off'), reach.lost && el('p', null, `This node has been unreachable since ${timeOfDay(reach.lost)}. Retrying automatically. `,
    others.length > 0 && 'Open this page on ', ...others.flatMap((o, i) => [i > 0 && ', ', el('a', { href: `${o.url}/${location.hash}` }, o.name)])))
  start()
}

/** @param {Partial<import('./route.js').Place>} change */
const go = change => location.replace(link({ ...place, page: '', skipped: 0, ...change }))

/** @type {ReturnType<typeof setTimeout> | undefined} */
let typing
find.oninput = () => {
  clearTimeout(typing)
  typing = setTimeout(() => go({ find: find.value }), 200)
}
part('search').onsubmit = event => {
  event.preventDefault()
  go({ find: find.value })
}
document.onkeydown = event => {
  if (event.key !== '/' || event.target instanceof HTMLInputElement || part('search').hidden) return
  event.preventDefault()
  find.select()
}
part('skip').onclick = event => {
  event.preventDefault() // the fragment selects the view
  part('view').focus()
}
window.onhashchange = () => open(false)
document.onvisibilitychange = quorum.changed = start
setInterval(() => document.hidden || tick(), 1000)
frame()
watchQuorum(true)
