// The SQL fence check. fencedb.d.cts describes the API.

'use strict'

const { checkFunction, checkOptions, rejectUnknown } = require('./arguments.cjs')
const { util: { inspect } } = require('./builtins.cjs').builtins
const { monotonic, sleep } = require('./clock.cjs')
const { parseDuration } = require('./duration.cjs')
const { CoorddError, LockLost, hasCode, nameErrors } = require('./errors.cjs')
const { dialects, foreignTransaction, postgres, sqlite } = require('./fencesql.cjs')

/** @typedef {import('../fencedb.cjs').Query} Query */
/** @typedef {Query | import('../fencedb.cjs').Connection} Database */
/** @typedef {import('../fencedb.cjs').TransactionOptions} TransactionOptions */
/** @typedef {import('../fencedb.cjs').Hold & { check?(): void, remaining?(): number }} Hold */
/** @typedef {import('./fencesql.cjs').Dialect} Dialect */

const isolationLevels = ['READ UNCOMMITTED', 'READ COMMITTED', 'REPEATABLE READ', 'SERIALIZABLE']
const retryTime = 60_000

class StaleFence extends LockLost {}
class FenceTableMissing extends CoorddError {}
class TransactionEnded extends CoorddError {}
nameErrors({ StaleFence, FenceTableMissing, TransactionEnded })

/** @param {unknown} [cause] */
const endedEarly = cause => new TransactionEnded(
  'the fenced transaction ended early, so writes may have committed unfenced: check the data, ' +
  'and remove the statement that ends the transaction', { code: 'TRANSACTION_ENDED', cause })

/** @param {string} what @param {unknown} value @param {number} limit in bytes */
function validName(what, value, limit) {
  if (typeof value !== 'string' || value === '' || value.includes('\0') ||
      /\p{Surrogate}/u.test(value) || Buffer.byteLength(value) > limit) {
    throw new TypeError(
      `invalid ${what} ${inspect(value)}: must be 1 to ${limit} bytes of UTF-8 without NUL`)
  }
  return value
}

/** @param {any} db @returns {Query} */
function queryFunction(db) {
  if (typeof db === 'function') return db
  const has = (/** @type {string} */ method) => typeof db?.[method] === 'function'
  const pool = has('getConnection') || db?.totalCount !== undefined
  if (pool || !['query', 'on', 'removeListener', 'end'].every(has)) {
    throw new TypeError('invalid query: must be a function or one connection of pg, mysql or ' +
      'mysql2, not a pool')
  }
  if (!has('promise') && !has('statistics')) return sql => db.query(sql)
  return sql => new Promise((resolve, reject) => { // the callback API of mysql2 or mysql
    db.query(sql, (/** @type {unknown} */ error, /** @type {unknown} */ rows) =>
      error ? reject(error) : resolve(rows))
  })
}

/** @type {WeakSet<object>} */
const busyConnections = new WeakSet()

/**
 * Reserves the connection, because MySQL merges two transactions that begin concurrently.
 *
 * The idle timeout makes the server disconnect. Drivers report that as an error event, which ends
 * the process unless the connection has a listener.
 * @param {Database} db @param {() => Promise<unknown>} body
 */
async function withConnection(db, body) {
  if (typeof db === 'function') return body()
  // Each call of promise() in mysql2 returns a new wrapper of the same connection.
  const inner = Reflect.get(db, 'connection')
  const key = typeof inner?.promise === 'function' ? inner : db
  if (busyConnections.has(key)) throw foreignTransaction()
  busyConnections.add(key)
  /** @type {unknown} */
  let disconnect
  const listener = (/** @type {unknown} */ error) => { disconnect ??= error }
  db.on('error', listener)
  try {
    return await body()
  } catch (error) {
    // The errors of later statements omit the server's reason.
    if (disconnect && error instanceof Error && error !== disconnect && !('cause' in error)) {
      Reflect.set(error, 'cause', disconnect)
    }
    throw error
  } finally {
    busyConnections.delete(key)
    if (!disconnect) db.removeListener('error', listener) // pg reports one disconnect twice
  }
}

/** The check of one hold on one connection. */
class Check {
  /**
   * @param {Dialect} dialect @param {string} table @param {Query} query @param {Hold} lock
   * @param {string} [name]
   */
  constructor(dialect, table, query, lock, name) {
    const given = lock?.fence
    const fence = typeof given === 'string' && /^\d+$/.test(given) ? BigInt(given) : given
    const integer = typeof fence === 'bigint' || Number.isInteger(fence)
    // A larger number would reject every holder permanently.
    if (!integer || Number(fence) < 1 || Number(fence) >= 2 ** 53) {
      throw new TypeError(`invalid fence ${inspect(given)}: must be an integer from 1 to 2^53 - 1`)
    }
    if (lock.mode !== 'EXCLUSIVE' && lock.mode !== 'SHARED') {
      throw new TypeError(
        `cannot fence a hold of mode ${inspect(lock.mode)}: must be EXCLUSIVE or SHARED`)
    }
    this.dialect = dialect
    this.table = table
    this.lock = lock
    this.name = validName('lock name', name ?? lock.name, 512)
    this.fence = BigInt(fence)
    /** @type {import('./fencesql.cjs').Run} */
    this.run = async sql => {
      /** @type {any} */
      const result = await query(sql)
      let value = result?.rows ?? result
      while (value && typeof value === 'object' && !(value instanceof Uint8Array)) {
        value = Object.values(value)[0]
      }
      if (value instanceof Uint8Array) return String.fromCharCode(...value)
      return value === undefined || value === null ? undefined : String(value)
    }
  }

