// The map of a shard group: one cell for each shard, drawn as a few SVG paths at any size.

import { el } from './dom.js'

/**
 * @typedef {typeof shardStates[number]} ShardState
 * @typedef {{columns: number, cell: number}} Grid the size of a cell is in pixels
 */

/** shardStates is ordered by precedence: a cell shows the first state that applies. */
export const shardStates = /** @type {const} */ (['failing', 'unowned', 'stuck', 'moving'])

const tints = 8
const maxEnlarged = 300 // more symbols would hide the map, and that many cells are visible without them

/**
 * tagOf returns the letters that stand for a worker on the map: A to Z, then AA.
 * @param {number} worker
 * @returns {string}
 */
export const tagOf = worker => (worker < 26 ? '' : tagOf(Math.floor(worker / 26) - 1)) + String.fromCharCode(65 + worker % 26)

/** @param {number} worker */
export const tintOf = worker => `tint-${worker % tints}`

/**
 * gridFor chooses the largest cells with which the map fits on a screen.
 * @param {number} shards @param {number} width in pixels
 * @returns {Grid}
 */
export function gridFor(shards, width) {
  let columns = 8
  const cell = () => Math.min(64, width / columns)
  while (Math.ceil(shards / columns) * cell() > 400 || columns < shards && 2 * columns * 64 <= width) columns *= 2
  return { columns: Math.min(columns, shards), cell: cell() }
}

/** Symbols of the states, as paths around a center. */
const symbols = {
  /** @type {(x: number, y: number, r: number) => string} */
  unowned: (x, y, r) => `M${x - r} ${y - r}l${2 * r} ${2 * r}m0 ${-2 * r}l${-2 * r} ${2 * r}`,
  /** @type {(x: number, y: number, r: number) => string} */
  failing: (x, y, r) => `M${x} ${y - 1.2 * r}v${2.4 * r - 4}m0 4v0.1`,
  /** @type {(x: number, y: number, r: number) => string} */
  stuck: (x, y, r) => `M${x} ${y - r}l${r} ${2 * r}h${-2 * r}z`,
  /** @type {(x: number, y: number, r: number) => string} */
  moving: (x, y, r) => `M${x - r / 2} ${y - r}l${r} ${r}l${-r} ${r}`,
}

/**
 * stateIcon returns the cell of a state, for legends and lists.
 * @param {ShardState} state
 */
export const stateIcon = state => el('svg.shard-icon', { viewBox: '0 0 16 16', 'aria-hidden': 'true' },
  el(`path.fill.${state}`, { d: 'M0 0h16v16h-16z' }), el(`path.sign.${state}`, { d: symbols[state](8, 8, 3.5) }))

/**
 * shardMap draws the map.
 * @param {number[]} owners @param {Record<ShardState, number[]>} states @param {Grid} grid
 * @param {{shard: number, worker: number}} chosen the selected shard and the highlighted worker, or -1
 * @param {Record<string, unknown>} props of the SVG element
 */
export function shardMap(owners, states, { columns, cell }, chosen, props) {
  const round = (/** @type {number} */ n) => Math.round(n * 10) / 10
  const gap = cell >= 20 ? 2 : cell >= 8 ? 1 : -0.2 // an overlap hides rounding seams
  const side = round(cell - gap)
  const left = (/** @type {number} */ shard) => round(shard % columns * cell), top = (/** @type {number} */ shard) => round(Math.floor(shard / columns) * cell)
  const squares = (/** @type {number[]} */ shards) => shards.map(s => `M${left(s)} ${top(s)}h${side}v${side}h${-side}z`).join('')
  const all = owners.map((_, shard) => shard)
  const layers = [...shardStates].reverse()
  const special = new Map(layers.flatMap(state => states[state].map(shard => [shard, state])))
  const numbered = cell >= 32, middle = side * (numbered ? 0.64 : 0.5)
  const faded = (/** @type {number} */ shard) => chosen.worker >= 0 && owners[shard] !== chosen.worker

  /** @type {Map<string, number[]>} */
  const fills = new Map()
  for (const shard of all) {
    if (owners[shard] < 0) continue
    const fill = faded(shard) ? 'faded' : chosen.worker >= 0 && cell < 20 ? 'highlighted' : tintOf(owners[shard])
    if (!fills.get(fill)?.push(shard)) fills.set(fill, [shard])
  }
  const marks = layers.flatMap(state => {
    const shards = states[state].filter(shard => special.get(shard) === state)
    const signs = (/** @type {number} */ r) => shards.map(s => symbols[state](left(s) + side / 2, top(s) + middle, r)).join('')
    const fill = el(`path.fill.${state}`, { key: state, d: squares(shards) })
    if (cell >= 12) return [fill, el(`path.sign.${state}`, { key: `${state} sign`, d: signs(side * (numbered ? 0.15 : 0.24)) })]
    // A small cell has no room for its symbol, so a larger symbol covers the cell.
    return [fill, state !== 'moving' && shards.length <= maxEnlarged && [el('path.halo', { key: `${state} halo`, d: signs(5) }), el(`path.enlarged.${state}`, { key: `${state} enlarged`, d: signs(5) })]].flat()
  })
  const labels = cell < 20 ? [] : all.flatMap(s => [
    numbered && el(`text.shard-number${special.has(s) && special.get(s) !== 'moving' ? '.inverse' : ''}`, { x: left(s) + side / 2, y: top(s) + side * 0.26 }, s),
    !special.has(s) && !faded(s) && el('text.worker-tag', { x: left(s) + side / 2, y: top(s) + middle }, tagOf(owners[s]))])
  const width = round(columns * cell), height = round(Math.ceil(owners.length / columns) * cell)
  return el(`svg.shard-map${cell < 8 ? '.dense' : ''}`, { viewBox: `0 0 ${width} ${height}`, width, height, ...props },
    [...fills].map(([fill, shards]) => el(`path.fill.${fill}`, { key: fill, d: squares(shards) })), marks,
    el('g', { key: 'labels', 'aria-hidden': 'true' }, labels),
    chosen.shard >= 0 && el('path.cursor', { key: 'cursor', d: cell < 12 ? `M${left(chosen.shard) - 3} ${top(chosen.shard) - 3}h${side + 6}v${side + 6}h${-side - 6}z` : squares([chosen.shard]) }))
}
