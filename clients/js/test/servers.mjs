// Test helpers: scripted nodes, and proxies that lose responses.

import { once } from 'node:events'
import { defer } from './cluster.mjs'

/** Starts a server on loopback, ends it after the test, and returns its port. */
export async function listen(t, server, host = '127.0.0.1', port = 0) {
  const sockets = new Set()
  server.on('connection', socket => sockets.add(socket))
  await once(server.listen(port, host), 'listening')
  defer(t, () => {
    server.close()
    for (const socket of sockets) socket.destroy()
  })
  return server.address().port
}

export const rejection = (status, code, retryable = false, details) =>
  [status, { error: { code, message: code, retryable, details } }]

export const grant = (name, fields) =>
  [200, { name, mode: 'EXCLUSIVE', fence: '7', token: 'SECRET', expires_in: '60s', ...fields }]

export const released = name => [200, { name, state: 'RELEASED' }]

/**
 * Starts a scripted node. `script` receives each request and its number among those with the same
 * method, from 1. It returns [status, document], or 'reset' to break the connection. The node
 * responds to probes itself, after `node.onProbe`. After `node.freeze()`, it responds to nothing.
 * Like a released node, it rejects shared requests.
 * The default `probeStatus` keeps the client from retrying a request that load has delayed.
 */
export async function scriptedNode(t, profile, script) {
  const requests = []
  const sent = method => requests.filter(request => request.method === method)
  let frozen = false
  const node = { sent, probes: 0, probeStatus: 501, onProbe() {}, freeze() { frozen = true } }
  const port = await listen(t, profile.httpServer(async (incoming, response) => {
    if (incoming.method === 'HEAD') {
      node.probes++
      await node.onProbe()
      if (node.probeStatus === 'reset') response.destroy()
      else if (!frozen) response.writeHead(node.probeStatus).end()
      return
    }
    let body = ''
    try {
      for await (const chunk of incoming) body += chunk
    } catch {
      return // the client has cancelled the request
    }
    const url = new URL(incoming.url, 'http://127.0.0.1')
    if (url.pathname === '/api/v1/operations') {
      response.writeHead(404).end()
      return
    }
    const request = {
      method: incoming.method,
      path: url.pathname.slice('/api/v1'.length),
      key: incoming.headers['idempotency-key'],
      releasedKey: incoming.headers['idempotency-release'],
      throttled: incoming.headers['coordd-throttled'],
      socket: incoming.socket,
      time: performance.now(),
      params: { ...Object.fromEntries(url.searchParams), ...JSON.parse(body || '{}') },
    }
    requests.push(request)
    const result = await script(request, sent(request.method).length)
    if (frozen) return
    if (result === 'reset') response.destroy()
    else response.writeHead(result[0]).end(JSON.stringify(result[1]))
  }))
  node.address = profile.url(port)
  return node
}

/**
 * Forwards requests to the first node. The proxy loses the response to each request that contains
 * `proxy.only`: by breaking the connection ('reset'), or by staying silent ('silent'). It
 * loses at most `proxy.limit` responses.
 */
export async function lossyProxy(t, nodes, how) {
  const proxy = { lost: 0, only: '', limit: Infinity }
  const port = await listen(t, nodes.streamServer(downstream => {
    const upstream = nodes.dial(new URL(nodes.addresses[0]).port)
    let request = ''
    let counted = false
    const loses = () => request.includes(proxy.only) && proxy.lost < proxy.limit
    const count = () => {
      if (!request.startsWith('HEAD ')) proxy.lost++ // probes do not count
      counted = true
    }
    downstream.on('data', data => { request += data }).pipe(upstream)
    upstream.on('data', data => {
      if (!loses()) {
        request = ''
        downstream.write(data)
        return
      }
      count()
      if (how === 'reset') downstream.destroy()
    })
    downstream.on('error', () => {}).on('close', () => {
      if (request && !counted && loses()) count() // the client left a slow node before its response
      upstream.destroy()
    })
    upstream.on('error', () => {}).on('close', () => downstream.destroy())
  }))
  proxy.address = nodes.url(port)
  return proxy
}
