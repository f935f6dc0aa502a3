// Node's built-in modules, which loader.cjs fills in before it loads the library.

'use strict'

/**
 * @typedef {object} Builtins
 * @property {typeof import('node:async_hooks')} asyncHooks
 * @property {typeof import('node:crypto')} crypto
 * @property {typeof import('node:dns')} dns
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

module.exports = { builtins }
