// Durations keep the value that the caller or the node wrote.

import assert from 'node:assert/strict'
import { once } from 'node:events'
import { createServer } from 'node:http'
import { test } from 'node:test'
import { connect, Locked, milliseconds } from '../coordd.mjs'

test('durations of responses are never rounded up', () => {
  for (const [text, want] of Object.entries({ '0s': 0, '15s': 15000, '1.14s': 1140, '2.007s': 2007, '0.999999999s': 999 })) {
    assert.equal(milliseconds(text), want, text)
  }
})

test('durations of requests are exact', async t => {
  let sent
  const server = createServer(async (request, response) => {
    let body = ''
    for await (const part of request) body += part
    if (request.method === 'POST') sent = JSON.parse(body)
    response.writeHead(423, { Connection: 'close' }).end('{"error":{"code":"LOCKED","message":"held","retryable":false}}')
  })
  await once(server.listen(0, '127.0.0.1'), 'listening')
  t.after(() => server.close())
  const c = connect(`http://127.0.0.1:${server.address().port}`)
  t.after(() => c.close())
  await assert.rejects(c.tryLock('x', { ttl: 2.007, maxHold: 1.14, delay: 1e-7 }), Locked)
  assert.deepEqual([sent.ttl, sent.max_hold, sent.delay, sent.wait], ['2007ms', '1140ms', '1ms', '0ms'])
})
