// The parts that the overview's warnings share.

import { APIError } from './api.js'
import { el } from './dom.js'
import { count, plural } from './format.js'
import { note } from './list_view.js'
import { link } from './route.js'

/**
 * @typedef {import('./find_types').NamespaceList | APIError} Namespaces
 * @typedef {{view: string, noun: string, title: string, state: string}} Subject the title is the
 * capitalized noun, and the state is the list's filter for the items that need attention
 * @typedef {{name: string, href?: string, badge: Node, problem: import('./dom.js').Children}} Example
 * @typedef {Record<string, number>} Counts the number of items in each bad state
 */

export const shownExamples = 3
const shownNamespaces = 5

/** @param {Subject} subject @param {string} namespace */
const unhealthyLink = ({ view, state }, namespace) => link({ view, namespace, state })

/** @param {Counts} counts */
const summaryOf = counts => Object.entries(counts).flatMap(([state, n]) => n > 0 ? [`${count(n)} ${state}`] : []).join(', ')

/**
 * @param {Subject} subject @param {string} namespace
 * @param {number} total @param {Counts} counts @param {Example[]} examples
 */
export function warning(subject, namespace, total, counts, examples) {
  const headline = `${plural(total, subject.noun)} ${total === 1 ? 'needs' : 'need'} attention`
  return el('div.alert', { key: 'warning' },
    el('div.title-row', null,
      el('h2', null, `${headline}: `, el('span', null, summaryOf(counts))),
      el('a', { href: unhealthyLink(subject, namespace) }, 'Show all')),
    el('ul', null, examples.map(({ name, href, badge, problem }) => el('li', { key: name },
      badge,
      el('a', { href: href ?? link({ view: subject.view, name, namespace }) }, name),
      el('span.dim', null, problem)))))
}

/**
 * readNamespaces returns an error response as a value, so that the selected namespace keeps its warning.
 * @param {Parameters<import('./view_loader.js').View['load']>[0]} request @param {string} namespace
 * @returns {Promise<Namespaces>}
 */
export const readNamespaces = (request, namespace) =>
  request('/namespaces', { namespace, limit: 1000, health: 'true' }).catch(err => {
    if (err instanceof APIError) return err
    throw err
  })

/** @typedef {(totals: import('./find_types').Totals) => Counts} CountsOf */

/**
 * elsewhere returns the counts of the namespaces other than the selected one.
 * @param {Namespaces | undefined} list @param {CountsOf} countsOf
 */
export function elsewhere(list, countsOf) {
  if (!list || list instanceof APIError) return []
  return list.namespaces.flatMap(({ name, totals }) => name !== list.current && totals ? [{ name, counts: countsOf(totals) }] : [])
}

/**
 * isIncomplete reports whether namespaces are missing that the node could have listed.
 * @param {Namespaces | undefined} list
 */
export const isIncomplete = list => list instanceof APIError || !!list?.next_page_token

/**
 * problemsIn adds up each bad state over the namespaces. A problem links to the first namespace that
 * has the problem.
 * @param {Subject} subject @param {string} namespace @param {Counts} counts those of namespace
 * @param {ReturnType<typeof elsewhere>} [others]
 * @returns {import('./attention.js').Problem[]}
 */
export function problemsIn(subject, namespace, counts, others = []) {
  return Object.keys(counts).flatMap(state => {
    const affected = [{ name: namespace, counts }, ...others].filter(n => n.counts[state] > 0)
    const total = affected.reduce((sum, n) => sum + n.counts[state], 0)
    return total > 0 ? [{ text: `${plural(total, subject.noun)} ${state}`, href: unhealthyLink(subject, affected[0].name) }] : []
  })
}

/** @param {Subject} subject @param {Namespaces} list @param {CountsOf} countsOf */
export function otherNamespaces(subject, list, countsOf) {
  if (list instanceof APIError) return [note(`${subject.title} health in other namespaces is unknown: ${list.message}.`)]
  const links = elsewhere(list, countsOf).flatMap(({ name, counts }) => {
    const summary = summaryOf(counts)
    return summary ? [[el('a', { href: unhealthyLink(subject, name) }, name), ` (${summary})`]] : []
  })
  const hidden = links.length - shownNamespaces
  return [
    links.length > 0 && el('p.alert', { key: 'others' }, `${subject.title}s need attention in other namespaces: `,
      links.slice(0, shownNamespaces).flatMap((item, i) => [i > 0 && ', ', ...item]),
      hidden > 0 && ` and ${count(hidden)} more`),
    isIncomplete(list) && note(`${subject.title} health is unknown beyond the first ${plural(list.namespaces.length, 'namespace')}.`),
  ]
}

/**
 * staleNote is visible only while the loader marks the warning as stale.
 * @param {Subject} subject
 */
export const staleNote = ({ noun }) =>
  el('p.note.if-stale', { key: 'stale' }, `Current ${noun} health is unknown until a leader responds.`)

/** @param {Subject} subject @param {APIError} err */
export function errorNote({ noun, title }, err) {
  if (err.status === 401) return null // the main view requests a login
  const cause = err.status !== 403 ? err.message
    : `this user may not list the namespace’s ${noun}s, which needs the namespace in “namespaces”, and no “names”, in the users file`
  return note(`${title} health is unknown: ${cause}.`)
}
