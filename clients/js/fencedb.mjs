// Entry point of coordd/fencedb for `import`. It shares all classes with fencedb.cjs.

import './coordd.mjs' // loads the built-in modules that the library uses
import fencedb from './lib/fencedb.cjs'

export const { FenceTable, FenceTableMissing, StaleFence, TransactionEnded } = fencedb
