// Presents the cluster's health. The node that serves the page assesses it; this file has no rules.

import { listed, plural, quote, seconds, span } from './format.js'

/**
 * @typedef {import('./types').Status} Status
 * @typedef {import('./types').Node} Member
 * @typedef {{text: string, run?: string}} Trouble run is a suggested command
 */

/**
 * Assessment is the summary at the top of the page.
 * @typedef {object} Assessment
 * @property {'healthy' | 'degraded' | 'down' | 'unknown'} level selects the color and the icon
 * @property {string} label the state in a word or two, for the tab's title
 * @property {string} headline
 * @property {string} [impact] what the state means for clients
 * @property {Trouble[]} troubles
 */

/**
 * isLearner also checks the configuration, because an unreachable member reports no role.
 * @param {Member} n @param {Status} st
 */
export const isLearner = (n, st) => n.role === 'learner' || (st.learners ?? []).includes(n.name)

/**
 * isSilent reports whether a member without a status is still in contact with the leader.
 * @param {Member} n @param {Status} st
 */
export const isSilent = (n, st) => st.health.problems.some(p => p.member === n.name && p.code === 'no_status')

/** @param {Status | null} st */
export const leaderOf = st => st?.nodes.find(n => n.role === 'leader' && n.name === st.health.leader)

const outage = 'Locks cannot be acquired or renewed. Holders stop when their TTL ends.'

/**
 * assess summarizes the cluster's health.
 * @param {import('./types').Health['state'] | undefined} state as reported by this node
 * @param {Status | null} st null if the status is unavailable or older than state
 * @returns {Assessment}
 */
export function assess(state, st) {
  const troubles = st ? troublesOf(st) : []
  /** @type {(level: Assessment['level'], label: string, detail: string, impact?: string) => Assessment} */
  const result = (level, label, detail, impact) => ({ level, label, headline: detail ? `${label}: ${detail}` : label, impact, troubles })
  const assessed = st?.health.state
  const leader = leaderOf(st)

  const bootstrap = !leader && st?.nodes.find(n => n.first_start)
  if (bootstrap) {
    troubles.unshift({ text: `${bootstrap.first_start}.` })
    return result('down', 'No quorum', 'waiting for bootstrap', 'Locks cannot be acquired until the cluster has formed.')
  }
  if (st && !leader && st.active.length === 0) {
    return result('down', 'No quorum', 'this node has not joined a cluster', 'The state of the other nodes is unknown. Open this page on a member.')
  }
  if (state === 'PARTITIONED' || state === 'NO_QUORUM' && leader) {
    return result('down', 'Node partitioned', leader ? `${leader.name} is the leader` : 'the cluster has a leader',
      'This node cannot reach the other nodes reliably, so requests to this node may fail. Use another node.')
  }
  if (st && state === 'NO_QUORUM' && assessed !== 'no_quorum') {
    troubles.unshift({ text: 'Enough voters are running, but they have not elected a leader. Check the connections between them:', run: 'coordd check cluster' })
    return result('down', 'No quorum', `${votersOf(st)}, no leader`, outage)
  }
  if (state === 'NO_QUORUM' || assessed === 'no_quorum') {
    troubles.push({ text: 'This is the view from one node. If the network is partitioned, the other nodes may still have a quorum and serve their clients.' })
    return result('down', 'No quorum', st ? `${votersOf(st)}, ${st.health.quorum} needed` : '', outage)
  }
  if (state === 'ELECTING' || assessed === 'no_leader') return result('degraded', 'Electing a leader', '', 'Requests wait until the election ends, usually within a second.')
  if (st ? assessed === 'stalled' : state === 'STALLED') return result('down', 'Writes stalled', 'no entry commits', outage)
  if (!st) return state ? result('healthy', 'Quorum available', '') : result('unknown', 'Status unknown', '')
  if (assessed === 'failing') {
    return result('down', 'No healthy quorum', `${votersOf(st)}, ${st.health.quorum} needed`, 'Writes depend on an unhealthy member, and have stopped or may stop at any moment.')
  }
  const detail = `${votersOf(st)}, ${toleranceOf(st)}`
  if (assessed === 'unknown') return result('unknown', 'Health unknown', detail, 'The result depends on a member that has not responded.')
  if (assessed === 'degraded') return result('degraded', 'Degraded', detail, 'Locks can still be acquired and renewed.')
  return troubles.length > 0 ? result('degraded', 'Warning', detail) : result('healthy', 'Healthy', detail)
}

/** @param {Status} st */
function votersOf(st) {
  const { usable_voters: usable, voters } = st.health
  const running = st.nodes.filter(n => (n.reachable || isSilent(n, st)) && st.active.includes(n.name) && !isLearner(n, st))
  const learnerIsDown = st.nodes.some(n => !n.reachable && isLearner(n, st))
  if (usable < running.length) return `${usable}/${voters} voters healthy`
  return `${usable}/${voters} ${learnerIsDown ? 'voters' : 'nodes'} up`
}

