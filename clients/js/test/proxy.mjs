// Test helpers for many concurrent operations.

import net from 'node:net'
import { text } from 'node:stream/consumers'
import tls from 'node:tls'
import { listen } from './servers.mjs'

/** Runs n calls concurrently. */
export const times = (length, call) => Promise.all(Array.from({ length }, (_, i) => call(i)))

/** Returns an object whose `peak` is the most connections that were open to an address. */
export function countConnections(t, address) {
  const { protocol, port } = new URL(address)
  const module = protocol === 'https:' ? tls : net
  const { connect } = module
  const count = { peak: 0 }
  let sockets = []
  t.mock.method(module, 'connect', (options, ...rest) => {
    const socket = connect(options, ...rest)
    if (options.port !== Number(port)) return socket
    sockets = [...sockets.filter(({ destroyed }) => !destroyed), socket]
    count.peak = Math.max(count.peak, sockets.length)
    return socket
  })
  return count
}

/**
 * Forwards requests to the first node. `proxy.intercept` receives each request with its
 * `operations`, and may return 'reset', 'buffer', 'hang', or a response as [status, document].
 */
export async function recordingProxy(t, nodes) {
  const proxy = { requests: [], intercept() {} }
  const server = nodes.httpServer(async (incoming, response) => {
    const body = await text(incoming).catch(() => undefined)
    if (body === undefined) return // the client has canceled the request
    const { method, headers, url } = incoming
    const shared = url.startsWith('/api/v1/operations')
    const operations = shared
      ? JSON.parse(body).operations
      : [{ method, path: url.replace('/api/v1', ''), headers }]
    const request = { method, shared, operations, bytes: Buffer.byteLength(body), closed: false }
    proxy.requests.push(request)
    response.on('close', () => { request.closed = true })
    const action = await proxy.intercept(request)
    if (action === 'hang' || request.closed) return
    if (action === 'reset') {
      response.destroy()
    } else if (Array.isArray(action)) {
      response.writeHead(action[0]).end(JSON.stringify(action[1]))
    } else {
      const target = nodes.addresses[0] + url
      const upstream = nodes.request(target, { method, headers }, async result => {
        const buffered = action === 'buffer' && await text(result).catch(() => '')
        response.writeHead(result.statusCode, result.headers)
        if (action === 'buffer') response.end(buffered)
        else result.on('error', () => response.destroy()).pipe(response).flushHeaders()
      })
      upstream.on('error', () => response.destroy()).end(body)
      response.on('close', () => response.writableFinished || upstream.destroy())
    }
  })
  server.keepAliveTimeout = 0
  proxy.address = nodes.url(await listen(t, server))
  /** Returns the operations with a method, in the order of their arrival. */
  proxy.sent = method => proxy.requests.flatMap(request => request.operations)
    .filter(operation => operation.method === method)
  return proxy
}
