/**
 * A client for coordd: locks, elections, run-once jobs and IDs.
 *
 *     import { connectFromEnv } from 'coordd'
 *     const c = connectFromEnv()
 *     await c.withLock('orders/42', { wait: '10s' }, async (signal, lock) => {
 *       await work(lock.fence, { signal })
 *     })
 */

/**
 * The nodes: a URL such as `http://127.0.0.1:8411`, a comma-separated string of URLs, or a list.
 * A URL may have a proxy's path prefix: `/coordd`, or any path that ends with a slash.
 */
export type Addresses = string | URL | readonly (string | URL)[]

/** A number of **seconds**, or a string with units: `'500ms'`, `'30s'`, `'1h30m'`, `'35d'`. */
export type Duration = number | string

export type Mode = 'EXCLUSIVE' | 'SHARED' | 'SEMAPHORE'

/** The value of an election. A string is sent as UTF-8. */
export type Value = string | Uint8Array

export type NodeSignal = 'SIGINT' | 'SIGTERM' | 'SIGHUP' | 'SIGBREAK' | 'SIGQUIT' | 'SIGUSR2'

export interface ConnectOptions {
  /** A NATS user of the cluster, as with `curl -u`. */
  user?: string | undefined
  password?: string | undefined
  /** The CA that issued the nodes' certificates: a file name, or PEM. */
  ca?: string | undefined
  /**
   * The path of a client certificate, read for each new connection. Without `user` and `password`,
   * the certificate identifies the user.
   */
  cert?: string | undefined
  /** The path of the certificate's key. Default: the key is in the file `cert`. */
  key?: string | undefined
  /** Default: the user's own namespace, or `default`. `connect` ignores `$COORDD_NAMESPACE`. */
  namespace?: string | undefined
  /** The holder's name that other clients see. Default: program, process ID and host. */
  owner?: string | undefined
  /** How long a lock outlives a crashed program: 1 s to 24 h. Default: 15 s. */
  ttl?: Duration | undefined
  /** How long a call is retried while the cluster is unavailable or busy. Default: 5 s. */
  timeout?: Duration | undefined
  /** Signals that close the client, and then end the process unless it has other listeners. */
  signals?: readonly NodeSignal[] | undefined
  /**
   * Receives an event after each acquire, release, loss and job, in the async context of the call
   * that requested the lock. The client does not await the hook, and reports a failure as the
   * warning `COORDD_HOOK`. A hook that blocks the event loop delays renewals.
   */
  hook?: ((event: HookEvent) => unknown) | undefined
}

/** One finished step. Exactly one `release` or `loss` follows each `acquired` outcome. */
export interface HookEvent {
  readonly kind: 'acquire' | 'release' | 'loss' | 'job'
  readonly name: string
  readonly mode: 'exclusive' | 'shared' | 'semaphore' | 'election'
  /** Undefined without a grant. */
  readonly fence: bigint | undefined
  /** Only in a `job` event, and only if the key is known. */
  readonly key: string | undefined
  /** When the wait, the hold or the call of `once` began. */
  readonly start: Date
  /** In seconds, on the monotonic clock. */
  readonly duration: number
  /** A job that did not start has the outcome of a failed acquire. */
  readonly outcome:
    | 'acquired' | 'locked' | 'timeout' | 'canceled' | 'error'
    | 'released' | 'lost'
    | 'done' | 'skipped' | 'failed'
  /** Why the step failed. With `released`, the release was rejected or is unconfirmed. */
  readonly error: unknown
}

export interface TryOptions {
  /** Default: the client's `ttl`. */
  ttl?: Duration | undefined
  /** Visible to other clients. */
  metadata?: Record<string, string> | undefined
  /** Ends the hold after this time, regardless of renewals. */
  maxHold?: Duration | undefined
  /** Keeps the lock unavailable for this time if it expires instead of being released. */
  delay?: Duration | undefined
  /** Cancels the wait. In `withLock`, `once` and `run`, it also aborts the function's signal. */
  signal?: AbortSignal | undefined
}

