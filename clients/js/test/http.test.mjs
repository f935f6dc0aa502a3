// The client's HTTP, against scripted responses.

import assert from 'node:assert/strict'
import net from 'node:net'
import { test } from 'node:test'
import { connect } from '../coordd.mjs'
import { defer, sleep, until } from './cluster.mjs'
import { grant, listen } from './servers.mjs'

const limit = { timeout: 60_000 }
const ids = '{"ids":["7"]}'
const ok = 'HTTP/1.1 200 OK\r\n'
const sized = body => `${ok}Content-Length: ${Buffer.byteLength(body)}\r\n\r\n${body}`
const chunked = `${ok}Transfer-Encoding: chunked\r\n\r\n`

/**
 * Starts a server whose requests get these responses, of which the last one repeats. The server
 * ignores probes, so that load causes no retry.
 */
async function serve(t, responses, { close = false, bytewise = false, scheme = 'http' } = {}) {
  const sockets = [] // of each request
  const port = await listen(t, net.createServer({ noDelay: true }, socket => {
    socket.on('error', () => {}) // the client closes connections
    socket.on('data', async request => {
      if (String(request).startsWith('HEAD ')) return
      const response = Buffer.from(responses[sockets.length] ?? responses.at(-1))
      sockets.push(socket)
      for (const part of bytewise ? [...response].map(byte => Buffer.of(byte)) : [response]) {
        socket.write(part)
        if (bytewise) await sleep(1)
      }
      if (close) socket.end()
    })
  }))
  const c = connect(`${scheme}://127.0.0.1:${port}`, { timeout: 600 })
  defer(t, () => c.close())
  return { c, sockets }
}

test('each framing is read', limit, async t => {
  for (const [response, close, connections] of [
    [sized(ids), false, 1],
    [`HTTP/1.1 100 Continue\r\n\r\n${sized(ids)}`, false, 1],
    [`${chunked}A;x=y\r\n{"ids":["7\r\n3\r\n"]}\r\n0\r\nA: b\r\n\r\n`, false, 1],
    [`${ok}CONNECTION: Close\r\ncontent-length:13\r\n\r\n${ids}`, false, 2],
    [sized(ids).replaceAll('\r', ''), false, 1],
    [sized(ids).replace('1.1', '1.0'), false, 2],
    [`${ok}\r\n${ids}`, true, 2],
  ]) {
    for (const bytewise of [false, true]) {
      const { c, sockets } = await serve(t, [response], { close, bytewise })
      assert.deepEqual([await c.snowflake().next(), await c.snowflake().next()], [7n, 7n])
      assert.equal(new Set(sockets).size, connections, `connections for ${response}`)
    }
  }
})

test('a character that spans two reads is decoded', limit, async t => {
  const error = { code: 'DENIED', message: 'größe €', retryable: false }
  const { c } = await serve(t, [sized(JSON.stringify({ error }))], { bytewise: true })
  await assert.rejects(c.snowflake().next(), { message: error.message })
})

test('a malformed response is retried', limit, async t => {
  for (const response of [
    '', sized(ids).slice(0, -1), sized(ids).slice(0, 20), `${chunked}D\r\n${ids}\r\n`,
    `${chunked}-1\r\n`, `${chunked}2\r\n${ids}\r\n`, `${ok}Content-Length: -1\r\n\r\n`,
    `${ok}A: ${'a'.repeat(100_000)}`,
  ]) {
    const { c, sockets } = await serve(t, [response, sized(ids)], { close: true })
    assert.equal(await c.snowflake().next(), 7n)
    assert.equal(sockets.length, 2, `requests after ${response.slice(0, 80)}`)
  }
})

test('an idle connection that receives data is closed', limit, async t => {
  const { c, sockets } = await serve(t, [sized(ids)])
  await c.snowflake().next()
  sockets[0].write(sized('{"ids":["8"]}'))
  await until('the client closes the connection', () => sockets[0].destroyed)
  assert.equal(await c.snowflake().next(), 7n)
})

test('another protocol is rejected', limit, async t => {
  for (const scheme of ['http', 'https']) {
    const { c } = await serve(t, ['INFO {"server_id":"n1"}\r\n'], { scheme })
    await assert.rejects(c.snowflake().next(), { code: 'NOT_COORDD' })
    await assert.rejects(c.election('x').campaign(), { code: 'NOT_COORDD' })
  }
})

test('a maintenance page is an outage once the client has reached coordd', limit, async t => {
  const fromNode = sized(ids).replace(ok, `${ok}Coordd-Cluster: ${'a'.repeat(32)}\r\n`)
  const pages = [sized('<html>'), sized('{"down":true}'), 'not HTTP']
  const { c } = await serve(t, [fromNode, ...pages, fromNode])
  assert.deepEqual([await c.snowflake().next(), await c.snowflake().next()], [7n, 7n])
})

test('a token cannot add a header', limit, async t => {
  const [, document] = grant('x', { token: 't\r\nA: b' })
  const { c } = await serve(t, [sized(JSON.stringify(document))])
  await assert.rejects(c.tryLock('x'), { code: 'NOT_COORDD' })
})
