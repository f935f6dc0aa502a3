// Decides what needs attention. The tab's title, its icon and the top of the page show the result.

import { listed } from './format.js'

/**
 * @typedef {import('./health.js').Assessment} Assessment
 * @typedef {{text: string, href: string}} Problem
 *
 * Finding is the result of one check.
 * @typedef {object} Finding
 * @property {Problem[]} problems
 * @property {boolean} [unknown] there may be further problems
 *
 * @typedef {object} Check
 * @property {string} subject what is checked, in the plural
 * @property {Finding | null} finding null until the first response
 *
 * @typedef {object} Attention
 * @property {Assessment['level']} level selects the color and the icon
 * @property {string} label for the tab's title
 * @property {string} headline "" if the problems take its place
 * @property {Problem[]} problems outside the cluster's own health
 * @property {string} cluster the cluster's state, in words that claim nothing about the rest
 * @property {string} detail the line that follows the headline
 */

/**
 * attention puts the cluster's trouble first, then the problems in the order of the checks, then
 * what is unknown. The level is healthy only if every check has found nothing.
 * @param {Assessment} assessment @param {Check[]} checks
 * @returns {Attention}
 */
export function attention({ level, label, headline, impact = '' }, checks) {
  const problems = checks.flatMap(c => c.finding?.problems ?? [])
  const texts = problems.map(p => p.text)
  if (level !== 'healthy') {
    return {
      level: level === 'unknown' && problems.length > 0 ? 'degraded' : level,
      label: [label, ...texts].join(', '), headline, problems, cluster: headline, detail: impact,
    }
  }
  const cluster = headline.replace(`${label}: `, 'Cluster: ')
  const unknown = listed(checks.filter(c => c.finding?.unknown).map(c => c.subject))
  const pending = listed(checks.filter(c => !c.finding).map(c => c.subject))
  const common = { problems, cluster, detail: `${cluster}.` }
  if (problems.length > 0) {
    const detail = unknown ? `${cluster}. Health unknown: ${unknown}.` : common.detail
    return { ...common, level: 'degraded', label: texts.join(', '), headline: '', detail }
  }
  if (unknown) return { ...common, level: 'unknown', label: 'Health unknown', headline: `Health unknown: ${unknown}` }
  if (pending) return { ...common, level: 'unknown', label: 'Checking', headline: 'Checking the health…' }
  return { level, label, headline, problems, cluster: headline, detail: impact }
}
