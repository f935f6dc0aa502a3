// One shard group: its state, its map of owners and its workers.

import { APIError } from './api.js'
import { el, show } from './dom.js'
import { confirmForget } from './forget_dialog.js'
import { count, plural, quote } from './format.js'
import { note } from './list_view.js'
import { isDots } from './lock_view.js'
import { link } from './route.js'
import { readShortage, shortageText } from './shard_capacity.js'
import { gridFor, shardMap, shardStates, stateIcon } from './shard_map.js'
import { hasState, notRecording, shardCount, shardSummary, stateBadge, workerSummary } from './shard_parts.js'
import { countOf } from './shard_words.js'
import { crashTable, failingShards, lockOf, stuckReason, workerLink, workerRows, workerTable } from './shard_workers.js'

/**
 * @typedef {import('./route.js').Place} Place
 * @typedef {import('./view_loader.js').View} View
 * @typedef {import('./dom.js').Child} Child
 * @typedef {import('./shards_types').Shards & {shortage: Awaited<ReturnType<typeof readShortage>>}} Shards
 * @typedef {Record<import('./shard_map.js').ShardState, number[]>} States
 */

const listedShards = 12 // links for each kind of problem
const listedCaps = 12 // the table of workers has all caps

/**
 * shardView shows the group that a place names.
 * @param {Place} place
 * @returns {View}
 */
export const shardView = place => isDots(place.name) ? unaddressable(place) : oneGroup(place)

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
    async load(request) {
      const data = await request(`/shards/${encodeURIComponent(place.name)}`, { namespace })
      return { ...data, shortage: await readShortage(request, namespace, data.group) }
    },
    every: (/** @type {Shards} */ data) => data.owners.length > 1024 ? 5 : 2,
    draw: (/** @type {Shards} */ data) => [
      back(place),
      el('div.title-row', { key: 'title' }, el('h2.name', null, place.name), forgetButton(place, data)),
      shardCount(data.group) === 0 ? unknownGroup() : el('div.shards', null, ...groupParts(place, data, selection)),
    ],
  }
}

const unknownGroup = () => el('p.state', null, el('strong.bad', null, 'This group has no workers.'),
  ' The cluster has no record of earlier workers.')

/** @param {Place} place @param {Shards} data */
function forgetButton(place, data) {
  if (!data.recording || workerRows(data).length > 0) return null
  const onclick = () => confirmForget(place, {
    path: `/shards/${encodeURIComponent(place.name)}`,
    action: 'Forget group',
    effect: 'This deletes the group’s shard count and crash history, and clears its alerts.',
    hint: 'The next worker creates the group again, with any shard count.',
  })
  return el('button.danger', { onclick }, 'Forget group…')
}

/**
 * Selection survives reloads, so it identifies the highlighted worker by name.
 * @typedef {{shard: number, worker: string}} Selection
 */

/** @param {Place} place @param {Shards} data @param {Selection} selection @returns {Child[]} */
function groupParts(place, data, selection) {
  const { group } = data
  const select = (/** @type {Partial<Selection>} */ change) => {
    Object.assign(selection, change)
    const part = document.querySelector('.shards')
    if (part) show(part, ...groupParts(place, data, selection))
  }
  const size = `${plural(shardCount(group), 'shard')}, ${plural(group.workers, 'worker')}`
  return [
    el('p.state', { key: 'state' }, stateBadge(group), ' ', el('span.summary', null, shardSummary(group)), ' ',
      el('span', null, [size, workerSummary(group)].filter(Boolean).join(' · '))),
    !hasState(group) && note(notRecording),
    workerRows(data).length === 0 && note('No shard is running. Start a worker, or forget the group if it is retired.'),
    ...group.count > 0 ? mapParts(place, data, selection, select) : [],
    workerTable(place, data, seatsOf(data), selection.worker, worker => select({ worker })),
    crashTable(place, data),
  ]
}

/** @param {Shards} data */
const seatsOf = ({ shortage }) => shortage instanceof APIError ? [] : shortage?.seats ?? []

/** @param {Shards} data @returns {States} */
function statesOf(data) {
  const { owners, workers, stuck, moving } = data
  const all = [...owners.keys()]
  const failing = failingShards(data)
  const hung = new Set(stuck)
  const stuckOwners = workers.map(w => countOf(w, 'stuck') > 0)
  return {
    unowned: all.filter(s => owners[s] < 0 && !failing.has(s)), // a failing shard is unowned between attempts
    failing: all.filter(s => failing.has(s)),
    stuck: all.filter(s => hung.has(s) || stuckOwners[owners[s]]),
    moving,
  }
}

/**
 * mapParts draws the shards of a group that has workers.
 * @param {Place} place @param {Shards} data @param {Selection} selection
 * @param {(change: Partial<Selection>) => void} select
 * @returns {Child[]}
 */
