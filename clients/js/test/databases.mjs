// Database connections for the fence tests. FENCEDB_POSTGRES is the port of a PostgreSQL server and
// FENCEDB_MYSQL the socket of a MariaDB server. A connection uses the package pg or mysql if it is
// installed, and otherwise the database's command-line client.

import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { createRequire } from 'node:module'
import { createInterface } from 'node:readline'
import { promisify } from 'node:util'

const { FENCEDB_POSTGRES: port, FENCEDB_MYSQL: socketPath } = process.env

export const dialects = ['sqlite', ...port ? ['postgres'] : [], ...socketPath ? ['mysql'] : []]

function load(name) {
  try {
    return createRequire(import.meta.url)(name)
  } catch (error) {
    if (error.code !== 'MODULE_NOT_FOUND') throw error
    return undefined
  }
}

/** Keeps one client process, and so one connection. `echo` is its command that prints a line. */
function commandLine(command, echo) {
  const child = spawn('sh', ['-c', 'exec "$@" 2>&1', 'sh', ...command])
  child.stdin.on('error', () => {}) // query reports the exit
  const closed = once(child, 'close')
  const lines = createInterface({ input: child.stdout })[Symbol.asyncIterator]()
  return {
    driver: command[0],
    async query(sql) {
      child.stdin.write(`${sql};\n${echo} end-of-result\n`)
      const output = []
      for (;;) {
        const { value, done } = await lines.next()
        if (done) throw new Error(`${command[0]} exited: ${output.join('\n')}`)
        if (value === 'end-of-result') break
        output.push(value)
      }
      const failure = /^(?:ERROR: +(\w{5}):|ERROR (\d+)|(?:Parse|Runtime) error).*/m
        .exec(output.join('\n'))
      if (failure) {
        throw Object.assign(new Error(failure[0]), { code: failure[1], errno: Number(failure[2]) })
      }
      return output.map(result => ({ result }))
    },
    async close() {
      child.stdin.end()
      await closed
    },
  }
}

/** Returns `{ driver, query, close }`. The database is a file for SQLite. */
export async function open(dialect, database) {
  if (dialect === 'sqlite') return commandLine(['sqlite3', '-batch', database], '.print')
  if (dialect === 'postgres') {
    const pg = load('pg')
    if (!pg) {
      return commandLine(['psql', '-XAtq', '-v', 'VERBOSITY=verbose',
        `host=127.0.0.1 port=${port} user=root dbname=${database} client_encoding=UTF8`], '\\echo')
    }
    const client = new pg.Client({ host: '127.0.0.1', port, user: 'root', database })
    client.on('error', () => {}) // the next query reports a disconnect
    await client.connect()
    const ended = new Promise(resolve => client.once('end', resolve))
    // In pg 8.8, end never settles if the server has already closed the connection.
    const close = () => Promise.race([ended, client.end()])
    return { driver: 'pg', query: sql => client.query(sql), close }
  }
  const mysql = load('mysql')
  if (!mysql) {
    return commandLine(['mariadb', '--no-defaults', '-BNrnf', '--comments', '--skip-reconnect',
      '--default-character-set=utf8mb4', '-S', socketPath, '-u', 'root', database], 'system echo')
  }
  const client = mysql.createConnection({ socketPath, user: 'root', database, charset: 'utf8mb4' })
  client.on('error', () => {})
  const query = promisify(client.query).bind(client)
  return { driver: 'mysql', query, close: async () => client.destroy() }
}
