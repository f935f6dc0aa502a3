// The caps of a shard group's workers, which are in the metadata of the group's slot locks.

import { APIError } from './api.js'
import { el } from './dom.js'
import { count, plural } from './format.js'

/**
 * @typedef {import('./shards_types').ShardGroup} ShardGroup
 * @typedef {{worker: string, cap: number}} Seat
 * @typedef {{seats: Seat[], total: number, shards: number}} Shortage
 */

/**
 * readShortage returns null unless the caps leave shards without a worker. It returns an error
 * response as a value, so that the group's other data is still shown.
 * @param {Parameters<import('./view_loader.js').View['load']>[0]} request
 * @param {string} namespace @param {ShardGroup} group
 * @returns {Promise<Shortage | APIError | null>}
 */
export async function readShortage(request, namespace, group) {
  if (group.unowned === 0) return null
  const prefix = `shards/${group.name}/n/`
  /** @type {Seat[]} */
  const seats = []
  let page = ''
  do {
    /** @type {import('./types').LockList} */
    let list
    try {
      list = await request('/locks', { namespace, prefix, limit: 1000, page })
    } catch (err) {
      if (err instanceof APIError) return err
      throw err
    }
    for (const { name, holders: [holder] } of list.locks) {
      const isSlot = /^\d+$/.test(name.slice(prefix.length)) // a nested group shares the prefix
      if (!isSlot || !holder || holder.delayed) continue
      // As in shard.Place, one worker without a cap or without the rules makes room for all shards.
      const cap = Number(holder.metadata['shards.max'])
      if (holder.metadata['shards.rules'] !== '1' || !Number.isInteger(cap) || cap < 1) return null
      seats.push({ worker: holder.owner, cap })
    }
    page = list.next_page_token
  } while (page)
  seats.sort((a, b) => a.worker.localeCompare(b.worker, 'en', { numeric: true }))
  const total = seats.reduce((sum, seat) => sum + seat.cap, 0)
  return seats.length > 0 && total < group.count ? { seats, total, shards: group.count } : null
}

/**
 * shortageText states the sum of the caps, and the first caps.
 * @param {Shortage | APIError} shortage @param {number} shown
 * @returns {import('./dom.js').Child[]}
 */
export function shortageText(shortage, shown) {
  if (shortage instanceof APIError) return [`The workers’ caps are unknown: ${shortage.message}.`]
  const { seats, total, shards } = shortage
  const caps = seats.slice(0, shown).flatMap(({ worker, cap }, i) => [i > 0 && ', ', el('span.cap', null, `${worker}: ${count(cap)}`)])
  const hidden = seats.length - shown
  const more = hidden > 0 ? ` and ${plural(hidden, 'more worker')}` : ''
  return [`The workers’ caps allow ${count(total)} of ${plural(shards, 'shard')}. Caps: `, ...caps, `${more}.`]
}
