// The table of scenarios in which an address leads to another cluster.

import assert from 'node:assert/strict'
import { execFileSync } from 'node:child_process'
import { once } from 'node:events'
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import http from 'node:http'
import net from 'node:net'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { json } from 'node:stream/consumers'
import { test } from 'node:test'
import { connect } from '../coordd.mjs'
import { startNode } from '../testing.mjs'
import { binary, defer, freePorts, queued, until, warnings } from './cluster.mjs'

const table = new URL('../../testdata/clusters.json', import.meta.url)
const { scenarios, uninitialized, restored, restore_script: restoreScript } =
  JSON.parse(readFileSync(table, 'utf8'))
assert(scenarios.length > 0)

let names = 0
const newName = () => `name${names++}`

function beforeBootstrap(request) {
  const [status, document] = uninitialized[/^GET /.test(request) ? 'read' : 'other']
  const body = /^HEAD /.test(request) ? '' : JSON.stringify(document)
  return `HTTP/1.1 ${status} -\r\nX-Content-Type-Options: nosniff\r\n` +
    `Content-Length: ${body.length}\r\n\r\n${body}`
}

/** Forwards the connections of a port, and records the start of each request. */
function address(port, nodes, requests) {
  const sockets = new Set()
  let current = 'refuse'
  let server

  function record(data) {
    const kind = /^(POST|GET|HEAD(?= \/livez))/.exec(data)?.[0]
    if (kind) requests.push({ kind, port })
  }

  function copy(source, sink, target) {
    source.on('error', () => {}).on('close', () => sink.destroy()).on('data', data => {
      const text = data.toString('latin1')
      const old = target.startsWith('old')
      sink.write(old ? text.replace('\nCoordd-Cluster:', '\nIgnored-Header:') : text, 'latin1')
    })
  }

  return async function route(target) {
    if (target === current) return
    current = target
    server?.close()
    server = undefined
    for (const socket of sockets) socket.destroy()
    if (target === 'refuse') return
    const targets = target.split('|')
    let accepted = 0
    server = net.createServer(client => {
      const next = targets[accepted++ % targets.length]
      sockets.add(client.on('error', () => {}).on('data', record))
      if (next === 'reset') client.on('data', () => client.destroy())
      if (next === 'uninitialized') client.on('data', data => client.write(beforeBootstrap(data)))
      if (!nodes[next.at(-1)]) return
      const node = net.connect(new URL(nodes[next.at(-1)].url).port, '127.0.0.1')
      copy(client, node, next)
      copy(node, client, next)
    })
    await once(server.listen(port, '127.0.0.1'), 'listening')
  }
}

