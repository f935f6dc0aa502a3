// One address with several nodes behind it, and errors that involve several addresses.

import assert from 'node:assert/strict'
import dns from 'node:dns'
import http from 'node:http'
import { test } from 'node:test'
import { connect, NoLeader } from '../coordd.mjs'
import { defer, emptyProfile, freePorts, plain, until } from './cluster.mjs'
import { grant, listen, rejection, released, scriptedNode } from './servers.mjs'

const profile = emptyProfile()
const limit = { timeout: 60_000 }
const never = new Promise(() => {})
const noLeader = rejection(503, 'NOT_LEADER', true)
const ids = [200, { ids: ['7'] }]
const respond = (response, [status, body]) => response.writeHead(status).end(JSON.stringify(body))

function plainClient(t, address, options) {
  const c = connect(address, options)
  defer(t, () => c.close())
  return c
}

/** Returns the URL of a name that has one loopback address for each listener. */
async function nameFor(t, listeners) {
  const found = listeners.map((_, i) => ({ address: `127.0.0.${i + 1}`, family: 4 }))
  const [port] = await freePorts(t, 1)
  for (const [i, listener] of listeners.entries()) {
    await listen(t, http.createServer(listener), found[i].address, port)
  }
  t.mock.method(dns, 'lookup', (_host, { all }, callback) => setImmediate(() =>
    all ? callback(null, [...found]) : callback(null, found[0].address, 4)))
  return `http://localhost:${port}`
}

const oneLoopback = process.platform !== 'linux' && 'only Linux has more loopback addresses'

test('a retry opens a new connection', limit, async t => {
  for (const failure of [noLeader, rejection(504, 'TIMEOUT', true), [502, 'bad gateway']]) {
    const isolated = new Set() // as in a Service, a connection stays with its node
    const node = await scriptedNode(t, profile, ({ socket }) =>
      isolated.has(socket) ? failure : ids)
    const c = profile.client(t, node.address, { timeout: 600 })
    await Promise.all(['a', 'b', 'c'].map(pool => c.snowflake(pool).next()))
    for (const { socket } of node.sent('POST')) isolated.add(socket)
    await c.snowflake().next()
    assert(node.sent('POST').length <= 5, `a call after ${failure[0]} needed more than one retry`)
  }
})

test('a retry goes to the next address of a name', { ...limit, skip: oneLoopback }, async t => {
  const url = await nameFor(t, [
    () => {}, // frozen
    ({ method }, response) => respond(response, method === 'HEAD' ? [200] : noLeader),
    (_, response) => respond(response, ids),
  ])
  assert.equal(await plainClient(t, url, { timeout: 600 }).snowflake().next(), 7n)
})

test('an error names each address of a name', { ...limit, skip: oneLoopback }, async t => {
  const url = await nameFor(t, [
    (_, response) => respond(response, noLeader),
    (_, response) => response.destroy(),
  ])
  const err = await plainClient(t, url, { timeout: 5 }).snowflake().next().catch(err => err)
  assert(err instanceof NoLeader, `next failed with ${err}, want NoLeader`)
  assert.match(err.message, /127\.0\.0\.1.*127\.0\.0\.2/)
})

test('a stopped node hides no untrusted certificate', { ...limit, skip: plain }, async t => {
  const { address } = await scriptedNode(t, profile, () => ids)
  const stopped = profile.url((await freePorts(t, 1))[0])
  await Promise.all([[address, stopped], [stopped, address]].map(async addresses => {
    let err
    do { // on a busy machine, a handshake can time out before the certificate arrives
      err = await plainClient(t, addresses).tryLock('x').catch(err => err)
    } while (/request timed out/.test(err.message) && !t.signal.aborted)
    assert.match(err.message, /certificate/)
    assert.match(err.message, /ECONNREFUSED/)
  }))
})

test('an idle standby sends a single address at most one request per second', limit, async t => {
  const node = await scriptedNode(t, profile, ({ method }) =>
    method === 'DELETE' ? released('x') : never)
  node.probeStatus = 200
  const c = profile.client(t, node.address)
  const ended = assert.rejects(c.election('x').campaign(), { code: 'CLOSED' })
  const requests = () => node.probes + node.sent('POST').length
  await until('the standby is idle', () => node.sent('POST').length > 1)
  const began = performance.now()
  const earlier = requests()
  await until('the standby has sent more requests', () => requests() >= earlier + 6)
  const took = performance.now() - began
  assert(took > 5000, `the standby sent 6 requests in ${took} ms, want at most one per second`)
  await Promise.all([c.close(), ended])
})

test('every request has the path prefix of its address', limit, async t => {
  for (const path of ['/coordd', '/coordd/', '/a/b/']) {
    const prefix = path.replace(/\/$/, '')
    const paths = new Set()
    const port = await listen(t, http.createServer(({ method, url }, response) => {
      paths.add(url)
      respond(response, method === 'DELETE' ? released('x') : grant('x'))
    }))
    const c = plainClient(t, `http://127.0.0.1:${port}${path}`)
    const leadership = await c.election('x').campaign()
    await leadership.proclaim('a') // follows a probe
    assert.deepEqual([...paths].sort(), [`${prefix}/api/v1/elections/x`, `${prefix}/livez`])
  }
  assert.throws(() => connect('http://127.0.0.1:1/coordd/api/v1/'), /is not the address of a node/)
})
