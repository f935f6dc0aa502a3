// Test helpers: real nodes in the profile that $COORDD_TEST_PROFILE names, and child processes.

import assert from 'node:assert/strict'
import { execFileSync, spawn } from 'node:child_process'
import { once } from 'node:events'
import { existsSync, mkdtempSync, readdirSync, readFileSync, rmSync } from 'node:fs'
import http from 'node:http'
import https from 'node:https'
import net from 'node:net'
import { tmpdir } from 'node:os'
import { join, resolve } from 'node:path'
import { json } from 'node:stream/consumers'
import tls from 'node:tls'
import { fileURLToPath } from 'node:url'
import { connect } from '../coordd.mjs'

export const packageDir = fileURLToPath(new URL('..', import.meta.url))
const root = join(packageDir, '../..')
export const binary = process.env.COORDD ?? join(root, 'bin/coordd')
const testcluster = ['run', './internal/test/testenv/testcluster',
  '-coordd', binary.includes('/') ? resolve(binary) : binary]

/** The reason to skip a test that needs TLS or users, or false. */
export const plain =
  process.env.COORDD_TEST_PROFILE === 'plain' && 'the plain profile has no TLS and no users'

export const sleep = ms => new Promise(resolve => setTimeout(resolve, ms))

/** Sends SIGSTOP, and waits for its effect: until then, a node still responds. */
export async function suspend(...pids) {
  for (const pid of pids) process.kill(pid, 'SIGSTOP')
  const stopped = thread => {
    try {
      return readFileSync(`${thread}/stat`, 'utf8').includes(') T ')
    } catch (err) {
      if (err.code === 'ENOENT' || err.code === 'ESRCH') return true // the thread has exited
      throw err
    }
  }
  // Only Linux shows the state of each thread.
  const dirs = pids.map(pid => `/proc/${pid}/task`).filter(existsSync)
  await until(`the processes ${pids} have stopped`,
    () => dirs.every(dir => readdirSync(dir).every(id => stopped(`${dir}/${id}`))))
}

const cleanups = new WeakMap()

