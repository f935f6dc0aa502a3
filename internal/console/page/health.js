// Derives the cluster's health from the members' status: failure tolerance and problems.

import { plural, quote, seconds, span } from './format.js'

/**
 * @typedef {import('./types').Status} Status
 * @typedef {import('./types').Node} Member
 * @typedef {{text: string, run?: string}} Trouble run is a suggested command
 */

/** @param {string[]} names */
const list = names => names.length < 2 ? names.join('') : `${names.slice(0, -1).join(', ')} and ${names.at(-1)}`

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

const outage = 'Locks cannot be acquired or renewed. Holders stop when their TTL ends.'

/**
 * assess summarizes the cluster's health.
 * @param {import('./types').Health['state'] | undefined} state as reported by this node
 * @param {Status | null} st null if the status is unavailable or older than state
 * @returns {Assessment}
 */
export function assess(state, st) {
  const nodes = st?.nodes ?? []
  const voters = nodes.filter(n => st?.active.includes(n.name) && !isLearner(n, st))
  const able = voters.filter(n => n.reachable && !n.blank && !n.removed).length
  const needed = Math.floor(voters.length / 2) + 1
  const leader = nodes.find(n => n.role === 'leader')
  const up = `${able}/${voters.length} ${nodes.some(n => !n.reachable && !voters.includes(n)) ? 'voters' : 'nodes'} up`
  const down = nodes.filter(n => !n.reachable).map(n => n.name)
  const troubles = st ? nodes.flatMap(n => about(n, st)) : []
  if (down.length > 0) troubles.push({ text: `${list(down)} ${down.length > 1 ? 'are' : 'is'} unreachable. Start any stopped node. If a node is running, run this on its host:`, run: 'coordd check' })
  troubles.push(...nodes.filter(n => !n.reachable || !leader).flatMap(n => linkFailure(n, nodes)))
  /** @type {(level: Assessment['level'], label: string, detail: string, impact?: string) => Assessment} */
  const result = (level, label, detail, impact) => ({ level, label, headline: detail ? `${label}: ${detail}` : label, impact, troubles })

  const bootstrap = !leader && nodes.find(n => n.first_start)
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
  if (state === 'NO_QUORUM' || st && !leader && able < needed) {
    if (st && able >= needed) troubles.unshift({ text: 'Enough voters are running, but they have not elected a leader. Check the connections between them:', run: 'coordd check cluster' })
    else troubles.push({ text: 'This is the view from one node. If the network is partitioned, the other nodes may still have a quorum and serve their clients.' })
    return result('down', 'No quorum', st ? `${up}, ${able < needed ? `${needed} needed` : 'no leader'}` : '', outage)
  }
  if (state === 'ELECTING' || st && !leader) return result('degraded', 'Electing a leader', '', 'Requests wait until the election ends, usually within a second.')
  if (leader ? leader.commit_stall : state === 'STALLED') return result('down', 'Writes stalled', 'no entry commits', outage)
  if (!st) return state ? result('healthy', 'Quorum available', '') : result('unknown', 'Status unknown', '')
  const spare = able - needed
  const detail = `${up}, tolerates ${spare > 0 ? plural(spare, 'failure') : 'no failures'}`
  if (able < voters.length || down.length > 0) return result('degraded', 'Degraded', detail, 'Locks can still be acquired and renewed.')
  return troubles.length > 0 ? result('degraded', 'Warning', detail) : result('healthy', 'Healthy', detail)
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

/**
 * about lists the problems of one member.
 * @param {Member} n @param {Status} st @returns {Trouble[]}
 */
function about(n, st) {
  if (!n.reachable) return []
  /** @type {Trouble[]} */
  const all = []
  const report = (/** @type {unknown} */ is, /** @type {string} */ text, /** @type {string} */ run = '') => is && all.push({ text: `${n.name} ${text}`, run })
  report(n.replica?.result === 'differs', `has a state that differs from the majority’s at index ${n.replica?.index}. Replace this member; for the steps, run:`, 'coordd check cluster')
  report(n.replica?.result === 'disputed', `has a state that differs from another member’s at index ${n.replica?.index}, and no state has a majority. For details, run:`, 'coordd check cluster')
  report(n.disk_stalled, 'has a full or stalled disk, and cannot become leader until the disk recovers. On its host, run:', 'df -h; coordd check disk')
  report(n.commit_stall, `has seen no commit for ${span(seconds(n.commit_stall))}, although entries are waiting. Check the disks and the network:`, 'coordd check cluster')
  report(n.recovering, 'is recovering entries lost from the end of its log. It returns to normal once it has caught up.')
  report(n.blank && !n.first_start, 'has an empty data directory, and cannot vote until a leader admits it.')
  report(n.blank && n.joining && !n.first_start, `has not joined: ${n.joining}.`)
  report(n.removed, 'was removed from the cluster. It can rejoin with an empty data directory and --join.')
  report(n.told_by, `is running according to ${n.told_by}, but is unreachable over NATS from this node.`)
  report(!n.nats_connected && st.nodes.some(m => m.role === 'leader'), 'has lost its connection to NATS.')
  for (const why of n.refused_by) report(!n.first_start, `is rejected by ${why}.`)
  const peers = n.peers.filter(p => !p.connected && st.nodes.some(m => m.name === p.name && m.reachable)).map(p => p.name)
  report(n.role === 'leader' && peers.length > 0, `cannot reach ${list(peers)}.`)
  return [...all, ...certificateTroubles(n)]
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
  if (tls?.reload_error) all.push({ text: `${name} cannot reload its certificates, and would fail to restart: ${tls.reload_error}.` })
  return all
}

/**
 * roleOf describes a member's current role and state.
 * @param {Member} n @param {Status} st
 */
export function roleOf(n, st) {
  const seen = peerOf(n, st)
  const parts = [n.role]
  if (n.replica?.result === 'differs') parts.push('diverged')
  if (n.recovering) parts.push('recovering')
  if (n.removed) parts.push('removed')
  if (n.disk_stalled) parts.push('disk stalled')
  if (Number(seen?.warmup_round) > 0) parts.push(`catching up, round ${seen?.warmup_round}`)
  if (Number(seen?.snapshot_size) > 0) parts.push(`snapshot ${Math.floor(100 * Number(seen?.snapshot_sent) / Number(seen?.snapshot_size))} %`)
  return parts.join(', ')
}

/**
 * peerOf returns the leader's view of a member.
 * @param {Member} n @param {Status} st
 */
export const peerOf = (n, st) => st.nodes.find(l => l.role === 'leader')?.peers.find(p => p.name === n.name)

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
