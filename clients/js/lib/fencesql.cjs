// What differs between databases in the fence check. The rules are those of Go's fencedb.
//
// Statements have no parameters, because each driver has its own placeholder style. Lock names are
// encoded as numbers, and each result is one text column, which no driver converts or rounds.

'use strict'

const { crypto, util: { inspect } } = require('./builtins.cjs').builtins
const { CoorddError } = require('./errors.cjs')

/** @typedef {(sql: string) => Promise<string | undefined>} Run returns the first value as text */

/**
 * Table names are already quoted.
 * @typedef {object} Dialect
 * @property {string} delimiter of identifiers
 * @property {(table: string) => string} createStatement
 * @property {(run: Run, idle: number) => Promise<string>} [prepare] configures the connection, and
 *   returns a statement that restores its settings
 * @property {(run: Run, idle: number, isolation?: string) => Promise<string>} begin returns the
 *   mark by which isOpen identifies the transaction
 * @property {(run: Run, mark: string) => Promise<boolean>} isOpen may be called once
 * @property {(run: Run) => Promise<boolean>} inTransaction after record, whether any is open
 * @property {(run: Run, table: string, name: string, exclusive: bigint, newest: bigint,
 *   fresh: boolean) => Promise<string | undefined>} record locks the name's row, raises its numbers
 *   to at least those given, and returns "EXCLUSIVE NEWEST MATCH" from before or after the change;
 *   MATCH is 1 if the row has exactly this name. Fails if the snapshot lacks a previous holder's
 *   commit; a fresh transaction has no snapshot yet
 * @property {(run: Run, mark: string) => Promise<boolean>} [committed] after a rollback, whether
 *   the marked transaction had committed
 * @property {(run: Run) => Promise<string | undefined>} [fenceTables] lists the database's fence
 *   tables, and blocks other callers until the commit
 * @property {(error: unknown) => boolean} missing the table does not exist
 * @property {(error: unknown) => boolean} contended a conflict with another transaction
 * @property {(error: unknown) => boolean} [rolledBack] the error rolls back the whole transaction
 */

const savepoint = 'coordd_fence'

const foreignTransaction = () => new CoorddError(
  'the connection is already in a transaction: commit or roll back first, or use check in that ' +
  'transaction', { code: 'FOREIGN_TRANSACTION' })

/**
 * Matches an SQLSTATE of PostgreSQL or an error number of MySQL, also inside the error of an ORM.
 * @param {any} error @param {(string | number)[]} codes
 */
const hasCode = (error, ...codes) => [error, error?.cause, error?.original]
  .some(e => codes.includes(e?.code) || codes.includes(e?.errno))

/** @param {unknown} error @param {string[]} texts */
const hasText = (error, ...texts) => texts.some(text => String(error).includes(text))

/** @param {string} text */
const hex = text => Buffer.from(text).toString('hex')

/** @param {string} table @param {string} nameType */
const createTable = (table, nameType) => `CREATE TABLE IF NOT EXISTS ${table} (resource ` +
  `${nameType} NOT NULL PRIMARY KEY, exclusive_seen BIGINT NOT NULL, newest_seen BIGINT NOT NULL)`

/**
 * Runs a statement, and returns false if it fails with the expected error.
 * @param {Run} run @param {string} sql @param {(error: unknown) => boolean} expected
 */
async function succeeds(run, sql, expected) {
  try {
    await run(sql)
    return true
  } catch (error) {
    if (expected(error)) return false
    throw error
  }
}

const currentID = 'SELECT COALESCE(txid_current_if_assigned(), 0)::text AS result'

