// Routing. The URL fragment holds the whole view state, and never a secret.

/**
 * @typedef {object} Place
 * @property {string} view one of views
 * @property {string} name the selected lock, election, job, shard group or session ID, or "" for the list
 * @property {string} namespace "": the default one
 * @property {string} find the search text
 * @property {string} order
 * @property {string} state the filter of the list of jobs or shard groups
 * @property {string} page the page token, or "" for the first page
 * @property {number} skipped the number of rows before this page
 */

export const views = ['locks', 'elections', 'jobs', 'shards', 'sessions', 'sequences', 'events']

/** @param {string} hash @returns {Place} */
export function parse(hash) {
  const [path, query] = cut(hash.replace(/^#?\/?/, ''), '?')
  const [view, name] = cut(path, '/')
  const q = new URLSearchParams(query)
  return {
    view: views.includes(view) ? view : 'locks', name: decoded(name), namespace: q.get('namespace') ?? '', find: q.get('find') ?? '',
    order: q.get('order') ?? '', state: q.get('state') ?? '', page: q.get('page') ?? '', skipped: Number(q.get('skipped')) || 0,
  }
}

/**
 * link returns the URL fragment of a place, omitting empty fields.
 * @param {Partial<Place>} place
 */
export function link({ view = 'locks', name = '', ...rest }) {
  const q = new URLSearchParams(Object.entries(rest).flatMap(([k, v]) => v ? [[k, String(v)]] : []))
  return `#/${view}${name && `/${encodeURIComponent(name)}`}${`${q}` && `?${q}`}`
}

/** @param {string} s @param {string} by @returns {[string, string]} */
function cut(s, by) {
  const i = s.indexOf(by)
  return i < 0 ? [s, ''] : [s.slice(0, i), s.slice(i + 1)]
}

/** @param {string} s */
function decoded(s) {
  try {
    return decodeURIComponent(s)
  } catch {
    return s // a hand-written link
  }
}