/** Runs a cleanup after the test, in reverse order, so that clients end before their nodes. */
export function defer(t, cleanup) {
  if (!cleanups.has(t)) {
    cleanups.set(t, [])
    t.after(async () => {
      const errors = [] // a skipped cleanup would leave a process that keeps the test running
      for (const next of cleanups.get(t)) {
        try {
          await next()
        } catch (err) {
          errors.push(err)
        }
      }
      if (errors.length) throw new Error(`cleanup failed: ${errors.join('; ')}`, { cause: errors })
    })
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
    child.stdin?.destroy()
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

/** Returns the environment of a program that passes `$LOGIN` to `connect` as its options. */
export const environment = ({ addresses, login }) =>
  ({ ...process.env, COORDD_HTTP_URL: addresses.join(), LOGIN: JSON.stringify(login) })

/** Returns the variables with which `connectFromEnv` reaches the nodes. */
export const variables = ({ addresses, login: { user = '', password = '', ca = '' } }) => ({
  COORDD_HTTP_URL: addresses.join(),
  COORDD_USER: user,
  COORDD_PASSWORD: password,
  COORDD_TLS_CA: ca,
})

/** The source of an expression for the options in `$LOGIN`. */
export const loginSource = 'JSON.parse(process.env.LOGIN)'

/** Runs an ES module in a process of its own, with `args` and a `connect` that logs in. */
export function program(t, nodes, source, ...args) {
  const head = `import * as coordd from '${new URL('../coordd.mjs', import.meta.url)}'
    const connect = (addresses, options) =>
      coordd.connect(addresses, { ...${loginSource}, ...options })
    const args = process.argv.slice(1);`
  return run(t, process.execPath, ['--input-type=module', '-e', head + source, ...args],
    { env: environment(nodes) })
}

export function directory(t) {
  const dir = mkdtempSync(join(tmpdir(), 'coordd-js-'))
  defer(t, () => rmSync(dir, { recursive: true, force: true }))
  return dir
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

/**
 * Returns the means to act as a client or as a server in a profile. None of them reads a file.
 * Clients log in as the application's user.
 */
function openProfile({ profile: { host, app, ca: caFile }, proxy }) {
  const ca = caFile && readFileSync(caFile, 'utf8')
  const keyPair = ca && { cert: readFileSync(proxy.cert), key: readFileSync(proxy.key) }
  const secureContext = ca && tls.createSecureContext({ ca })
  const protocol = ca ? https : http
  const logIn = (addresses, options) => connect(addresses, { ...app, ca, ...options })
  return {
    connect: logIn,
    /** Returns a client that is closed after the test. */
    client(t, addresses, options) {
      const c = logIn(addresses, { timeout: 30, ...options })
      defer(t, () => c.close())
      return c
    },
    /** Returns the address that a node with this port would have. */
    url: port => `${ca ? 'https' : 'http'}://${host}:${port}`,
    request: (url, options, listener) =>
      protocol.request(url, { secureContext, ...options }, listener),
    dial: port => ca ? tls.connect({ host, port, secureContext }) : net.connect(port, host),
    httpServer: listener => protocol.createServer({ ...keyPair }, listener),
    streamServer: listener => (ca ? tls : net).createServer({ ...keyPair }, listener),
  }
}

/** Returns a profile without nodes, for tests that script their own. */
export function emptyProfile() {
  const dir = mkdtempSync(join(tmpdir(), 'coordd-js-'))
  try {
    const args = [...testcluster, '-nodes', 0, '-dir', dir]
    return openProfile(JSON.parse(execFileSync('go', args, { cwd: root })))
  } finally {
    rmSync(dir, { recursive: true })
  }
}

/** Runs testcluster until the test ends, and returns the description that it prints. */
async function startTestcluster(t, ...flags) {
  const child = run(t, 'go', [...testcluster, '-dir', directory(t), ...flags],
    { cwd: root, stdio: 'pipe' })
  const [line] = await until('the nodes are ready', () => {
    if (child.exitCode !== null) throw new Error(child.output)
    return child.output.match(/^\{.*\n/m)
  }, 180_000)
  defer(t, () => {
    child.stdin.end() // ends testcluster, to which `go run` passes no signal
    return outputOf(child)
  })
  return JSON.parse(line)
}

/** Returns n ports that no other test gets, in any process, until the test ends. */
export const freePorts = async (t, n) => (await startTestcluster(t, '-nodes', 0, '-ports', n)).ports

/** Runs nodes until the test ends. The result is also their profile. */
export async function cluster(t, size = 3, ...serveFlags) {
  const description = await startTestcluster(t, '-nodes', size, '--', ...serveFlags)
  const { app, operator, ca } = description.profile
  const profile = openProfile(description)
  const addresses = description.nodes.map(node => node.http_url)
  const auth = operator.user && `${operator.user}:${operator.password}`

  /** Sends a request as the operator. Returns the first successful response, or undefined. */
  async function api(path, method = 'GET') {
    for (const address of addresses) {
      const options = { method, auth, agent: false, signal: AbortSignal.timeout(5000) }
      const response = await new Promise(resolve => profile
        .request(`${address}/api/v1${path}`, options, resolve).on('error', () => resolve()).end())
      if (response?.statusCode === 200) return json(response)
      response?.resume()
    }
  }
  const status = async () => (await api('/status'))?.nodes ?? []

  /** Waits until all nodes are reachable, and returns their process IDs. */
  const pids = () => until('all nodes are reachable', async () => {
    const nodes = (await status()).filter(node => node.reachable)
    return nodes.length === size && nodes.map(node => Number(node.pid))
  })

  return {
    ...profile,
    addresses,
    login: { ...app, ca },
    usersFile: description.profile.users_file,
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
      try {
        await suspend(...all)
        await during()
      } finally {
        for (const pid of all) process.kill(pid, 'SIGCONT')
      }
    },
  }
}