/** @type {Dialect} */
const postgres = {
  delimiter: '"',
  createStatement: table => createTable(table, 'VARCHAR(512) COLLATE "C"'),

  // The mark is the transaction ID: a savepoint would make every write a subtransaction. A second
  // BEGIN only causes a warning, but a transaction that has written has an ID. A server that is
  // blocked sending a long result is not idle, hence tcp_user_timeout.
  async begin(run, idle, isolation) {
    // BEGIN with a level would abort a foreign transaction, whose COMMIT then rolls back silently.
    if (isolation && await run(currentID) !== '0') throw foreignTransaction()
    await run(isolation ? `BEGIN ISOLATION LEVEL ${isolation}` : 'BEGIN')
    const timeout = 'idle_in_transaction_session_timeout'
    const mark = await run(`SELECT CASE WHEN txid_current_if_assigned() IS NOT NULL THEN 'foreign'
      ELSE concat_ws(' ', txid_current(),
      CASE WHEN current_setting('${timeout}')::interval NOT BETWEEN '1ms' AND '${idle}s'
        THEN set_config('${timeout}', '${idle}s', true) END,
      CASE WHEN (current_setting('tcp_user_timeout') || 'ms')::interval
        NOT BETWEEN '1ms' AND '${idle}s'
        THEN set_config('tcp_user_timeout', '${idle}s', true) END) END AS result`)
    if (mark === 'foreign') throw foreignTransaction()
    return String(mark).split(' ')[0]
  },
  isOpen: async (run, mark) => await run(currentID) === mark,
  inTransaction: async run => await run(currentID) !== '0',
  committed: async (run, mark) =>
    await run(`SELECT txid_status(${BigInt(mark)}) AS result`) === 'committed',

  record(run, table, name, exclusive, newest) {
    const key = `convert_from(decode('${hex(name)}', 'hex'), 'UTF8')`
    return run(`INSERT INTO ${table} AS f (resource, exclusive_seen, newest_seen)
      VALUES (${key}, ${exclusive}, ${newest}) ON CONFLICT (resource) DO UPDATE
      SET exclusive_seen = GREATEST(f.exclusive_seen, ${exclusive}),
        newest_seen = GREATEST(f.newest_seen, ${newest})
      RETURNING concat_ws(' ', exclusive_seen, newest_seen,
        (resource::text = ${key} COLLATE "C")::int) AS result`)
  },

  async fenceTables(run) {
    await run(`SELECT pg_advisory_xact_lock(${0x636f6f726464})::text AS result`) // "coordd"
    // Unlike information_schema, the catalog lists tables that the role may not access.
    return run(`SELECT COALESCE(string_agg(
        quote_ident(n.nspname) || '.' || quote_ident(c.relname), ', '), '') AS result
      FROM pg_catalog.pg_class c JOIN pg_catalog.pg_namespace n ON n.oid = c.relnamespace
      WHERE c.relkind IN ('r', 'p', 'f') AND c.relpersistence <> 't' AND 3 = (
        SELECT count(*) FROM pg_catalog.pg_attribute WHERE attrelid = c.oid
        AND attname IN ('resource', 'exclusive_seen', 'newest_seen'))`)
  },

  missing: error => hasCode(error, '42P01'),
  // A serialization failure, a deadlock, or a concurrent CREATE TABLE.
  contended: error => hasCode(error, '40001', '40P01', '23505'),
}

