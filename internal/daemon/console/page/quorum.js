// Tracks whether the node that served the page has a leader. The node responds from memory and
// requires no login, so the page detects an outage without waiting for another request to time out.

import { request } from './api.js'

const interval = 1000, timeout = 4000 // milliseconds

export const quorum = {
  /** @type {import('./types').Health | null} null until the node reports its health */
  health: null,
  /** changed is called after the first poll or a login, and when the state or the need for a login changes. */
  changed: () => {},
}

/** leaderless reports whether requests that need the leader would fail or wait. */
export const leaderless = () => quorum.health !== null && quorum.health.state !== 'SERVING'

/** @param {boolean} first */
async function poll(first) {
  const before = quorum.health
  try {
    quorum.health = await request('/health', {}, { timeout, credentials: {} })
  } catch {
    quorum.health = null // the views report the error
  }
  if (first || before?.state !== quorum.health?.state || before?.login !== quorum.health?.login) quorum.changed()
}

/** watchQuorum polls the node, also in a hidden tab, whose title shows the state. */
export async function watchQuorum(first = false) {
  await poll(first)
  setTimeout(watchQuorum, document.hidden ? 5 * interval : interval)
}
