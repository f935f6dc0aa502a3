// Where the page is: everything that a link has to say, in the URL's fragment. A secret is never part of it.

/**
 * @typedef {object} Place
 * @property {string} view locks, elections, sessions or sequences
 * @property {string} name the lock or election that is looked at; "": the list
 * @property {string} namespace "": the default one
 * @property {string} find what names begin with
 * @property {string} order
 * @property {string} page the token of the page; "": the first one
 * @property {number} skipped how many come before that page
 */

export const views = ['locks', 'elections', 'sessions', 'sequences']

/** @param {string} hash @returns {Place} */
export function parse(hash) {
  const [path, query] = cut(hash.replace(/^#?\/?/, ''), '?')
  const [view, name] = cut(path, '/')
  const q = new URLSearchParams(query)
  return {
    view: views.includes(view) ? view : 'locks', name: decoded(name), namespace: q.get('namespace') ?? '', find: q.get('find') ?? '',
    order: q.get('order') ?? '', page: q.get('page') ?? '', skipped: Number(q.get('skipped')) || 0,
  }
}

/**
 * link writes a place; what is not said is left out.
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
    return s // somebody wrote the link by hand
  }
}