/** @param {Status} st */
function toleranceOf({ health: { failure_tolerance: failures } }) {
  if (failures === null) return 'failure tolerance unknown'
  return `tolerates ${failures > 0 ? plural(failures, 'failure') : 'no failures'}`
}

/**
 * troublesOf lists the members' problems, with one entry for all unreachable members.
 * @param {Status} st @returns {Trouble[]}
 */
function troublesOf({ nodes, health: { problems } }) {
  /** @type {(p: import('./types').Problem, text?: string) => Trouble} */
  const trouble = (p, text = p.text) => ({ text: `${text}. ${p.advice ?? ''}`.trim(), run: p.command })
  const down = problems.filter(p => p.code === 'unreachable')
  const all = problems.filter(p => !down.includes(p)).map(p => trouble(p))
  if (down.length > 0) all.push(trouble(down[0], down.length > 1 ? `${listed(down.map(p => p.member))} are unreachable` : undefined))
  const hasLeader = nodes.some(n => n.role === 'leader')
  return [...all, ...nodes.filter(n => !n.reachable || !hasLeader).flatMap(n => linkFailure(n, nodes)), ...nodes.flatMap(certificateTroubles)]
}

/**
 * linkFailure reports why connections to a member fail, which distinguishes a stopped node from a
 * problem with DNS, a firewall or a certificate.
 * @param {Member} to @param {Member[]} nodes @returns {Trouble[]}
 */
function linkFailure(to, nodes) {
  for (const from of nodes) {
    const link = from.links.find(l => l.name === to.name && !l.connected && l.error)
    if (link) return [{ text: `${from.name} cannot reach ${to.name} at ${link.address}: ${link.error.split(`${link.address}: `).at(-1)}.` }]
  }
  return []
}

/** @param {Member} n @returns {Trouble[]} */
function certificateTroubles({ name, certificate_end: end, tls }) {
  /** @type {Trouble[]} */
  const all = []
  /** @param {string | undefined} at @param {string} what @param {string} remedy */
  const reportExpiry = (at, what, remedy, run = '') => {
    const left = at ? (Date.parse(at) - Date.now()) / 1000 : Infinity
    if (left < 14 * 86400) all.push({ text: `${name} ${what} that ${left < 0 ? 'has expired' : `expires in ${span(left)}`}. ${remedy}`, run })
  }
  if (tls?.expiring_ca) reportExpiry(end, `depends on a CA certificate (${tls.expiring_ca})`, 'Renew or rotate the CA.')
  else reportExpiry(end, 'has a certificate', 'Issue a new one:', `coordd pki issue --name ${quote(name)} --host ADDRESS`)
  reportExpiry(tls?.external_end, 'uses external NATS with a certificate', 'Renew that certificate.')
  return all
}

/**
 * The problems that appear beside a member's role.
 * @type {Record<string, string>}
 */
const labels = {
  diverged: 'diverged', recovering: 'recovering', removed: 'removed', disk_full: 'disk full', disk_stalled: 'disk stalled',
  no_leader_contact: 'no leader', behind: 'behind', no_nats: 'no NATS', stopping: 'stopping',
}

/**
 * roleOf describes a member's current role and state.
 * @param {Member} n @param {Status} st
 */
export function roleOf(n, st) {
  const seen = peerOf(n, st)
  const parts = [n.role]
  for (const { member, code } of st.health.problems) {
    if (member === n.name && code in labels) parts.push(labels[code])
  }
  if (Number(seen?.warmup_round) > 0) parts.push(`catching up, round ${seen?.warmup_round}`)
  if (Number(seen?.snapshot_size) > 0) parts.push(`snapshot ${Math.floor(100 * Number(seen?.snapshot_sent) / Number(seen?.snapshot_size))} %`)
  return parts.join(', ')
}

/**
 * peerOf returns the leader's view of a member.
 * @param {Member} n @param {Status} st
 */
export const peerOf = (n, st) => leaderOf(st)?.peers.find(p => p.name === n.name)

/**
 * roundTrip returns the leader's round-trip time to a member in seconds, or 0 if unknown.
 * @param {Member} n @param {Status} st
 */
export function roundTrip(n, st) {
  const peer = peerOf(n, st)
  return peer?.connected ? seconds(peer.round_trip) : 0
}

/** @param {string} host */
const isLocal = host => host === 'localhost' || host === '[::1]' || host.startsWith('127.')

/**
 * siteOf returns the URL of another member's console, or "" if this browser cannot reach it.
 * @param {Member} n
 */
export function siteOf(n) {
  if (!/^https?:\/\//.test(n.http_url ?? '') || n.http_url === location.origin) return ''
  const { hostname } = new URL(n.http_url)
  return hostname === '0.0.0.0' || hostname === '[::]' || isLocal(hostname) && !isLocal(location.hostname) ? '' : n.http_url
}
