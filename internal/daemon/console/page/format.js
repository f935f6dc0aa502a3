// Human-readable numbers, sizes and times.

const grouped = new Intl.NumberFormat('en')

/**
 * seconds parses a duration such as "1.5s".
 * @param {string | undefined} text
 */
export const seconds = text => Number.parseFloat(text ?? '0') || 0

/**
 * between returns the seconds between two cluster times, which may be too large for a Number.
 * @param {string} from @param {string} to
 */
export const between = (from, to) => Number(BigInt(to) - BigInt(from)) / 1e9

/**
 * count formats an integer, which may be a 64-bit value in a string.
 * @param {string | number} n
 */
export const count = n => grouped.format(BigInt(n))

/**
 * about formats a number, abbreviating very large values.
 * @param {string} n of 64 bits
 */
export const about = n => n.length > 12 ? `${n[0]}.${n[1]}·10${superscript(n.length - 1)}` : count(n)

/** @param {number} n */
const superscript = n => [...String(n)].map(d => '⁰¹²³⁴⁵⁶⁷⁸⁹'[Number(d)]).join('')

/**
 * plural formats "1 member", "2 members".
 * @param {number} n @param {string} thing
 */
export const plural = (n, thing) => `${count(n)} ${thing}${n === 1 ? '' : 's'}`

/**
 * listed formats "a, b and c".
 * @param {string[]} items
 */
export const listed = items => items.length < 2 ? items.join('') : `${items.slice(0, -1).join(', ')} and ${items.at(-1)}`

/**
 * span formats a long duration: "12 s", "3 min 4 s", "2 d 5 h".
 * @param {number} s
 */
export function span(s) {
  s = Math.max(0, Math.floor(s))
  const units = /** @type {const} */ ([['d', 86400], ['h', 3600], ['min', 60], ['s', 1]])
  const first = units.findIndex(([, size]) => s >= size)
  if (first < 0) return '0 s'
  return units.slice(first, first + 2).map(([unit, size]) => {
    const n = Math.floor(s / size)
    s -= n * size
    return n > 0 ? `${n} ${unit}` : ''
  }).filter(Boolean).join(' ')
}

/**
 * quick formats a short duration: "58 µs", "1.2 ms".
 * @param {number} s
 */
export function quick(s) {
  if (s < 1e-3) return `${Math.round(s * 1e6)} µs`
  return s < 1 ? `${(s * 1e3).toPrecision(s < 0.1 ? 2 : 3)} ms` : `${s.toFixed(1)} s`
}

/** @param {string | number} n */
export function bytes(n) {
  let v = Number(n)
  for (const unit of ['B', 'KiB', 'MiB', 'GiB']) {
    if (v < 1024) return `${v < 10 && unit !== 'B' ? v.toFixed(1) : Math.round(v)} ${unit}`
    v /= 1024
  }
  return `${v.toFixed(1)} TiB`
}

/**
 * timeOfDay formats a time in the local time zone.
 * @param {Date} d
 */
export const timeOfDay = d => d.toLocaleTimeString('en-GB')

/**
 * dateAndTime is like timeOfDay, and adds the date unless it is today.
 * @param {Date} d
 */
export const dateAndTime = d => d.toDateString() === new Date().toDateString() ? timeOfDay(d) : `${d.toLocaleDateString('en-GB', { day: 'numeric', month: 'short' })} ${timeOfDay(d)}`

/**
 * readable decodes base64 as text, or returns the length if the data is binary.
 * @param {string} base64
 */
export function readable(base64) {
  const raw = Uint8Array.from(atob(base64), c => c.charCodeAt(0))
  try {
    const text = new TextDecoder('utf-8', { fatal: true }).decode(raw)
    if (!/[\u0000-\u0008\u000e-\u001f]/.test(text)) return text
  } catch { /* binary data */ }
  return plural(raw.length, 'byte')
}

/**
 * quote quotes a name as a shell argument.
 * @param {string} name
 */
export const quote = name => /^[\w@%+=:,./-]+$/.test(name) ? name : `'${name.replaceAll("'", "'\\''")}'`
