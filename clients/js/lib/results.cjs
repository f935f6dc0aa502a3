// Converts the documents of responses to the objects that callers receive.

'use strict'

/** @param {unknown} value a 64-bit number, which responses carry as a string */
const isInteger = value => typeof value === 'string' && /^-?\d+$/.test(value)

/** @param {unknown} value */
function jsonValue(value) {
  if (typeof value === 'bigint') return String(value)
  return value instanceof Uint8Array ? Buffer.from(value).toString('base64') : value
}

/** @this {object} */
function toJSON() {
  return Object.fromEntries(Object.entries(this).map(([key, value]) => [key, jsonValue(value)]))
}

/**
 * Makes JSON.stringify write the object's BigInts as decimal strings and its bytes in base64.
 * @template {object} T @param {T} object @returns {T}
 */
const serializable = object => Object.defineProperty(object, 'toJSON', { value: toJSON })

/** @param {Buffer} bytes @returns {string | null} null unless the bytes are valid UTF-8 */
function textOf(bytes) {
  const text = bytes.toString('utf8')
  return bytes.equals(Buffer.from(text)) ? text : null
}

/** @param {any} lock @returns {import('../coordd.cjs').LockInfo} */
function lockInfoOf(lock) {
  const holders = lock.holders.map((/** @type {any} */ holder) => serializable({
    owner: holder.owner,
    fence: BigInt(holder.fence),
    mode: holder.mode,
    count: Number(holder.count),
    metadata: holder.metadata,
    expiresIn: parseFloat(holder.expires_in),
  }))
  return { name: lock.name, state: lock.state, holders, waiting: Number(lock.waiting) }
}

/** @param {any} leader a leader or a transition @returns {import('../coordd.cjs').Leader | null} */
function leaderOf(leader) {
  if (!leader || leader.fence === '0') return null
  const value = Buffer.from(leader.value ?? '', 'base64')
  const fence = BigInt(leader.fence)
  return serializable({ owner: leader.owner, fence, value, text: textOf(value) })
}

/** @param {any} mark @returns {import('../coordd.cjs').Mark | null} */
function markOf(mark) {
  if (!mark) return null
  return serializable({
    owner: mark.owner,
    fence: BigInt(mark.fence),
    doneAt: new Date(mark.done_at),
    expiresIn: parseFloat(mark.expires_in),
  })
}

module.exports = { isInteger, leaderOf, lockInfoOf, markOf, serializable, textOf }
