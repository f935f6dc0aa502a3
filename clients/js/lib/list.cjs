// A linked list for items that come and go with each operation. A Set would link its old hash
// tables to each other, so that every deleted item survived until a full garbage collection.

'use strict'

/** @template T */
class Link {
  /** @type {Link<T>} */
  previous = this
  /** @type {Link<T>} */
  next = this

  /** @param {T} item */
  constructor(item) { this.item = item }

  /** Removes the item from its list, if it is still there. */
  remove() {
    this.previous.next = this.next
    this.next.previous = this.previous
    this.previous = this
    this.next = this
  }
}

/** @template T */
class List {
  /** @type {Link<any>} */
  #ends = new Link(undefined)

  get empty() { return this.#ends.next === this.#ends }

  /** @param {T} item @returns {Link<T>} */
  add(item) {
    const link = new Link(item)
    link.previous = this.#ends.previous
    link.next = this.#ends
    link.previous.next = link
    this.#ends.previous = link
    return link
  }

  /** @returns {T[]} in the order of their addition */
  items() {
    const items = []
    for (let link = this.#ends.next; link !== this.#ends; link = link.next) items.push(link.item)
    return items
  }
}

module.exports.List = List