/** Returns the steps of the table by name. */
function actions(t, nodes, ports, timeout) {
  const name = newName()
  const requests = []
  const holds = []
  const warned = warnings(t, 'COORDD_CLUSTER')
  const routes = ports.map(port => address(port, nodes, requests))
  async function route(...targets) {
    await Promise.all(targets.map((target, i) => routes[i](target)))
    // A restart takes time, during which a program may block its event loop.
    Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 15)
  }
  defer(t, () => route(...ports.map(() => 'refuse')))
  const open = (addresses, options) => {
    const client = connect(addresses, options)
    defer(t, () => client.close())
    return client
  }
  const direct = Object.fromEntries(Object.entries(nodes).map(([cluster, { url }]) =>
    [cluster, open(url, { owner: 'rival', timeout: 60 })]))
  const c = open(ports.map(port => `http://127.0.0.1:${port}`),
    { owner: 'client', ttl: 600, timeout })
  let call, rival, leaders, finish

  async function holders(lock) {
    const found = []
    for (const [cluster, client] of Object.entries(direct)) {
      const info = await client.lockInfo(lock)
      if (info.holders.some(({ owner }) => owner === 'client')) found.push(cluster)
    }
    return found
  }
  async function acquire(lock) {
    holds.push(await lock)
    return holders(holds.at(-1).name)
  }
  const settled = promise => promise.catch(err => [err.code ?? err])
  const expect = async (want, promise) => assert.deepEqual(await settled(promise), [want])
  async function api(cluster, method, path) {
    const url = `${nodes[cluster].url}/api/v1${path.replace('NAME', name)}`
    const [response] = await once(http.request(url, { method, agent: false }).end(), 'response')
    const document = await json(response)
    assert.equal(response.statusCode, 200, JSON.stringify(document))
    return document
  }
  async function moved(want = 1) {
    await new Promise(setImmediate) // a process warning is emitted after the current tick
    const moves = warned.filter(text => text.includes('the client continues there'))
    assert.equal(moves.length, want, warned.join('\n'))
  }
  const sent = wanted => requests.filter(({ kind }) => kind === wanted)
  const domain = uuid => BigInt(`0x${uuid.replaceAll('-', '')}`) >> 42n & 0xffffn

  return {
    route,
    api,
    moved,
    stayed: () => moved(0),
    warned: text => until(`a warning has ${text}`, () => warned.some(line => line.includes(text))),
    lock: want => expect(want, acquire(c.lock(newName()))),
    try: want => expect(want, acquire(c.tryLock(name))),
    async release(want) {
      await holds[0].release()
      assert.equal(holds[0].lost ? 'lost' : 'held', want)
    },
    lost: () => assert.throws(() => holds[0].check(), { name: 'LockLost' }),
    free: cluster =>
      until('the lock is free', async () => !(await holders(name)).includes(cluster)),
    async rival(cluster) { rival = await direct[cluster].election(name).campaign('value') },
    'rival releases': () => rival.release(),
    wait(ttl) {
      requests.length = 0
      call = settled(acquire(c.lock(name, { ttl })))
    },
    run() { call = settled(c.election(name).run('', () => holders(name))) },
    queued: cluster => queued(direct[cluster], name),
    probed: () => until('a probe has ended', () => sent('HEAD').length > 1),
    sent: count => until(`the client has sent ${count} requests`, () => requests.length >= count),
    'came back': () => until('the request returns from the second address to the first',
      () => requests.filter(({ kind }) => kind !== 'HEAD')
        .some(({ port }, i, all) => port === ports[1] && all[i + 1]?.port === ports[0])),
    'retried in place': () => until('an address receives two attempts in a row',
      () => sent('POST').some(({ port }, i, all) => port === all[i + 1]?.port)),
    granted: want => expect(want, call),
    fails: want => expect(want, call),
    async observe(want) {
      if (!leaders) defer(t, () => leaders?.return())
      leaders ??= c.election(name).observe()
      assert.equal((await leaders.next()).value?.owner ?? null, want)
    },
    /** @param {string} code */
    async 'observer fails'(code) {
      await assert.rejects(leaders.next(), { code })
      leaders = undefined
    },
    async job() {
      call = settled(c.once(name, { key: 'key' }, () => new Promise(end => { finish = end })))
      await until('the job runs', () => finish)
    },
    'finish job'(want) {
      finish()
      return expect(want, call)
    },
    async numbers(first, count) {
      for (let n = first; n < first + count; n++) {
        assert.equal(await c.sequence(name).next(), BigInt(n))
      }
    },
    /** @param {string} want @param {string[]} [commands] */
    async 'number fails'(want, commands) {
      const result = await c.sequence(name).next().catch(err => err)
      assert.equal(result.code, want, `next returned ${result}, want ${want}`)
      if (!commands) return
      const named = [...result.message.matchAll(/`coordd seq (\w+)/g)].map(match => match[1])
      assert.deepEqual(named, commands, `next failed with ${result}, want the commands ${commands}`)
    },
    async unused(cluster) {
      assert.equal((await api(cluster, 'GET', '/sequences/NAME')).sequence.next, '1')
    },
    async uuid(cluster) {
      assert.equal(domain(await c.newUUID()), domain(await direct[cluster].newUUID()))
    },
    async snowflake() {
      await c.snowflake(name).next()
      const { pools } = await api('B', 'GET', '/workers')
      assert(!pools.some(pool => pool.name === name), 'cluster B has issued a snowflake')
    },
  }
}

/** Returns the step with every node old. */
const aged = ([action, ...args]) =>
  [action, ...args.map(arg => action === 'route' ? arg.replace(/[A-Z]/g, 'old $&') : arg)]

/**
 * startNode starts with an empty directory, so a script restores the snapshot into it first.
 * @param {string} snapshot @param {number} domain
 */
function restoredNode(snapshot, domain) {
  const script = `${snapshot}-${domain}.sh`
  const values = { binary: `'${binary}'`, snapshot: `'${snapshot}'`, domain }
  writeFileSync(script, restoreScript.replace(/{(\w+)}/g, (_, key) => values[key]), { mode: 0o700 })
  return startNode({ binary: script })
}

test('a client stays with one cluster', async parent => {
  const ports = await freePorts(parent, 3)
  const nodes = {}
  for (const cluster of 'ABC') {
    nodes[cluster] = await startNode({ binary })
    defer(parent, () => nodes[cluster].close())
  }
  const directory = mkdtempSync(join(tmpdir(), 'coordd-js-'))
  defer(parent, () => rmSync(directory, { recursive: true }))
  const snapshot = join(directory, 'snapshot')
  execFileSync(binary, ['snapshot', 'save', snapshot],
    { env: { ...process.env, COORDD_NATS_URL: nodes.C.natsUrl } })
  for (const [cluster, domain] of Object.entries(restored)) {
    nodes[cluster] = await restoredNode(snapshot, domain)
    defer(parent, () => nodes[cluster].close())
  }
  for (const { what, steps, timeout = 30, also_old: alsoOld } of scenarios) {
    const size = steps.find(([action]) => action === 'route').length - 1
    for (const old of alsoOld ? [false, true] : [false]) {
      await parent.test(old ? `${what}, with old nodes` : what, { timeout: 120_000 }, async t => {
        const perform = actions(t, nodes, ports.slice(0, size), timeout)
        for (const [action, ...args] of old ? steps.map(aged) : steps) {
          await perform[action](...args)
        }
      })
    }
  }
})
