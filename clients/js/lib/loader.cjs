// Loads the library for an entry point.
//
// The library is CommonJS, so that `require` and `import` share one copy on every Node version.
// CommonJS that is bundled into an ES module cannot require Node's built-in modules, so each entry
// point loads them in its own syntax and passes them here.

'use strict'

/**
 * @typedef {object} Builtins
 * @property {typeof import('node:crypto')} crypto
 * @property {typeof import('node:events')} events
 * @property {typeof import('node:fs')} fs
 * @property {typeof import('node:net')} net
 * @property {typeof import('node:os')} os
 * @property {typeof import('node:path')} path
 * @property {typeof import('node:perf_hooks')} perfHooks
 * @property {typeof import('node:timers')} timers
 * @property {typeof import('node:tls')} tls
 * @property {typeof import('node:util')} util
 * @property {typeof import('node:vm')} vm
 */

const builtins = /** @type {Builtins} */ ({})

/** @param {Builtins} modules */
function load(modules) {
  Object.assign(builtins, modules)
  const { connect } = require('./client.cjs')
  const { milliseconds } = require('./duration.cjs')
  const { Clocks, Lease } = require('./lease.cjs')
  return { ...require('./errors.cjs'), connect, Clocks, Lease, milliseconds }
}

module.exports = { builtins, load }