export interface LockOptions extends TryOptions {
  /** How long to wait for the lock; 0 tries once. Default: no limit. */
  wait?: Duration | undefined
}

export type OnceOptions = LockOptions & {
  /** How long the mark is kept. Default: 35 days, or ten periods and at least an hour. */
  keep?: Duration | undefined
  /**
   * If true, the scheduled time alone identifies a run, so a time in two schedules runs once.
   * If false, each schedule has its own runs. The default is false with a warning.
   */
  byTime?: boolean | undefined
} & (
  | { key: string, per?: undefined, cron?: undefined, timezone?: undefined }
  | { per: Duration, key?: undefined, cron?: undefined, timezone?: undefined, byTime?: undefined }
  | { cron: string, timezone?: string | undefined, key?: undefined, per?: undefined }
)

/** A function that runs under a lock. `signal` is aborted before another client can acquire it. */
export type Block<T, L extends Lock = Lock> = (signal: AbortSignal, lock: L) => T | PromiseLike<T>

export interface Client {
  /** Waits for a lock. Rejects with {@link WaitTimeout}, or with {@link Locked} if `wait` is 0. */
  lock(name: string, options?: LockOptions): Promise<Lock>
  /** Acquires a lock if it is free, and rejects with {@link Locked} otherwise. */
  tryLock(name: string, options?: TryOptions): Promise<Lock>
  /** Acquires a lock together with other shared holders. */
  shared(name: string, options?: LockOptions): Promise<Lock>
  /** Acquires `count` (default: 1) of `limit` permits. */
  semaphore(name: string, limit: number, options?: LockOptions & { count?: number | undefined }):
    Promise<Lock>
  /**
   * Acquires a lock, runs `fn`, and releases the lock. Rejects with the error of `fn`, or with
   * {@link LockLost} if the lock was lost before `fn` ended.
   */
  withLock<T>(name: string, fn: Block<T>): Promise<T>
  withLock<T>(name: string, options: LockOptions | undefined, fn: Block<T>): Promise<T>
  /** Reads the holders of a lock. */
  lockInfo(name: string): Promise<LockInfo>
  /** Returns the election of that name. No request is sent. */
  election(name: string): Election
  /**
   * Runs `fn` under the lock `name` unless the job's key is marked, and marks the key after
   * success. If `fn` succeeded but the mark is missing or unconfirmed, the error has a `result`.
   * If `fn` throws, the cluster records the error's type, and the next caller runs the job.
   */
  once<T>(name: string, options: OnceOptions, fn: Block<T, Job>): Promise<JobResult<T>>
  /** Draws a UUID that is unique in the cluster. */
  newUUID(): Promise<string>
  /** Draws a version 7 UUID, which sorts by time. */
  newUUID7(): Promise<string>
  /** Returns a sequence, which is created on first use. The client caches ranges of its numbers. */
  sequence(name: string): Sequence
  /** Returns the snowflake IDs of a worker pool (default: `default`). */
  snowflake(pool?: string): Snowflake
  /**
   * Cancels all waits, reports each held lock to its holder as lost, and then releases it.
   * Releases that time out continue in the background.
   */
  close(): Promise<void>
  [Symbol.asyncDispose](): Promise<void>
}

/** What `connect` returns. Later releases can add methods, so a mock implements {@link Client}. */
export interface ConnectedClient extends Client {
  /** Returns snowflake IDs that fit a number, from a worker pool (default: `default-int53`). */
  int53(pool?: string): Snowflake<number>
  /** Yields the locks in use, sorted by name. Pages are read on demand, and form no snapshot. */
  listLocks(options?: ListOptions): AsyncGenerator<LockInfo, void>
  /**
   * Resolves if the login is accepted, the namespace is permitted, and a leader with a quorum
   * responds. Otherwise it rejects within `timeout` (default: the client's). It creates no state.
   */
  ping(options?: { signal?: AbortSignal | undefined, timeout?: Duration | undefined }):
    Promise<void>
}

