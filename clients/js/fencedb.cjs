// Entry point of coordd/fencedb for `require`. It shares all classes with fencedb.mjs.

'use strict'

require('./coordd.cjs') // loads the built-in modules that the library uses
const { FenceTable, FenceTableMissing, StaleFence, TransactionEnded } = require('./lib/fencedb.cjs')

module.exports = { FenceTable, FenceTableMissing, StaleFence, TransactionEnded }
