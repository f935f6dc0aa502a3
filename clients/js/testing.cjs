// coordd/testing: a throwaway node for a program's own tests. testing.d.cts describes the API.

'use strict'

const { spawn } = require('node:child_process')
const { randomBytes } = require('node:crypto')
const { closeSync, mkdtempSync, openSync, readFileSync, rmSync } = require('node:fs')
const { tmpdir } = require('node:os')
const { join } = require('node:path')
const { inspect } = require('node:util')
const { connect } = require('./coordd.cjs') // loads the built-in modules that the library uses
const { encodeName, rejectUnknown } = require('./lib/arguments.cjs')
const { monotonic, sleep } = require('./lib/clock.cjs')
const { hasCode } = require('./lib/errors.cjs')
const { holders } = require('./lib/lifecycle.cjs')
const { Transport } = require('./lib/transport.cjs')

/** @typedef {import('./testing.cjs').TestNode} TestNode */

const timeoutSeconds = 60 // test machines are often overloaded
const anyPort = '127.0.0.1:0'
const reason = 'a test ended the hold'

/** The process of a node, and its files. */
class NodeProcess {
  #directory = mkdtempSync(join(tmpdir(), 'coordd-test-'))
  #log = join(this.#directory, 'log')
  #child
  #ended
  /** @type {string | undefined} */
  #failure

  /** @param {string} binary */
  constructor(binary) {
    // A variable such as COORDD_JOIN would connect the node to a real cluster.
    const variables = Object.entries(process.env).filter(([name]) => !name.startsWith('COORDD_'))
    const log = openSync(this.#log, 'w')
    try {
      this.#child = spawn(binary, [
        'serve', '--name', 'test', '--data-dir', join(this.#directory, 'data'),
        '--peer-listen', anyPort, '--nats-listen', anyPort, '--http-listen', anyPort,
        '--log-format', 'json', '--parent-fd', '3',
      ], { env: Object.fromEntries(variables), stdio: ['ignore', log, log, 'pipe'] })
    } catch (err) {
      this.#removeFiles()
      throw err
    } finally {
      closeSync(log)
    }
    this.#ended = new Promise(resolve => {
      this.#child.on('error', err => resolve(
        `cannot run ${inspect(binary)}: ${err.message}; add coordd to PATH, or set COORDD_BINARY`))
      this.#child.on('exit', (status, signal) =>
        resolve(`coordd exited with status ${status ?? signal} during startup`))
    }).then(failure => { this.#failure = failure })
    this.#child.unref()
    this.#child.stdio?.[3].unref()
    process.on('exit', this.#onExit)
  }

  /** @returns {Promise<{ http: string, nats: string }>} the log record with the bound ports */
  async addresses() {
    const deadline = monotonic() + timeoutSeconds * 1000
    for (;;) {
      const text = readFileSync(this.#log).toString()
      if (this.#failure) throw new Error(`${this.#failure}\n${text}`.trim())
      for (const line of text.split('\n').slice(0, -1)) {
        const record = line.startsWith('{') ? JSON.parse(line) : {}
        if (record.http && record.nats) return record
      }
      if (monotonic() > deadline) {
        throw new Error(`coordd did not start within ${timeoutSeconds} s\n${text}`)
      }
      await sleep(10)
    }
  }

  async stop() {
    this.#child.ref()
    this.#kill()
    await this.#ended
    process.off('exit', this.#onExit)
    this.#removeFiles()
  }

  #onExit = () => {
    this.#kill()
    this.#removeFiles()
  }

  #kill() { if (this.#child.pid) this.#child.kill('SIGKILL') }

  #removeFiles() { rmSync(this.#directory, { recursive: true, force: true, maxRetries: 5 }) }
}

class Namespace {
  name = `test-${randomBytes(8).toString('hex')}`
  #transport
  /** @type {import('./coordd.cjs').Client[]} */
  #clients = []

  /** @param {TestNode} node @param {Transport} transport */
  constructor({ url, natsUrl }, transport) {
    this.url = url
    this.env = { COORDD_HTTP_URL: url, COORDD_NATS_URL: natsUrl, COORDD_NAMESPACE: this.name }
    this.#transport = transport
  }

  /** @param {import('./coordd.cjs').ConnectOptions} [options] */
  connect(options) {
    const client = connect(this.url, { timeout: 30, ...options, namespace: this.name })
    this.#clients.push(client)
    return client
  }

  /** @param {string} name */
  async lose(name, { notify = true, ...rest } = {}) {
    rejectUnknown(rest)
    const path = `/locks/${encodeName('a lock', name)}`
    const read = async () => (await this.#request('GET', path)).value.lock
    let lock = await read()
    if (!lock.holders.length) {
      throw new Error(`cannot lose the lock ${inspect(name)}: ` +
        `the lock has no holder in namespace ${inspect(this.name)}`)
    }
    let left = Number(lock.holds)
    while (left && lock.holders.length) { // a response lists only the oldest holders
      for (const { fence } of lock.holders.slice(0, left)) {
        if (notify) this.#notify(name, BigInt(fence))
        try {
          await this.#request('POST', `${path}/force-release`, { fence, now: true, reason })
        } catch (err) {
          if (!hasCode(err, 'NOT_HELD')) throw err // otherwise the holder has released the lock
        }
        left--
      }
      lock = await read()
    }
  }

  async close() { await Promise.all(this.#clients.splice(0).map(client => client.close())) }

  /** @param {string} method @param {string} path @param {object} [params] */
  #request(method, path, params) {
    const query = () => ({ namespace: this.name })
    return this.#transport.request(method, path, { query, params, matches: Boolean })
  }

  /** @param {string} name @param {bigint} fence */
  #notify(name, fence) {
    for (const context of /** @type {import('./lib/context.cjs').Context[]} */ ([...holders])) {
      if (!context.transport.origins.includes(this.url)) continue
      const hold = context.holds.find(each => each.name === name && each.fence === fence)
      hold?.lose(new Error(reason))
    }
  }
}

/** @type {typeof import('./testing.cjs').startNode} */
const startNode = async ({ binary = process.env.COORDD_BINARY || 'coordd', ...rest } = {}) => {
  rejectUnknown(rest)
  const child = new NodeProcess(binary)
  try {
    const { http, nats } = await child.addresses()
    const transport = new Transport(http, { timeout: timeoutSeconds })
    await transport.request('GET', '/locks', { matches: Boolean }) // retries until the node leads
    /** @type {Namespace[]} */
    const namespaces = []
    /** @type {TestNode} */
    const node = {
      url: http,
      natsUrl: nats,
      namespace(t) {
        const namespace = new Namespace(node, transport)
        namespaces.push(namespace)
        t?.after(() => namespace.close())
        return namespace
      },
      async close() {
        await Promise.all(namespaces.map(namespace => namespace.close()))
        transport.close()
        await child.stop()
      },
    }
    return node
  } catch (err) {
    await child.stop()
    throw err
  }
}

/** @type {Promise<TestNode> | undefined} */
let sharedNode

/** @type {typeof import('./testing.cjs').testNamespace} */
const testNamespace = async t => {
  sharedNode ??= startNode()
  return (await sharedNode).namespace(t)
}

module.exports = { startNode, testNamespace }
