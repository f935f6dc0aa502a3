// Real nodes for tests: a cluster that `coordd dev` runs.

import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { existsSync, mkdtempSync, readFileSync, rmSync } from 'node:fs'
import net from 'node:net'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'

export const binary = process.env.COORDD ?? fileURLToPath(new URL('../../../bin/coordd', import.meta.url))

export const sleep = ms => new Promise(resolve => setTimeout(resolve, ms))

/** until waits for something to be so, and says what did not become so. */
export async function until(what, ask, limit = 60_000) {
  for (const end = Date.now() + limit; ;) {
    const answer = await ask()
    if (answer) return answer
    if (Date.now() > end) throw new Error(`in ${limit} ms it did not come to this: ${what}`)
    await sleep(20)
  }
}

/** freePorts finds n ports in a row that nobody has. */
export async function freePorts(n) {
  for (;;) {
    const first = 20_000 + Math.floor(Math.random() * 10_000)
    const servers = Array.from({ length: n }, (_, i) => net.createServer().listen(first + i, '127.0.0.1'))
    const free = await Promise.all(servers.map(s => Promise.race([once(s, 'listening').then(() => true), once(s, 'error').then(() => false)]).catch(() => false)))
    await Promise.all(servers.map(s => new Promise(resolve => s.close(resolve))))
    if (free.every(Boolean)) return first
  }
}

/** program runs JavaScript in a process of its own. Its arguments are the nodes' addresses, and args. */
export function program(t, { addresses }, text, ...args) {
  const head = `import { connect } from ${JSON.stringify(new URL('../coordd.mjs', import.meta.url))}; const [, addresses, ...args] = process.argv;`
  return run(t, process.execPath, ['--input-type=module', '-e', head + text, addresses.join(), ...args])
}

/** run starts a program, and ends it after the test. */
export function run(t, command, args, options = {}) {
  const child = spawn(command, args, { stdio: ['ignore', 'pipe', 'pipe'], ...options })
  child.said = ''
  for (const stream of [child.stdout, child.stderr]) stream?.setEncoding('utf8').on('data', text => { child.said += text })
  child.ended = new Promise(resolve => child.on('close', (code, signal) => resolve(signal ?? code)))
  t.after(async () => {
    if (child.exitCode === null && child.signalCode === null) {
      child.kill('SIGCONT')
      child.kill('SIGTERM')
    }
    await child.ended
  })
  return child
}

export function directory(t) {
  const dir = mkdtempSync(join(tmpdir(), 'coordd-js-'))
  t.after(() => rmSync(dir, { recursive: true, force: true }))
  return dir
}

/** cluster starts three nodes. */
export async function cluster(t) {
  const dir = directory(t)
  const file = join(dir, 'dev.json')
  const port = await freePorts(6)
  const dev = run(t, binary, ['dev', '--data-dir', dir, '--http-port', port, '--nats-port', port + 3])
  await until('three nodes run', () => {
    if (dev.exitCode !== null) throw new Error(dev.said)
    return existsSync(file)
  })
  const addresses = JSON.parse(readFileSync(file, 'utf8')).nodes.map(n => n.http_url)
  return {
    addresses,
    /** api asks one of the nodes, whichever answers. */
    async api(path) {
      for (const address of addresses) {
        const answer = await fetch(`${address}/api/v1${path}`, { signal: AbortSignal.timeout(5000) }).catch(() => undefined)
        if (answer?.ok) return answer.json()
      }
    },
    /** kill kills the leader, and returns when there is another one. */
    async killLeader() {
      const leader = await until('there is a leader', async () => (await this.api('/status'))?.nodes.find(n => n.role === 'leader'))
      process.kill(Number(leader.pid), 'SIGKILL')
      await until('another node leads', async () => (await this.api('/status'))?.nodes.some(n => n.role === 'leader' && n.pid !== leader.pid))
    },
    /** pids returns the processes of all nodes, once all are there. */
    async pids() {
      const all = await until('all nodes are there', async () => {
        const nodes = (await this.api('/status'))?.nodes ?? []
        return nodes.length === 3 && nodes.every(n => n.reachable) && nodes
      })
      return all.map(n => Number(n.pid))
    },
    /** pause stops all nodes for a while. */
    async pause(ms) {
      const pids = await this.pids()
      for (const pid of pids) process.kill(pid, 'SIGSTOP')
      try {
        await sleep(ms)
      } finally {
        for (const pid of pids) process.kill(pid, 'SIGCONT')
      }
    },
  }
}

/** between passes requests on to a node, and no answer back: it breaks the connection instead ('cut'), or says nothing ('keep'). */
export async function between(t, address, how) {
  const { hostname, port } = new URL(address)
  const open = new Set()
  const proxy = { answers: 0, only: '' } // answers pass unless their request has this text
  const server = net.createServer(here => {
    const there = net.connect(port, hostname)
    let asked = '' // since the last answer that passed
    here.on('data', data => { asked += data }).pipe(there)
    there.on('data', data => {
      if (!asked.includes(proxy.only)) {
        asked = ''
        return here.write(data)
      }
      proxy.answers++
      if (how === 'cut') here.destroy()
    })
    for (const [end, other] of [[here, there], [there, here]]) {
      open.add(end)
      end.on('error', () => {}).on('close', () => {
        open.delete(end)
        other.destroy()
      })
    }
  }).listen(0, '127.0.0.1')
  await once(server, 'listening')
  t.after(async () => {
    for (const end of open) end.destroy()
    await new Promise(resolve => server.close(resolve))
  })
  proxy.address = `http://127.0.0.1:${server.address().port}`
  return proxy
}