export interface ListOptions {
  /** Selects the names that start with this text. */
  prefix?: string | undefined
  /** Selects the names that contain this text, ignoring case. */
  contains?: string | undefined
  /** The most locks that one request reads. */
  pageSize?: number | undefined
  /** Makes the iteration throw the signal's reason. */
  signal?: AbortSignal | undefined
}

/**
 * A held lock, which renews itself even if the program drops it. It does not keep the process
 * running, and is released when the event loop becomes empty.
 */
export interface Lock {
  readonly name: string
  /** Grows with each grant. The protected resource should reject a fence below one it has seen. */
  readonly fence: bigint
  readonly mode: Mode
  /** Aborted, with a {@link LockLost}, before another client can acquire the lock. */
  readonly signal: AbortSignal
  /** Whether the hold ended other than by its own `release`: by expiry, force, close or exit. */
  readonly lost: boolean
  /** Whether the lock is held. It reads the clocks, so it is correct right after a pause. */
  valid(): boolean
  /** The seconds for which the lock is certain to be held without a renewal. */
  remaining(): number
  /** Throws {@link LockLost} unless the lock is held. */
  check(): void
  /** Registers a callback for the moment when `lost` becomes true. */
  onLost(callback: (reason: LockLost) => void): void
  /** Releases this hold. Never rejects: after the timeout, retries continue in the background. */
  release(): Promise<void>
  /** The JSON form has the fence as a decimal string, and never the token. */
  toJSON(): { name: string, fence: string, mode: Mode }
  /** Releases this hold, and rejects with a {@link LockLost} that the scope has not received. */
  [Symbol.asyncDispose](): Promise<void>
}

export interface Election {
  readonly name: string
  /** Waits until this candidate leads, also through outages. The options are those of a lock. */
  campaign(value?: Value, options?: LockOptions): Promise<Leadership>
  /** Reads the current leader. */
  leader(): Promise<Leader | null>
  /**
   * Yields the current leader, then each change of leader or value, also through outages. A
   * short-lived state may be skipped. Aborting `signal` makes the iteration throw its reason.
   * If the cluster is replaced, as by a restore, the iteration fails with `WRONG_CLUSTER`.
   */
  observe(options?: { signal?: AbortSignal | undefined }): AsyncGenerator<Leader | null, void>
  /**
   * Campaigns and runs `fn` as the leader. After a loss, it waits for `fn` to end and campaigns
   * again. If `fn` ends while still leading, it resigns and settles as `fn` did. Aborting
   * `signal` keeps the leadership until `fn` ends; a loss meanwhile rejects with {@link LockLost}.
   * `QUOTA` ends only a first campaign that has not been queued.
   */
  run<T>(value: Value, fn: Block<T, Leadership>, options?: LockOptions): Promise<T>
}

export interface Leader {
  owner: string
  fence: bigint
  value: Uint8Array
  /** The value as a string, or null if it is not valid UTF-8. */
  text: string | null
}

export interface Leadership extends Lock {
  /** The value that was last published. */
  readonly value: Uint8Array
  /** The value as a string, or null if it is not valid UTF-8. */
  readonly text: string | null
  /** Publishes a new value. Rejects with {@link LockLost} if the leadership has ended. */
  proclaim(value: Value): Promise<void>
  /** The same as `release`. */
  resign(): Promise<void>
  toJSON(): { name: string, fence: string, mode: Mode, value: string, text: string | null }
}

export interface Job extends Lock {
  /** Identifies the run. With `byTime`, every attempt gets the key of the first attempt. */
  readonly key: string
  /** The time of the scheduled run or period. Null for other keys. */
  readonly scheduledAt: Date | null
  toJSON(): { name: string, fence: string, mode: Mode, key: string }
}

/** States that a job's run is done. */
export interface Mark {
  owner: string
  fence: bigint
  doneAt: Date
  /** The seconds until the key can run again. */
  expiresIn: number
}

