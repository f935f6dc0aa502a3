// Runs the checks of a namespace. Each check draws its part of the overview, and has a finding.

import { jobAlertsView } from './job_alerts_view.js'
import { quotaView } from './quota_view.js'
import { sequenceAlertsView } from './sequence_alerts_view.js'
import { shardAlertsView } from './shard_alerts_view.js'
import { showView } from './view_loader.js'

/**
 * @typedef {import('./attention.js').Finding} Finding
 * @typedef {import('./view_loader.js').View & {finding: (data: any) => Finding}} CheckView
 * @typedef {import('./attention.js').Check & {id: string, view: (namespace: string) => CheckView}} Check
 */

/**
 * checks is ordered by urgency. The IDs are those of the overview's parts.
 * @type {Check[]}
 */
export const checks = [
  { id: 'job-alerts', subject: 'jobs', view: jobAlertsView, finding: null },
  { id: 'shard-alerts', subject: 'shard groups', view: shardAlertsView, finding: null },
  { id: 'quota', subject: 'quotas', view: quotaView, finding: null },
  { id: 'sequence-alerts', subject: 'sequences', view: sequenceAlertsView, finding: null },
]

const hiddenSeconds = 30
let running = new AbortController()
let lastScope = ''

/**
 * runChecks starts or restarts the checks. They also run in a hidden tab, whose title shows the result.
 * @param {string} namespace
 * @param {unknown[]} conditions the findings are discarded if one of these has changed
 * @param {() => void} changed
 */
export function runChecks(namespace, conditions, changed) {
  running.abort()
  running = new AbortController()
  const scope = JSON.stringify([namespace, conditions])
  for (const check of checks) {
    if (scope !== lastScope) check.finding = null
    const view = check.view(namespace)
    showView(/** @type {HTMLElement} */ (document.getElementById(check.id)), {
      ...view,
      every: (data, took) => Math.max(view.every?.(data, took) ?? 5, document.hidden ? hiddenSeconds : 0),
      loaded(data) {
        check.finding = data ? view.finding(data) : { problems: [], unknown: true }
        changed()
      },
    }, running.signal)
  }
  lastScope = scope
  changed()
}
