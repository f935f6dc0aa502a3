// The login. It stays in this tab until the tab is closed, and is sent only in a header, to the
// node that served the page.

// One origin may serve the consoles of several clusters under different paths, and each has its own login.
const key = `coordd.login ${location.pathname}`

/** @typedef {{name: string, header: string}} Login */

/** @returns {Login | null} */
export const login = () => JSON.parse(sessionStorage.getItem(key) ?? 'null')

/** @returns {Record<string, string>} */
export function authorization() {
  const who = login()
  return who ? { Authorization: who.header } : {}
}

/** @param {Login} who */
export function saveLogin(who) {
  sessionStorage.setItem(key, JSON.stringify(who))
}

export function logOut() {
  sessionStorage.removeItem(key)
}
