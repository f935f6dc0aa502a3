// Shard groups: the list, and one group's map of owners.

import { el, show } from './dom.js'
import { count, plural, quote } from './format.js'
import { nothing, pager, searchPages, table } from './list_view.js'
import { isDots } from './lock_view.js'
import { link } from './route.js'
import { gridFor, shardMap, stateIcon, tagOf, tintOf } from './shard_map.js'

/**
 * @typedef {import('./route.js').Place} Place
 * @typedef {import('./view_loader.js').View} View
 * @typedef {import('./jobs_types').ShardGroup} ShardGroup
 * @typedef {import('./jobs_types').ShardWorker} ShardWorker
 * @typedef {import('./jobs_types').Shards} Shards
 */

const listedShards = 12 // links to unowned shards, and to stuck ones

/**
 * shardView shows the list of groups, or the group that a place names.
 * @param {Place} place
 * @returns {View}
 */
export const shardView = place => !place.name ? allGroups(place) : isDots(place.name) ? unaddressable(place) : oneGroup(place)

/** @param {ShardGroup} g */
function summary(g) {
  const states = /** @type {const} */ (['unowned', 'stuck', 'moving']).filter(state => g[state] > 0)
  if (states.length === 0) return [el('span', null, el('span.symbol', { 'aria-hidden': 'true' }, '✓'), 'All shards owned')]
  return states.flatMap(state => [el(`${state === 'moving' ? 'span' : 'strong'}.shard-state.${state}`, null, stateIcon(state), `${count(g[state])} ${state}`), ' '])
}

/** @param {Place} place @returns {View} */
function allGroups(place) {
  const list = /** @type {Omit<import('./list_view.js').List, 'by'>} */ ({
    field: 'groups', path: '/shards', key: g => g.name,
    empty: ['No shard group in this namespace has workers. To start a worker:', 'coordd shard run demo --count 8 -- sleep 600'],
    columns: [
      { label: 'Group', cell: g => el('a', { href: link({ ...place, name: g.name }) }, g.name) },
      { label: 'State', cell: summary },
      { label: 'Shards', number: true, cell: g => count(g.count) },
      { label: 'Workers', number: true, cell: g => count(g.workers) },
    ],
  })
  return {
    title: 'Shards',
    load: request => searchPages(request, list.path, { namespace: place.namespace, contains: place.find, limit: 100, page: place.page }, 'groups'),
    every: page => page.groups.reduce((/** @type {number} */ s, /** @type {ShardGroup} */ g) => s + g.count / 10_000, 5),
    draw: page => page.groups.length === 0 && !page.next_page_token ? [nothing(place, list)]
      : [pager(place, page.groups.length, page.next_page_token), table(place, list, '', page)],
  }
}

/** @param {Place} place */
const back = place => el('p.back', null, el('a', { href: link({ ...place, name: '' }) }, 'All shard groups'))

/** @param {Place} place */
const listCommand = place => `coordd shard ls ${place.namespace && `--namespace ${quote(place.namespace)} `}${quote(place.name)} --all`

/**
 * unaddressable replaces the page of a group whose name cannot be part of a URL's path.
 * @param {Place} place @returns {View}
 */
const unaddressable = place => ({
  title: place.name,
  load: async () => null,
  every: () => Infinity,
  draw: () => [back(place), el('h2.name', null, place.name),
    el('p', null, 'Browsers cannot address a group with this name. To see its owners, run ', el('code', null, listCommand(place)))],
})

/** @param {Place} place @returns {View} */
function oneGroup(place) {
  const { namespace } = place
  /** @type {Selection} */
  const selection = { shard: -1, worker: '' }
  return {
    title: place.name,
    load: request => request(`/shards/${encodeURIComponent(place.name)}`, { namespace }),
    every: (/** @type {Shards} */ data) => data.owners.length > 1024 ? 5 : 2,
    draw: (/** @type {Shards} */ data) => [
      back(place),
      el('h2.name', null, place.name),
      data.group.count === 0 ? el('p.state', null, el('strong.bad', null, 'This group has no workers.'), ' A group exists only while a worker runs.')
        : el('div.shards', null, ...groupParts(place, data, selection)),
    ],
  }
}

/**
 * Selection survives reloads, so it identifies the highlighted worker by name.
 * @typedef {{shard: number, worker: string}} Selection
 */

/** @param {Place} place @param {number} shard */
const lockOf = (place, shard) => link({ view: 'locks', name: `shards/${place.name}/s/${shard}`, namespace: place.namespace })

/** @param {Place} place @param {ShardWorker} w */
const workerLink = (place, w) => el('a', { href: link({ view: 'sessions', name: w.session, namespace: place.namespace }) }, w.name)

/**
 * groupParts draws a group that has workers.
 * @param {Place} place @param {Shards} data @param {Selection} selection
 * @returns {import('./dom.js').Child[]}
 */
