// The rules that the list of sequences and the overview share.

/** @typedef {import('./types').Sequence} Sequence */

/** nearEnd is the threshold of the alert CoorddSequenceNearEnd, in percent. */
const nearEnd = 10

/**
 * percentLeft returns the remaining part of a sequence.
 * @param {Sequence} s
 */
export function percentLeft(s) {
  const all = (BigInt(s.max) - BigInt(s.min)) / BigInt(s.step) // negative steps count down
  const left = Number(BigInt(s.remaining) * 1000n / ((all < 0n ? -all : all) + 1n)) / 10
  return left >= 99.9 ? 100 : left
}

/** @param {Sequence} s */
export const isNearEnd = s => !s.cycle && percentLeft(s) < nearEnd
