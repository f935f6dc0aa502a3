// Database connections for the fence tests. FENCEDB_POSTGRES is the port of a PostgreSQL server and
// FENCEDB_MYSQL the socket of a MariaDB server; their drivers must be in NODE_PATH.
//
// No connection has an error listener, because a fenced transaction must provide its own.

import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { createRequire, isBuiltin } from 'node:module'
import { createInterface } from 'node:readline'
import { promisify } from 'node:util'

const load = createRequire(import.meta.url)
const { FENCEDB_POSTGRES: port, FENCEDB_MYSQL: socketPath } = process.env

/** The available drivers. sqlite3 is the command. */
export const dialectOf = {
  sqlite3: 'sqlite',
  ...isBuiltin('node:sqlite') && { 'node:sqlite': 'sqlite' },
  ...port && { pg: 'postgres' },
  ...socketPath && { mysql: 'mysql', mysql2: 'mysql', 'mysql2/promise': 'mysql' },
}

/** Keeps one process, and so one connection. */
function sqliteCommand(file) {
  const child = spawn('sh', ['-c', 'exec sqlite3 -batch "$1" 2>&1', 'sh', file])
  child.stdin.on('error', () => {}) // query reports the exit
  const closed = once(child, 'close')
  const lines = createInterface({ input: child.stdout })[Symbol.asyncIterator]()
  return {
    async query(sql) {
      child.stdin.write(`${sql};\n.print end-of-result\n`)
      const output = []
      for (;;) {
        const { value, done } = await lines.next()
        if (done) throw new Error(`sqlite3 exited: ${output.join('\n')}`)
        if (value === 'end-of-result') break
        output.push(value)
      }
      const failure = output.find(line => /^(Parse|Runtime) error/.test(line))
      if (failure) throw new Error(failure)
      return output.map(result => ({ result }))
    },
    async close() {
      child.stdin.end()
      await closed
    },
  }
}

function sqliteModule(file) {
  const db = new (load('node:sqlite').DatabaseSync)(file)
  return { query: async sql => db.prepare(sql).all(), close: () => db.close() }
}

const address = (driver, database) => driver === 'pg'
  ? { host: '127.0.0.1', port, user: 'root', database }
  : { socketPath, user: 'root', database, charset: 'utf8mb4' }

function wrap(driver, connection, close) {
  async function query(sql) {
    if (driver === 'pg') return (await connection.query(sql)).rows
    if (driver === 'mysql2/promise') return (await connection.query(sql))[0]
    return promisify(connection.query).call(connection, sql)
  }
  return { connection, query, close }
}

/**
 * Returns `{ connection, query, close }`, where `query` returns the rows. For SQLite, the database
 * is a file, and there is no connection object.
 */
export async function open(driver, database, options) {
  if (driver === 'sqlite3') return sqliteCommand(database)
  if (driver === 'node:sqlite') return sqliteModule(database)
  const config = { ...address(driver, database), ...options }
  if (driver !== 'pg') {
    const connection = await load(driver).createConnection(config)
    if (driver === 'mysql2') await once(connection, 'connect') // destroy fails in the handshake
    return wrap(driver, connection, () => connection.destroy())
  }
  const client = new (load('pg').Client)(config)
  await client.connect()
  const ended = new Promise(resolve => client.once('end', resolve))
  // In pg 8.8, end never settles if the server has already closed the connection.
  return wrap(driver, client, () => Promise.race([ended, client.end()]))
}

/** Returns the driver's pool, and the equivalent of `open` for its connections. */
export function createPool(driver, database) {
  const config = address(driver, database)
  const pool = driver === 'pg' ? new (load('pg').Pool)(config) : load(driver).createPool(config)
  function connect() {
    if (driver === 'pg') return pool.connect()
    if (driver === 'mysql2/promise') return pool.getConnection()
    return promisify(pool.getConnection).call(pool)
  }
  async function acquire() {
    const connection = await connect()
    return wrap(driver, connection, () => connection.release())
  }
  return { pool, acquire }
}