/** @type {Dialect} */
const mysql = {
  delimiter: '`',
  createStatement: table => `${createTable(table, 'VARBINARY(512)')} ENGINE=InnoDB`,

  // START TRANSACTION would commit an open transaction; setting the access mode fails in one.
  // MariaDB has a timeout for write transactions, and keeps its wait_timeout.
  async prepare(run, idle) {
    const prepared = await succeeds(run, `SET /*M! @@tx_read_only = @@tx_read_only, */
      /*!50720 @@transaction_read_only = @@transaction_read_only, */
      /*M!100300 @coordd_idle = @@idle_write_transaction_timeout,
      @@idle_write_transaction_timeout = CAST(LEAST(${idle}, COALESCE(
        NULLIF(@@idle_write_transaction_timeout, 0),
        NULLIF(@@idle_transaction_timeout, 0), @@wait_timeout)) AS UNSIGNED), */
      @coordd_wait = @@wait_timeout, @coordd_write = @@net_write_timeout,
      @@wait_timeout = CAST(
        LEAST(@@wait_timeout, ${idle} /*M!100300 + @@wait_timeout */) AS UNSIGNED),
      @@net_write_timeout = CAST(LEAST(@@net_write_timeout, ${idle}) AS UNSIGNED)`,
    error => hasCode(error, 1568))
    if (!prepared) throw foreignTransaction()
    return `SET /*M!100300 @@idle_write_transaction_timeout = @coordd_idle, */
      @@wait_timeout = @coordd_wait, @@net_write_timeout = @coordd_write`
  },

  async begin(run, _idle, isolation) {
    if (isolation) await run(`SET TRANSACTION ISOLATION LEVEL ${isolation}`)
    await run('START TRANSACTION')
    await run(`SAVEPOINT ${savepoint}`)
    return savepoint
  },
  isOpen: (run, mark) => succeeds(run, `RELEASE SAVEPOINT ${mark}`, error => hasCode(error, 1305)),
  async inTransaction(run) {
    await run('SAVEPOINT coordd_check') // has no effect outside a transaction
    return mysql.isOpen(run, 'coordd_check')
  },

  // InnoDB writes to a row that is newer than the snapshot without an error. Each transaction
  // therefore changes the name's row or its counter row: see docs/reference/fences.md.
  async record(run, table, name, exclusive, newest, fresh) {
    const key = `X'${hex(name)}'`
    const digest = crypto.createHash('sha256').update(name).digest('hex').slice(0, 16)
    const counter = `X'7e00${hex(digest)}'`
    const insert = `INSERT INTO ${table} (resource, exclusive_seen, newest_seen) VALUES`
    // Lock without a change, which would make the latest row visible. Create missing rows, because
    // a locking read would lock their gaps and block other names.
    const rows = fresh ? `(${key}, 0, 0)` : `(${key}, 0, 0), (${counter}, 0, 0)`
    await run(`${insert} ${rows} ON DUPLICATE KEY UPDATE newest_seen = newest_seen`)
    const row = await run(`SELECT CONCAT_WS(' ', exclusive_seen, newest_seen,
      CAST(resource AS BINARY) = ${key}) AS result
      FROM ${table} WHERE resource = ${key} FOR UPDATE`)
    if (!row?.endsWith(' 1')) return row
    const [exclusiveSeen, newestSeen] = row.split(' ').map(BigInt)
    if (newest < (exclusive ? newestSeen : exclusiveSeen)) return row
    if (!fresh) {
      const column = exclusive ? 'newest_seen' : 'exclusive_seen'
      const current = [key, counter]
        .map(resource => `SELECT ${column} FROM ${table} WHERE resource = ${resource}`)
        .map(read => `COALESCE((${read}), 0) = (${read} FOR UPDATE)`).join(' AND ')
      if (await run(`SELECT CONCAT(${current}) AS result`) !== '1') {
        throw new CoorddError(
          `the transaction's snapshot is older than the last commit under ${inspect(name)}: ` +
          'roll back, and check the fence before the first read', { code: 'OLD_SNAPSHOT' })
      }
    }
    if (newest > newestSeen || exclusive > exclusiveSeen) {
      await run(`UPDATE ${table} SET exclusive_seen = GREATEST(exclusive_seen, ${exclusive}),
        newest_seen = GREATEST(newest_seen, ${newest}) WHERE resource = ${key}`)
    } else {
      const step = exclusive ? 1 : 0
      await run(`${insert} (${counter}, ${step}, 1) ON DUPLICATE KEY UPDATE
        exclusive_seen = exclusive_seen + ${step}, newest_seen = newest_seen + 1`)
    }
    return row
  },

  missing: error => hasCode(error, 1146),
  // A row or table that is newer than the snapshot, a lock wait timeout, or a deadlock.
  contended: error => hasCode(error, 1020, 1412, 1205, 1213),
  rolledBack: error => hasCode(error, 1020, 1213),
}

/** @param {Run} run */
const tryBegin = run => succeeds(run, 'BEGIN', error => hasText(error, 'within a transaction'))

/** @type {Dialect} */
const sqlite = {
  delimiter: '"',
  createStatement: table => createTable(table, 'VARCHAR(512)'),

  // A deferred BEGIN is enough: the first access is a write, so no read lock is upgraded.
  async begin(run) {
    if (!await tryBegin(run)) throw foreignTransaction()
    await run(`SAVEPOINT ${savepoint}`)
    return savepoint
  },
  isOpen: (run, mark) =>
    succeeds(run, `RELEASE SAVEPOINT ${mark}`, error => hasText(error, 'no such savepoint')),
  async inTransaction(run) {
    if (!await tryBegin(run)) return true // SQL has no other way to query the autocommit state
    await run('ROLLBACK')
    return false
  },

  record(run, table, name, exclusive, newest) {
    // A blob cast to text would depend on the file's encoding. char takes 127 arguments.
    const points = Array.from(name, c => c.codePointAt(0))
    const parts = []
    while (points.length > 0) parts.push(`char(${points.splice(0, 100)})`)
    const key = parts.join(' || ')
    return run(`INSERT INTO ${table} AS f (resource, exclusive_seen, newest_seen)
      VALUES (${key}, ${exclusive}, ${newest}) ON CONFLICT (resource) DO UPDATE
      SET exclusive_seen = MAX(exclusive_seen, ${exclusive}),
        newest_seen = MAX(newest_seen, ${newest})
      RETURNING exclusive_seen || ' ' || newest_seen || ' '
        || (hex(resource) = hex(${key})) AS result`)
  },

  missing: error => hasText(error, 'no such table'),
  contended: error => hasText(error, 'database is locked', 'table is locked', 'schema is locked'),
}

const dialects = new Map(Object.entries({ postgres, mysql, mariadb: mysql, sqlite }))

module.exports = { dialects, foreignTransaction, postgres, sqlite }