  requireHeld() {
    try {
      this.lock.check?.()
    } catch (cause) {
      throw this.stale(/** @type {Error} */ (cause).message, cause)
    }
  }

  /** @param {string} reason @param {unknown} [cause] */
  stale(reason, cause) {
    return new StaleFence(`fence ${this.fence} of ${inspect(this.name)} is stale: ${reason}`,
      { code: 'STALE_FENCE', cause })
  }

  /** @param {string} reason @param {unknown} [cause] */
  missing(reason, cause) {
    return new FenceTableMissing(
      `the fence table is missing${reason}; create it with: ` +
      this.dialect.createStatement(this.table), { code: 'NO_FENCE_TABLE', cause })
  }

  /** @param {boolean} fresh whether the transaction has read nothing yet */
  async pass(fresh) {
    const { dialect, table, run, name, fence } = this
    this.requireHeld()
    const shared = this.lock.mode === 'SHARED'
    const recorded = dialect.record(run, table, name, shared ? 0n : fence, fence, fresh)
    const row = await recorded.catch(error => {
      throw dialect.missing(error) ? this.missing('', error) : error
    })
    const [, exclusive, newest] = /^(\d+) (\d+) 1$/.exec(row ?? '') ?? []
    if (newest === undefined) {
      throw new CoorddError(
        `the fence table returned no row for exactly ${inspect(name)}: the query function must ` +
        `return the rows, and the columns must be as in: ${dialect.createStatement(table)}`,
        { code: 'BAD_FENCE_TABLE' })
    }
    if (!await dialect.inTransaction(run)) {
      throw new TransactionEnded(
        'the connection is not in a transaction, so its writes are unfenced: begin one before ' +
        'the check, and query one connection, not a pool', { code: 'TRANSACTION_ENDED' })
    }
    const seen = BigInt(shared ? exclusive : newest)
    if (fence < seen) {
      throw Object.assign(this.stale(`the database has seen fence ${seen}`), { seen })
    }
    this.requireHeld() // the wait for the row may have been long
  }
}

class Transaction {
  mark = ''
  /** @type {string | undefined} */
  restore
  deadline = monotonic() + retryTime

  /** @param {Check} check @param {TransactionOptions} options */
  constructor(check, { isolation, idleTimeout, ...rest }) {
    rejectUnknown(rest)
    this.check = check
    this.dialect = check.dialect
    this.run = check.run
    this.isolation = isolation === undefined ? undefined : String(isolation).toUpperCase()
    if (this.isolation !== undefined && !isolationLevels.includes(this.isolation)) {
      throw new TypeError(
        `invalid isolation ${inspect(isolation)}: must be one of ${isolationLevels.join(', ')}`)
    }
    // Little of the lease may be left just before a renewal.
    const idle = idleTimeout === undefined
      ? Math.max(5, check.lock.remaining?.() ?? 15)
      : parseDuration('idleTimeout', idleTimeout) / 1000
    if (!(idle > 0)) throw new TypeError(`invalid idleTimeout ${idleTimeout}: must be positive`)
    this.idle = Math.ceil(Math.min(idle, 86400))
  }

  /** Retries until a transaction has passed the check. The caller's function has not run yet. */
  async enter() {
    /** @type {FenceTableMissing | undefined} */
    let missing
    for (let create = false; ;) {
      this.check.requireHeld()
      try {
        if (create) missing = await this.createTable()
        create = false
        return await this.attempt(this.isolation, () => this.check.pass(true))
      } catch (error) {
        if (!(error instanceof FenceTableMissing)) await this.backoffOrThrow(error)
        else if (missing) throw missing
        else create = true
      }
    }
  }

  /** @param {unknown} error */
  async backoffOrThrow(error) {
    if (error instanceof CoorddError || !this.dialect.contended(error) ||
        monotonic() >= this.deadline) throw error
    await sleep(20)
  }

  /**
   * Begins a transaction, which stays open unless `body` fails.
   * @param {string | undefined} isolation @param {() => Promise<void>} body
   */
  async attempt(isolation, body) {
    try {
      this.restore = await this.dialect.prepare?.(this.run, this.idle)
      this.mark = await this.dialect.begin(this.run, this.idle, isolation)
      await body()
    } catch (error) {
      if (!hasCode(error, 'FOREIGN_TRANSACTION')) await this.rollBack()
      throw error
    }
  }

