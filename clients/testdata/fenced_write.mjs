// Makes one fenced write for pkg/client/fencedb's tests: DIALECT DATABASE NAME FENCE MODE.

import { FenceTable, StaleFence } from '../js/fencedb.mjs'
import { open } from '../js/test/databases.mjs'

const [dialect, database, name, fence, mode] = process.argv.slice(2)
const driver = { sqlite: 'sqlite3', postgres: 'pg', mysql: 'mysql2' }[dialect]
const { query, close } = await open(driver, database)
try {
  await new FenceTable(dialect).transaction(query, { name, fence: BigInt(fence), mode },
    () => query(`INSERT INTO log SELECT COUNT(*), '${mode} ${fence}' FROM log`))
  console.log('written')
} catch (error) {
  if (!(error instanceof StaleFence)) throw error
  console.log(`stale ${error.seen}`)
} finally {
  await close()
}
