/**
 * Makes an SQL database reject the writes of a holder that has lost its lock. The table and the
 * rules are those of the Go and Python clients: see docs/fences.md.
 *
 *     import { FenceTable } from 'coordd/fencedb'
 *     const fences = new FenceTable('postgres')
 *     await fences.transaction(db, lock, () => db.query('UPDATE …'))
 */

import { CoorddError, LockLost } from './coordd.cjs'

/**
 * Runs one statement without parameters, and returns its rows: an array, `{ rows }` as in pg, or
 * `[rows, fields]` as in mysql2. It must use one connection that nothing else uses, never a pool.
 * The caller must handle that connection's `error` event.
 */
export type Query = (sql: string) => unknown

/** One connection of pg, mysql or mysql2. `transaction` handles its `error` event. */
export interface Connection {
  query(sql: string): unknown
  on(event: 'error', listener: (error: unknown) => void): unknown
  removeListener(event: 'error', listener: (error: unknown) => void): unknown
}

/** A lock, or a fence without its lock, such as one from a request. Semaphores are rejected. */
export interface Hold {
  readonly name: string
  /** A string is decimal, as in the JSON form of a lock. */
  readonly fence: bigint | number | string
  readonly mode: 'EXCLUSIVE' | 'SHARED' | 'SEMAPHORE'
}

export interface TableOptions {
  /**
   * A schema in PostgreSQL, a database in MySQL, `main` or an attached database in SQLite.
   * Without it the table is `fences`, wherever the connection finds that name.
   */
  schema?: string | undefined
  /** Another name than `fences`; requires `schema`. Pass both without quotes. */
  table?: string | undefined
}

export interface CheckOptions {
  /** Selects another row than the lock's name. */
  name?: string | undefined
}

export interface TransactionOptions extends CheckOptions {
  /** The default is the connection's. */
  isolation?: 'READ UNCOMMITTED' | 'READ COMMITTED' | 'REPEATABLE READ' | 'SERIALIZABLE'
    | undefined
  /**
   * The server ends the transaction after this many seconds without a statement. The default is
   * the rest of the lease, at least 5; 15 without a lock. SQLite has no timeout.
   */
  idleTimeout?: number | string | undefined
}

/** The table of fences. All writers of the same data must use the same table. */
export class FenceTable {
  constructor(dialect: 'postgres' | 'mysql' | 'mariadb' | 'sqlite', options?: TableOptions)
  /** Returns the CREATE TABLE statement, for a migration. */
  createStatement(): string
  /**
   * Checks and records the fence in the current transaction. Call it before the transaction reads
   * or writes, and roll back on any error. No newer holder passes until the transaction ends.
   * A snapshot that lacks a previous holder's commit causes OLD_SNAPSHOT or the database's error.
   */
  check(db: Query | Connection, lock: Hold, options?: CheckOptions): Promise<void>
  /**
   * Calls `fn` once in a new transaction that begins with `check`, and creates a missing table.
   * Commits if `fn` succeeds and the lock is still held, and rolls back otherwise. `fn` must await
   * its statements and must not commit or roll back.
   */
  transaction<T>(db: Query | Connection, lock: Hold, fn: () => T): Promise<Awaited<T>>
  transaction<T>(db: Query | Connection, lock: Hold, options: TransactionOptions, fn: () => T):
    Promise<Awaited<T>>
}

/** The hold has ended. */
export class StaleFence extends LockLost {
  /** The newer fence, if the database rejected the hold. */
  readonly seen?: bigint
}
/** The fence table does not exist. The message has the statement that creates it. */
export class FenceTableMissing extends CoorddError {}
/** The transaction ended early, or none was open: writes may have committed unfenced. */
export class TransactionEnded extends CoorddError {}