  /** Returns the error to throw if the table is still missing: others may create it too. */
  async createTable() {
    const { dialect, run, check } = this
    /** @type {string | undefined} */
    let others
    try {
      // READ COMMITTED shows a table that was created during the wait for the advisory lock.
      await this.attempt('READ COMMITTED', async () => {
        // Each role can have its own search path, and two tables do not fence each other.
        if (check.table === 'fences') others = await dialect.fenceTables?.(run)
        if (!others) await run(dialect.createStatement(check.table))
        await run('COMMIT')
      })
    } catch (error) {
      if (dialect.contended(error)) throw error
      return check.missing(` and could not be created (${error})`, error)
    }
    await this.restoreSettings()
    if (!others) return check.missing('')
    return new FenceTableMissing(
      `the fence table is missing, but the database has fences in ${others}. A second table ` +
      'would let stale holders write: pass schema and table', { code: 'NO_FENCE_TABLE' })
  }

  /** @param {unknown} [cause] the error of the caller's function */
  async isOpen(cause) {
    try {
      return await this.dialect.isOpen(this.run, this.mark)
    } catch (probeError) { // the connection is lost, or a statement failed in PostgreSQL
      const error = cause ?? probeError
      // A holder that resumes after a pause sees only a disconnect.
      if (!await this.rollBack()) this.check.requireHeld()
      else if (await this.dialect.committed?.(this.run, this.mark)) throw endedEarly(error)
      throw error
    }
  }

  /**
   * Rolls back, and returns the error to throw.
   * @param {unknown} error of the caller's function
   */
  async abort(error) {
    const open = await this.isOpen(error) // before the rollback, which destroys the evidence
    await this.rollBack()
    return open || this.dialect.rolledBack?.(error) ? error : endedEarly(error)
  }

  async commit() {
    const open = await this.isOpen()
    this.deadline = monotonic() + retryTime
    try {
      if (!open) throw endedEarly()
      for (;;) {
        this.check.requireHeld()
        try {
          await this.run('COMMIT')
          break
        } catch (error) {
          // Only SQLite keeps the transaction open after a COMMIT that readers block.
          if (this.dialect !== sqlite) throw error
          await this.backoffOrThrow(error)
        }
      }
    } catch (error) {
      await this.rollBack()
      throw error
    }
    await this.restoreSettings()
  }

  /** Returns false if the connection is lost, or if SQLite has already ended the transaction. */
  async rollBack() {
    const done = await this.run('ROLLBACK').then(() => true, () => false)
    await this.restoreSettings()
    return done
  }

  async restoreSettings() {
    const restore = this.restore
    this.restore = undefined
    // This fails only on a lost connection, which must not hide the transaction's result.
    if (restore) await this.run(restore).catch(() => {})
  }
}

class FenceTable {
  #dialect
  #table = 'fences'

  /** @param {string} dialect @param {import('../fencedb.cjs').TableOptions} options */
  constructor(dialect, options = {}) {
    checkOptions(options)
    const { schema, table, ...rest } = options
    rejectUnknown(rest)
    const found = dialects.get(dialect)
    if (!found) {
      throw new TypeError(
        `invalid dialect ${inspect(dialect)}: must be one of ${[...dialects.keys()].join(', ')}`)
    }
    this.#dialect = found
    if (schema !== undefined) {
      const limit = found === postgres ? 63 : 512 // PostgreSQL truncates longer names
      const quote = found.delimiter
      this.#table = Object.entries({ schema, table: table ?? 'fences' })
        .map(([what, name]) => validName(what, name, limit))
        .map(name => quote + name.replaceAll(quote, quote + quote) + quote).join('.')
    } else if (table !== undefined) {
      throw new TypeError(`table ${inspect(table)} has no schema: pass one, such as public or main`)
    }
  }

  createStatement() {
    return this.#dialect.createStatement(this.#table)
  }

  /** @param {Database} db @param {Hold} lock @param {{ name?: string }} options */
  async check(db, lock, options = {}) {
    checkOptions(options)
    const { name, ...rest } = options
    rejectUnknown(rest)
    await new Check(this.#dialect, this.#table, queryFunction(db), lock, name).pass(false)
  }

  /**
   * @param {Database} db @param {Hold} lock @param {TransactionOptions | (() => unknown)} options
   * @param {() => unknown} [fn]
   */
  async transaction(db, lock, options = {}, fn) {
    if (typeof options === 'function') [options, fn] = [{}, options]
    checkOptions(options)
    checkFunction('transaction', fn)
    const { name, ...rest } = options
    const check = new Check(this.#dialect, this.#table, queryFunction(db), lock, name)
    const transaction = new Transaction(check, rest)
    return withConnection(db, async () => {
      await transaction.enter()
      let result
      try {
        result = await fn?.()
      } catch (error) {
        throw await transaction.abort(error)
      }
      await transaction.commit()
      return result
    })
  }
}

module.exports = { FenceTable, StaleFence, FenceTableMissing, TransactionEnded }