function mapParts(place, data, selection, select) {
  const { owners, workers } = data
  if (selection.shard >= owners.length) selection.shard = -1
  const states = statesOf(data)
  const grid = gridFor(owners.length, document.getElementById('view')?.clientWidth || 1000)

  const onkeydown = (/** @type {KeyboardEvent} */ event) => {
    if (event.ctrlKey || event.altKey || event.metaKey) return
    const at = selection.shard
    const problems = shardStates.flatMap(state => state === 'moving' ? [] : states[state]).sort((a, b) => a - b)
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
    ...problemsOf(place, states, data),
    el('div.shard-picker', { key: 'picker' },
      el('label', null, 'Shard ', el('input', { type: 'number', min: 0, max: owners.length - 1, value: selection.shard >= 0 && selection.shard, oninput })),
      el('p', { role: 'status' }, selection.shard >= 0 ? describe(place, data, states, selection.shard)
        : el('span.dim', null, 'Select a shard to see its owner and lock.'))),
    shardMap(owners, states, grid, { shard: selection.shard, worker: workers.findIndex(w => w.name === selection.worker) },
      { key: 'map', tabindex: 0, role: 'application', 'aria-label': 'Map of shards', 'aria-describedby': 'shard-keys', onkeydown, onclick }),
    el('p.hint.shard-key', { key: 'key' },
      shardStates.map(state => el('span', null, stateIcon(state), state)),
      el('span', { id: 'shard-keys' }, 'Arrow keys select a shard, N selects the next problem, and Enter opens its lock.')),
  ]
}

/**
 * problemsOf takes the number of failing shards from the group, because it can exceed the examples.
 * @param {Place} place @param {States} states @param {Shards} data
 */
const problemsOf = (place, states, { group: { failing = 0, stalled }, stuck, shortage }) => [
  shortage && capacityProblem(shortage),
  problem(place, 'Unowned', states.unowned, shortage && !(shortage instanceof APIError) ? [] : [
    'If a shard stays unowned, check the log of its assigned worker: ', el('code', null, listCommand(place)),
  ]),
  problem(place, 'Failing', states.failing, [
    'A failing shard is retried, and is unowned between attempts. The table of workers shows the errors.',
    failing > states.failing.length && ' Workers report only examples, so the map does not mark every failing shard.',
  ], failing),
  problem(place, 'Stuck', states.stuck, [
    stuck.length > 0 && 'A canceled call has outlasted its drain time. Stop the owner, or force-release the shard’s lock. ',
    Boolean(stalled) && 'An owner has missed a renewal or keeps crashing. Check its host. Its shards move when its session expires.',
  ]),
]

/** @param {NonNullable<Shards['shortage']>} shortage */
function capacityProblem(shortage) {
  const text = shortageText(shortage, listedCaps)
  if (shortage instanceof APIError) return note(text)
  return el('div.shard-problem.capacity', { key: 'capacity' },
    el('p', null, el('strong', null, 'Not enough capacity. '), text),
    el('p.hint', null, `To run the other ${plural(shortage.shards - shortage.total, 'shard')}, start more workers, or raise `,
      el('code', null, '--max-shards'), ' or ', el('code', null, 'ShardCap'), '.'))
}

/**
 * problem lists the first shards that are in a bad state, with the remedy.
 * @param {Place} place @param {string} label @param {number[]} shards @param {Child[]} remedy
 */
function problem(place, label, shards, remedy, total = shards.length) {
  const listed = shards.slice(0, listedShards)
  const hidden = total - listed.length
  return total > 0 && el(`div.shard-problem.${label.toLowerCase()}`, { key: label },
    el('p', null, el('strong', null, `${label} ${total === 1 ? 'shard' : 'shards'}: `),
      listed.flatMap((s, i) => [i > 0 && ', ', el('a', { href: lockOf(place, s) }, s)]),
      hidden > 0 && (listed.length > 0 ? ` and ${count(hidden)} more` : `${count(hidden)} in total`)),
    remedy.length > 0 && el('p.hint', null, remedy))
}

/** @param {Place} place @param {Shards} data @param {States} states @param {number} shard */
function describe(place, data, states, shard) {
  const owner = data.workers[data.owners[shard]]
  const error = failingShards(data).get(shard)
  return [
    `Shard ${shard} is `, ...owner ? ['owned by ', workerLink(place, owner)] : [el('strong.bad', null, 'unowned')],
    data.stuck.includes(shard) && ', and is stuck in a canceled call',
    states.moving.includes(shard) && ', and is moving to another worker',
    '. ',
    owner && stuckReason(owner),
    ...error === undefined ? [] : ['The shard is failing: ', el('samp', null, error), '. '],
    el('a', { href: lockOf(place, shard) }, 'Open its lock'),
  ]
}