function groupParts(place, data, selection) {
  const { group, owners, workers } = data
  const select = (/** @type {Partial<Selection>} */ change) => {
    Object.assign(selection, change)
    const part = document.querySelector('.shards')
    if (part) show(part, ...groupParts(place, data, selection))
  }
  if (selection.shard >= owners.length) selection.shard = -1
  const unowned = owners.flatMap((worker, shard) => worker < 0 ? [shard] : [])
  const grid = gridFor(owners.length, document.getElementById('view')?.clientWidth || 1000)

  const onkeydown = (/** @type {KeyboardEvent} */ event) => {
    if (event.ctrlKey || event.altKey || event.metaKey) return
    const at = selection.shard, problems = [...unowned, ...data.stuck].sort((a, b) => a - b)
    if (event.key === 'Enter' && at >= 0) location.hash = lockOf(place, at)
    /** @type {Record<string, number>} */
    const targets = {
      ArrowLeft: at - 1, ArrowRight: at + 1, ArrowUp: at - grid.columns, ArrowDown: at < 0 ? 0 : at + grid.columns,
      Home: 0, End: owners.length - 1, n: problems.find(s => s > at) ?? problems[0] ?? at,
    }
    const to = targets[event.key === 'N' ? 'n' : event.key]
    if (to === undefined) return
    event.preventDefault()
    if (to >= 0 && to < owners.length) select({ shard: to })
  }
  const onclick = (/** @type {MouseEvent} */ event) => {
    const box = /** @type {Element} */ (event.currentTarget).getBoundingClientRect(), cell = box.width / grid.columns
    const shard = Math.floor((event.clientY - box.top) / cell) * grid.columns + Math.floor((event.clientX - box.left) / cell)
    if (shard >= 0 && shard < owners.length) select({ shard })
  }
  const oninput = (/** @type {Event} */ event) => {
    const shard = /** @type {HTMLInputElement} */ (event.target).valueAsNumber
    select({ shard: shard in owners ? shard : -1 })
  }

  return [
    el('p.state', { key: 'state' }, `${plural(group.count, 'shard')}, ${plural(group.workers, 'worker')}. `, el('span.summary', null, summary(group))),
    problem(place, 'Unowned', unowned, ['If a shard stays unowned, check the log of its assigned worker: ', el('code', null, listCommand(place))]),
    problem(place, 'Stuck', data.stuck, ['The next owner has waited for 5 s or more. Stop the current owner, or force-release the shard’s lock.']),
    el('div.shard-picker', { key: 'picker' },
      el('label', null, 'Shard ', el('input', { type: 'number', min: 0, max: owners.length - 1, value: selection.shard >= 0 && selection.shard, oninput })),
      el('p', { role: 'status' }, selection.shard >= 0 ? describe(place, data, selection.shard) : el('span.dim', null, 'Select a shard to see its owner and lock.'))),
    shardMap(data, grid, { shard: selection.shard, worker: workers.findIndex(w => w.name === selection.worker) },
      { key: 'map', tabindex: 0, role: 'application', 'aria-label': 'Map of shards', 'aria-describedby': 'shard-keys', onkeydown, onclick }),
    el('p.hint.shard-key', { key: 'key' },
      /** @type {const} */ (['unowned', 'stuck', 'moving']).map(state => el('span', null, stateIcon(state), state)),
      el('span', { id: 'shard-keys' }, 'Arrow keys select a shard, N selects the next unowned or stuck shard, and Enter opens its lock.')),
    el('h3', { key: 'heading' }, 'Workers'),
    el('ul.workers', { key: 'workers' }, workers.map((w, i) => el('li', { key: w.name },
      el(`button.${tintOf(i)}`, { 'aria-pressed': String(w.name === selection.worker), 'aria-label': `${tagOf(i)}: highlight the shards of ${w.name}`, title: 'Highlight on the map',
        onclick: () => select({ worker: w.name === selection.worker ? '' : w.name }) }, tagOf(i)),
      el('span', null, workerLink(place, w), ' ', el('small', null, plural(w.shards, 'shard'), w.leaving && el('strong', null, ', leaving'), w.absent && el('strong', null, ', not a member'),
        Object.entries(w.metadata).map(([key, value]) => ` · ${key}=${value}`)))))),
  ]
}

/**
 * problem lists the first shards that are in a bad state, with the remedy.
 * @param {Place} place @param {string} label @param {number[]} shards @param {import('./dom.js').Child[]} remedy
 */
function problem(place, label, shards, remedy) {
  return shards.length > 0 && el(`div.shard-problem.${label.toLowerCase()}`, { key: label },
    el('p', null, el('strong', null, `${label} ${shards.length === 1 ? 'shard' : 'shards'}: `), shards.slice(0, listedShards).flatMap((s, i) => [i > 0 && ', ', el('a', { href: lockOf(place, s) }, s)]),
      shards.length > listedShards && ` and ${count(shards.length - listedShards)} more`),
    el('p.hint', null, remedy))
}

/** @param {Place} place @param {Shards} data @param {number} shard */
function describe(place, data, shard) {
  const owner = data.workers[data.owners[shard]]
  const handover = data.stuck.includes(shard) ? ', and its handover is stuck' : data.moving.includes(shard) ? ', and is moving to another worker' : ''
  return [`Shard ${shard} is `, ...owner ? ['owned by ', workerLink(place, owner), handover] : [el('strong.bad', null, 'unowned')], '. ',
    el('a', { href: lockOf(place, shard) }, 'Open its lock')]
}
