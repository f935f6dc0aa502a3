// COORDD_COMPAT, which selects the behavior of release 0.2.0 where later releases contradict it.

'use strict'

const { warn } = require('./errors.cjs')

const effects = {
  'wait-timeout': 'fail during an outage',
  'close-release': 'treat close as a release',
}
const hints = new Map(Object.entries(effects).map(([setting, effect]) =>
  [setting, ` (set COORDD_COMPAT=${setting} to ${effect}, as in 0.2.0)`]))
const known = ['', 'job-orphans', 'full-window', ...Object.keys(effects)]

/** @typedef {keyof typeof effects} Setting */

/** The settings of one client. They apply only to locks: 0.2.0 had no elections or jobs. */
class Compat {
  #listed = (process.env.COORDD_COMPAT ?? '').split(',').map(name => name.trim())

  constructor() {
    for (const name of this.#listed) {
      if (known.includes(name)) continue
      warn('COORDD_COMPAT', `ignoring the unknown setting '${name}' in COORDD_COMPAT`)
    }
  }

  /** @param {Setting} setting @param {string} path */
  applies(setting, path) { return this.#listed.includes(setting) && path.startsWith('/locks/') }

  /**
   * Returns the end of a message, which names the setting if that setting would apply.
   * @param {Setting} setting @param {string} path
   */
  hint(setting, path) {
    return path.startsWith('/locks/') && hints.get(setting) || ''
  }
}

module.exports.Compat = Compat
