// Loads the library for an entry point.
//
// The library is CommonJS, so that `require` and `import` share one copy on every Node version.
// CommonJS that is bundled into an ES module cannot require Node's built-in modules, so each entry
// point loads them in its own syntax and passes them here.

'use strict'

const { builtins } = require('./builtins.cjs')

/** @param {import('./builtins.cjs').Builtins} modules */
function load(modules) {
  Object.assign(builtins, modules)
  const { connect, connectFromEnv } = require('./client.cjs')
  const { milliseconds } = require('./duration.cjs')
  const { Clocks, Lease } = require('./lease.cjs')
  return { ...require('./errors.cjs'), connect, connectFromEnv, Clocks, Lease, milliseconds }
}

module.exports = { load }
