/**
 * A throwaway node for a program's own tests.
 *
 *     test('a loss', async t => {
 *       const namespace = await testNamespace(t)
 *       const lock = await namespace.connect().lock('orders')
 *       await namespace.lose('orders')
 *       assert(lock.lost)
 *     })
 */

import { ConnectedClient, ConnectOptions } from './coordd.cjs'

/** The part of a `node:test` context that closes a namespace after the test. */
export interface TestContext { after(cleanup: () => Promise<void>): void }

/** A single-node cluster on loopback, without TLS or users. It exits when this process does. */
export interface TestNode {
  readonly url: string
  readonly natsUrl: string
  /** Returns a new, empty namespace, which closes after the test `t`. */
  namespace(t?: TestContext): TestNamespace
  /** Closes all namespaces, stops the node and deletes its data. */
  close(): Promise<void>
}

/** One test's part of a node. Pass `url` and `name` to the code under test. */
export interface TestNamespace {
  readonly name: string
  readonly url: string
  /** The variables that direct the command line to this namespace. */
  readonly env: Readonly<Record<string, string>>
  /** Returns a client that closes with the namespace. */
  connect(options?: Omit<ConnectOptions, 'namespace'>): ConnectedClient
  /**
   * Ends all holds of a lock, election or job, and rejects if there is none. Holders in this
   * thread see the loss before a waiter acquires the lock. Other holders, and all if `notify` is
   * false, see it at their next renewal or release.
   */
  lose(name: string, options?: { notify?: boolean | undefined }): Promise<void>
  /** Closes the clients that `connect` returned. */
  close(): Promise<void>
}

/** Starts a node. The default for `binary` is `$COORDD_BINARY`, or `coordd` in `$PATH`. */
export function startNode(options?: { binary?: string | undefined }): Promise<TestNode>

/** Returns a new namespace on a node that all tests of this process share. */
export function testNamespace(t?: TestContext): Promise<TestNamespace>
