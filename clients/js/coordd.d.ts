/**
 * A client for coordd: locks that tell their holder when they are lost, and IDs. All times are in seconds.
 *
 *     import { connect } from 'coordd'
 *     const c = connect('http://127.0.0.1:8411')
 *     const lock = await c.lock('orders/42', { wait: 10 })
 *     try {
 *       await work(lock.fence, { signal: lock.signal })
 *     } finally {
 *       await lock.release()
 *     }
 */

/** The nodes: a URL like `http://127.0.0.1:8411`, several with commas between them, or a list. */
export type Addresses = string | URL | readonly (string | URL)[]

export interface ConnectOptions {
  /** A NATS user of the cluster, as with `curl -u`. */
  user?: string
  password?: string
  /** The authority that the nodes' certificates are from: a file's name, or PEM. */
  ca?: string
  /** Absent: `default`, or the user's own. */
  namespace?: string
  /** Shown to others as the holder. Absent: program, process ID and host. */
  owner?: string
  /** How long a lock outlives a program that crashed: 1 to 86,400; 15 if absent. */
  ttl?: number
  /** For how long a request is repeated if no node answers: 5 if absent. */
  timeout?: number
  /** Signals that close the client, and then end the process if nothing else listens to them. */
  signals?: readonly NodeSignal[]
}
export type NodeSignal = 'SIGINT' | 'SIGTERM' | 'SIGHUP' | 'SIGBREAK' | 'SIGQUIT' | 'SIGUSR2'

export interface TryOptions {
  ttl?: number
  /** Shown to others. */
  metadata?: Record<string, string>
  /** Frees the lock after so long, however often it is renewed. */
  maxHold?: number
  /** Keeps others out for so long if the lock is not released but expires. */
  delay?: number
  /** Ends the wait. */
  signal?: AbortSignal
}
export interface LockOptions extends TryOptions {
  /** Absent: without limit; 0: try once. */
  wait?: number
}

export interface Client {
  /** Takes a lock, and waits for it. Throws {@link WaitTimeout}, and {@link Locked} with `wait: 0`. */
  lock(name: string, options?: LockOptions): Promise<Lock>
  /** Takes a lock if it is free, and throws {@link Locked} otherwise. */
  tryLock(name: string, options?: TryOptions): Promise<Lock>
  /** Takes a lock together with other shared holders. */
  shared(name: string, options?: LockOptions): Promise<Lock>
  /** Takes `count` (1) of `limit` permits. */
  semaphore(name: string, limit: number, options?: LockOptions & { count?: number }): Promise<Lock>
  /** Shows who holds a lock. */
  lockInfo(name: string): Promise<LockInfo>
  /** Draws a UUID that nobody else gets. */
  newUUID(): Promise<string>
  /** Draws a UUID of version 7, which sorts by time. */
  newUUID7(): Promise<string>
  /** Numbers of a sequence, which is made if it is not there. They are taken in ranges, which the client keeps. */
  sequence(name: string): Sequence
  /** Releases all locks and ends all waits. What nobody answers to in time goes on in the background. */
  close(): Promise<void>
  [Symbol.asyncDispose](): Promise<void>
}

/** A lock that is held, and renewed by itself. It does not keep the process running, and is released when that ends by itself. */
export interface Lock {
  readonly name: string
  /** Grows with each grant. Have what the lock protects refuse a smaller one than it has seen. */
  readonly fence: bigint
  /** Aborted before anybody else can have the lock, with a {@link LockLost} as its reason. */
  readonly signal: AbortSignal
  /** Whether the lock was lost, and not released. */
  readonly lost: boolean
  /** Whether the lock is held. This looks at the clocks: right also after the process was stopped or its event loop blocked. */
  valid(): boolean
  /** For how long the lock is surely held, if nobody renews it. */
  remaining(): number
  /** Throws {@link LockLost} unless the lock is held. */
  check(): void
  /** Calls back if the lock is lost. */
  onLost(callback: (why: LockLost) => void): void
  /** Releases the lock. This never throws: if no node answers within the time-out, it goes on in the background. */
  release(): Promise<void>
  [Symbol.asyncDispose](): Promise<void>
}

export interface Sequence {
  /** Each number once, growing for each client. What a program took and did not use is left out. */
  next(): Promise<bigint>
}

export interface LockInfo {
  name: string
  state: 'FREE' | 'HELD' | 'DELAYED'
  holders: { owner: string, fence: bigint, mode: 'EXCLUSIVE' | 'SHARED' | 'SEMAPHORE', count: number, metadata: Record<string, string>, expiresIn: number }[]
  /** How many wait. */
  waiting: number
}

/** What the cluster says beside an error. Numbers are texts, since they may be beyond 2^53. */
export interface ErrorDetails { holder: string, fence: string, queue: string, expires_in: string, cycle: unknown[] }

export interface Told { code: string, retryable?: boolean, details?: ErrorDetails, cause?: unknown }

/** Any error of the cluster. Wrong arguments are a TypeError. */
export class CoorddError extends Error {
  constructor(message: string, told: Told)
  /** As `coordd errors` lists them. */
  readonly code: string
  /** Whether the same may succeed a little later. */
  readonly retryable: boolean
  readonly details?: ErrorDetails
}
/** Somebody else has the lock: `details` says who. */
export class Locked extends CoorddError {}
/** The wait is over, and the lock is not held. */
export class WaitTimeout extends CoorddError {}
/** The lock is not held any more: it was lost, or released (`code` is `RELEASED`). */
export class LockLost extends CoorddError {}
/** The user or password is wrong, or may not do this. */
export class Denied extends CoorddError {}
/** No node answers, or the cluster has no leader. */
export class NoLeader extends CoorddError {}

/** Makes a client. Nothing is sent yet. */
export function connect(addresses: Addresses, options?: ConnectOptions): Client

declare global {
  interface SymbolConstructor {
    /** TypeScript 5.2 and later has it by itself. */
    readonly asyncDispose: unique symbol
  }
}
