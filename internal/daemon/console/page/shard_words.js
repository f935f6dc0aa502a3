// The status words of shard groups, shards and workers, and the API's values that each word stands
// for. docs/shards.md has the same table.

import { unknown } from './state_parts.js'

/** @type {(import('./state_parts.js').Label & {values: string[]})[]} */
const words = [
  { text: 'OK', symbol: '✓', style: 'ok', values: ['OK'] },
  { text: 'Degraded', symbol: '▲', style: 'degraded', values: ['DEGRADED'] },
  { text: 'Down', symbol: '✕', style: 'failed', values: ['DOWN'] },
  { text: 'Stopped', symbol: '■', style: 'stopped', values: ['STOPPED'] },
  { text: 'Failing', symbol: '!', style: 'failed', values: ['failing', 'broken'] },
  { text: 'Stuck', symbol: '▲', style: 'degraded', values: ['stuck', 'stalled', 'unresponsive', 'crash_looping'] },
  { text: 'Unowned', symbol: '✕', style: 'failed', values: ['unowned'] },
  { text: 'Moving', symbol: '›', style: 'stopped', values: ['moving'] },
]

/**
 * labelOf returns the word for a group's state.
 * @param {string} value
 */
export const labelOf = value => words.find(word => word.values.includes(value)) ?? unknown

/**
 * labelsOf returns the words for the fields that are set in a response.
 * @param {object} fields
 */
export const labelsOf = fields => words.filter(word => countOf(fields, word.text) > 0)

/**
 * countOf adds up the fields that a word stands for.
 * @param {object} fields @param {string} text the word, in any case
 */
export function countOf(fields, text) {
  const values = words.find(word => word.text.toLowerCase() === text.toLowerCase())?.values ?? []
  return Object.entries(fields).reduce((sum, [name, n]) => sum + (values.includes(name) ? Number(n ?? 0) : 0), 0)
}
