// A priority queue from which any item can be deleted in logarithmic time.

'use strict'

/** @template {{ rank: number, position: number }} T `position` is -1 outside a heap */
class Heap {
  /** @type {T[]} */
  #items = []

  get size() { return this.#items.length }

  /** The item with the lowest rank. The heap must not be empty. */
  get first() { return this.#items[0] }

  /** @param {T} item */
  add(item) {
    this.#items.push(item)
    this.#place(item, this.#items.length - 1)
  }

  /** @param {T} item of this heap, or of none */
  delete(item) {
    const { position } = item
    if (position < 0) return
    const last = /** @type {T} */ (this.#items.pop())
    item.position = -1
    if (last !== item) this.#place(last, position)
  }

  /** @param {T} item @param {number} position that is vacant */
  #place(item, position) {
    const items = this.#items
    for (;;) {
      let next = (position - 1) >> 1
      if (position === 0 || items[next].rank <= item.rank) {
        next = 2 * position + 1
        if (next + 1 < items.length && items[next + 1].rank < items[next].rank) next++
        if (next >= items.length || items[next].rank >= item.rank) break
      }
      items[position] = items[next]
      items[position].position = position
      items[next] = item
      position = next
    }
    items[position] = item
    item.position = position
  }
}

module.exports.Heap = Heap
