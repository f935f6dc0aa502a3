// Test helpers: real nodes that `coordd dev` runs, and child processes.

import assert from 'node:assert/strict'
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { existsSync, mkdtempSync, readFileSync, rmSync } from 'node:fs'
import net from 'node:net'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { connect } from '../coordd.mjs'

export const packageDir = fileURLToPath(new URL('..', import.meta.url))
export const binary = process.env.COORDD ?? join(packageDir, '../../bin/coordd')

export const sleep = ms => new Promise(resolve => setTimeout(resolve, ms))

const cleanups = new WeakMap()

/** Runs a cleanup after the test, in reverse order, so that clients end before their nodes. */
export function defer(t, cleanup) {
  if (!cleanups.has(t)) {
    cleanups.set(t, [])
    t.after(async () => { for (const next of cleanups.get(t)) await next() })
  }
  cleanups.get(t).unshift(cleanup)
}

/** Resolves when the signal is aborted. */
export const aborted = async signal => { if (!signal.aborted) await once(signal, 'abort') }

/** Polls until the condition returns a truthy value, and returns that value. */
export async function until(what, condition, timeout = 60_000) {
  for (const end = Date.now() + timeout; ;) {
    const value = await condition()
    if (value) return value
    if (Date.now() > end) throw new Error(`timed out after ${timeout} ms waiting until ${what}`)
    await sleep(20)
  }
}

/** Returns the first of n consecutive free ports. */
export async function freePorts(n) {
  for (;;) {
    const first = 20_000 + Math.floor(Math.random() * 10_000)
    const servers = Array.from({ length: n },
      (_, i) => net.createServer().listen(first + i, '127.0.0.1'))
    const results = await Promise.allSettled(servers.map(server => once(server, 'listening')))
    await Promise.all(servers.map(server => new Promise(resolve => server.close(resolve))))
    if (results.every(({ status }) => status === 'fulfilled')) return first
  }
}

/** Starts a process, and ends it after the test. `ended` resolves to its signal or exit code. */
export function run(t, command, args, options = {}) {
  const child = spawn(command, args, { stdio: ['ignore', 'pipe', 'pipe'], ...options })
  child.output = ''
  for (const stream of [child.stdout, child.stderr]) {
    stream?.setEncoding('utf8').on('data', text => { child.output += text })
  }
  let closed = false
  child.ended = once(child, 'close').then(([code, signal]) => {
    closed = true
    return signal ?? code
  })
  child.prints = text => until(`the process prints ${text}`,
    () => child.output.includes(text) || closed && assert.fail(child.output))
  defer(t, async () => {
    child.kill('SIGCONT')
    child.kill('SIGTERM')
    await child.ended
  })
  return child
}

/** Waits for a process to end with the given status, and returns its output. */
export async function outputOf(child, status = 0) {
  assert.equal(await child.ended, status, child.output)
  return child.output.trimEnd()
}

export const environment = ({ addresses }) =>
  ({ ...process.env, COORDD_HTTP_URL: addresses.join() })

/** Runs an ES module in a process of its own, with `connect`, `args` and the nodes' addresses. */
export function program(t, nodes, source, ...args) {
  const head = `import { connect } from '${new URL('../coordd.mjs', import.meta.url)}'
    const args = process.argv.slice(1);`
  return run(t, process.execPath, ['--input-type=module', '-e', head + source, ...args],
    { env: environment(nodes) })
}

export function directory(t) {
  const dir = mkdtempSync(join(tmpdir(), 'coordd-js-'))
  defer(t, () => rmSync(dir, { recursive: true, force: true }))
  return dir
}

/** Returns a client that is closed after the test. */
export function client(t, addresses, options) {
  const c = connect(addresses, { timeout: 30, ...options })
  defer(t, () => c.close())
  return c
}

/** Waits until the queue of a lock has the given length. */
export const queued = (c, name, length = 1) =>
  until(`${length} wait for ${name}`, async () => (await c.lockInfo(name)).waiting === length)

/** Collects this process's warnings with the given code during the test. */
export function warnings(t, code) {
  const messages = []
  const listener = warning => { if (warning.code === code) messages.push(warning.message) }
  process.on('warning', listener)
  defer(t, () => process.off('warning', listener))
  return messages
}

export async function cluster(t, size = 3) {
  const dir = directory(t)
  const file = join(dir, 'dev.json')
  const port = await freePorts(2 * size)
  const dev = run(t, binary,
    ['dev', '--nodes', size, '--data-dir', dir, '--http-port', port, '--nats-port', port + size])
  await until('the nodes are ready', () => {
    if (dev.exitCode !== null) throw new Error(dev.output)
    return existsSync(file)
  })
  const addresses = JSON.parse(readFileSync(file, 'utf8')).nodes.map(node => node.http_url)

  /** Returns the response of the first node that succeeds, or undefined. */
  async function api(path, method = 'GET') {
    for (const address of addresses) {
      const options = { method, signal: AbortSignal.timeout(5000) }
      const response = await fetch(`${address}/api/v1${path}`, options).catch(() => undefined)
      if (response?.ok) return response.json()
    }
  }
  const status = async () => (await api('/status'))?.nodes ?? []

  /** Waits until all nodes are reachable, and returns their process IDs. */
  const pids = () => until('all nodes are reachable', async () => {
    const nodes = (await status()).filter(node => node.reachable)
    return nodes.length === size && nodes.map(node => Number(node.pid))
  })

  return {
    addresses,
    api,
    pids,
    /** Ends a hold at once, without notifying its holder. */
    async forceRelease({ name, fence }) {
      assert(await api(`/locks/${name}/force-release?now=true&fence=${fence}&reason=test`, 'POST'))
    },
    /** Kills the leader, and waits for its successor. */
    async killLeader() {
      const findLeader = async () => (await status()).find(node => node.role === 'leader')
      const { pid } = await until('there is a leader', findLeader)
      process.kill(Number(pid), 'SIGKILL')
      await until('another node leads', async () => ((await findLeader())?.pid ?? pid) !== pid)
    },
    /** Stops all nodes while `during` runs. */
    async pause(during) {
      const all = await pids()
      for (const pid of all) process.kill(pid, 'SIGSTOP')
      try {
        await during()
      } finally {
        for (const pid of all) process.kill(pid, 'SIGCONT')
      }
    },
  }
}