/** `ran` reports whether this call ran the function; `value` is what the function returned. */
export type JobResult<T> = ({ ran: true, value: T } | { ran: false, value: undefined }) & {
  key: string
  /** Null only if the node could not read the mark back. */
  mark: Mark | null
  /** The warnings that the call emitted, such as for a start far from any scheduled time. */
  warning: string | null
}

export interface Sequence {
  /**
   * Returns a unique number; a client's numbers grow. Cached numbers that stay unused are gaps.
   * Fails with `WRONG_CLUSTER` if the cluster was replaced, and its successor could repeat a number.
   */
  next(): Promise<bigint>
}

export interface Snowflake<T = bigint> {
  /** Draws a unique ID that sorts roughly by time. Concurrent calls share a request. */
  next(): Promise<T>
  /** Draws `count` IDs. */
  batch(count: number): Promise<T[]>
}

export interface LockInfo {
  name: string
  state: 'FREE' | 'HELD' | 'DELAYED'
  holders: {
    owner: string
    fence: bigint
    mode: Mode
    count: number
    metadata: Record<string, string>
    /** In seconds. */
    expiresIn: number
  }[]
  /** The length of the queue. */
  waiting: number
}

/** The details of a rejection. Numbers are strings, because they may exceed 2^53. */
export interface ErrorDetails {
  holder: string
  fence: string
  queue: string
  expires_in: string
  cycle: unknown[]
  /** For WINDOW_FULL and REQUEST_STALE: a new guest seq, or the lowest outstanding seq. */
  seq?: string
  /** Distinguishes errors with the same code, such as `unknown_field`. */
  reason?: string
}

/** The fields of a {@link CoorddError}. */
export interface Told { code: string, retryable?: boolean, details?: ErrorDetails, cause?: unknown }

/** The base class of all errors of the cluster. Invalid arguments throw a TypeError instead. */
export class CoorddError extends Error {
  constructor(message: string, fields: Told)
  /** A code that `coordd errors` lists, or `CLOSED`, `RELEASED` or `NOT_COORDD`. */
  readonly code: string
  /** Whether the same call may succeed later. */
  readonly retryable: boolean
  readonly details?: ErrorDetails
  /** Set by `once` if the function succeeded but the mark is missing or unconfirmed. */
  readonly result?: JobResult<unknown>
}
/** Another client holds the lock; `details` names it. */
export class Locked extends CoorddError {}
/** The wait ended before the lock was free. */
export class WaitTimeout extends CoorddError {}
/** The lock was lost (`code` is `NOT_HELD`) or released (`RELEASED`). */
export class LockLost extends CoorddError {}
/** The credentials are wrong, or the user lacks permission. */
export class Denied extends CoorddError {}
/** No node responds, or the cluster has no leader. */
export class NoLeader extends CoorddError {}

/**
 * Creates a client without sending a request. The default for `addresses` is `$COORDD_HTTP_URL`,
 * or else `http://127.0.0.1:8411`.
 *
 * The client stays with the first cluster that responds. It moves, with the warning
 * `COORDD_CLUSTER`, only if every address refuses connections or reports the same new cluster.
 * Its locks are then lost, and its waits fail with `WRONG_CLUSTER`.
 */
export function connect(addresses?: Addresses, options?: ConnectOptions): ConnectedClient

/**
 * Like {@link connect}, but each undefined option comes from the command line's variable:
 * `COORDD_HTTP_URL`, `COORDD_USER`, `COORDD_PASSWORD`, `COORDD_TLS_CA`, `COORDD_TLS_CERT`,
 * `COORDD_TLS_KEY`, `COORDD_NAMESPACE`, `COORDD_TIMEOUT`, `COORDD_TTL` or `COORDD_OWNER`.
 * Without variables, the client reaches `coordd dev`. An invalid variable throws a TypeError.
 */
export function connectFromEnv(
  options?: ConnectOptions & { addresses?: Addresses | undefined }): ConnectedClient

declare global {
  interface SymbolConstructor {
    /** Built into TypeScript 5.2 and later. */
    readonly asyncDispose: unique symbol
  }
}
