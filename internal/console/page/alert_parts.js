// The parts that the overview's warnings about jobs and shard groups share.

import { APIError } from './api.js'
import { el } from './dom.js'
import { count, plural } from './format.js'
import { note } from './list_view.js'
import { link } from './route.js'

/**
 * @typedef {import('./find_types').NamespaceList | APIError} Namespaces
 * @typedef {{view: string, noun: string, title: string}} Subject the title is the capitalized noun
 * @typedef {{name: string, badge: Node, problem: import('./dom.js').Children}} Example
 */

export const shownExamples = 3
const shownNamespaces = 5

/** @param {Subject} subject @param {string} namespace */
const unhealthyLink = ({ view }, namespace) => link({ view, namespace, state: 'unhealthy' })

/**
 * @param {Subject} subject @param {string} namespace
 * @param {number} total @param {string} summary @param {Example[]} examples
 */
export function warning(subject, namespace, total, summary, examples) {
  const headline = `${plural(total, subject.noun)} ${total === 1 ? 'needs' : 'need'} attention`
  return el('div.alert', { key: 'warning' },
    el('div.title-row', null,
      el('h2', null, `${headline}: `, el('span', null, summary)),
      el('a', { href: unhealthyLink(subject, namespace) }, 'Show all')),
    el('ul', null, examples.map(({ name, badge, problem }) => el('li', { key: name },
      badge,
      el('a', { href: link({ view: subject.view, name, namespace }) }, name),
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

/**
 * @param {Subject} subject @param {Namespaces} list
 * @param {(totals: import('./find_types').Totals) => string} summarize returns "" for a healthy namespace
 */
export function otherNamespaces(subject, list, summarize) {
  if (list instanceof APIError) return note(`${subject.title} health in other namespaces is unknown: ${list.message}.`)
  const links = list.namespaces.flatMap(({ name, totals }) => {
    const summary = name !== list.current && totals && summarize(totals)
    return summary ? [[el('a', { href: unhealthyLink(subject, name) }, name), ` (${summary})`]] : []
  })
  const hidden = links.length - shownNamespaces
  return links.length > 0 && el('p.alert', { key: 'others' }, `${subject.title}s need attention in other namespaces: `,
    links.slice(0, shownNamespaces).flatMap((item, i) => [i > 0 && ', ', ...item]),
    hidden > 0 && ` and ${count(hidden)} more`)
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
  const cause = err.status === 403 ? `this user may not list the namespace’s ${noun}s` : err.message
  return note(`${title} health is unknown: ${cause}.`)
}
