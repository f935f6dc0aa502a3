// Responses that are lost or replaced between a client and a healthy cluster.

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { WaitTimeout } from '../coordd.mjs'
import { cluster, queued, sleep, until } from './cluster.mjs'
import { listen, lossyProxy, scriptedNode } from './servers.mjs'

test('network faults', { timeout: 300_000 }, async t => {
  const nodes = await cluster(t)
  const { client } = nodes
  const c = client(t, nodes.addresses, { timeout: 15 })
  const state = async name => (await c.lockInfo(name)).state

  await t.test('a request whose response is lost is executed once', async t => {
    const proxy = await lossyProxy(t, nodes, 'reset')
    const addresses = [proxy.address, nodes.addresses[1]]
    const first = client(t, addresses)
    const fence = await c.withLock('once', (_, lock) => lock.fence)
    assert.equal((await first.lock('once')).fence, fence + 1n)
    assert.equal(proxy.lost, 1)
    assert.equal(await first.sequence('once').next(), 1n)

    const numbers = client(t, addresses).sequence('once')
    proxy.only = 'alloc'
    assert.equal(await numbers.next(), 2n)
    assert.equal(proxy.lost, 2)
    assert.equal(await numbers.next(), 3n)
  })

  await t.test('an address of another service is skipped', async t => {
    for (const response of [[404, 'no'], [200, { token: 'abc' }], [404, { error: { code: 4 } }]]) {
      const { address } = await scriptedNode(t, nodes, () => response)
      for (const call of [
        c => c.withLock('skipped', () => {}), c => c.lockInfo('x'), c => c.newUUID(),
        c => c.sequence('x').next(),
      ]) {
        await call(client(t, [address, ...nodes.addresses]))
        await assert.rejects(call(client(t, address)), { code: 'NOT_COORDD' })
      }
    }
  })

  await t.test('a proxy replaces a grant with its own error', async t => {
    let statuses
    const port = await listen(t, nodes.httpServer((incoming, response) => {
      const { method, headers, url } = incoming
      incoming.pipe(nodes.request(nodes.addresses[0] + url, { method, headers }, upstream => {
        const status = method === 'POST' && statuses.shift()
        if (!status) upstream.pipe(response.writeHead(upstream.statusCode))
        else upstream.resume().on('end', () => response.writeHead(status).end('{"error":{}}'))
      }))
    }))
    const proxied = client(t, nodes.url(port), { ttl: 600 })
    statuses = [408, 429, 500, 502]
    await (await proxied.tryLock('proxied')).release()
    statuses = [404]
    await (await proxied.lock('proxied')).release()
    statuses = [404]
    await assert.rejects(proxied.tryLock('proxied'), { code: 'NOT_COORDD' })
    await proxied.close()
    assert.equal(await state('proxied'), 'FREE')
  })

  // The cluster treats the retry as a new wait, which the client must cancel.
  await t.test('the response at the end of a wait is lost', async t => {
    const held = await c.lock('overdue')
    const proxy = await lossyProxy(t, nodes, 'reset')
    proxy.only = 'POST '
    proxy.limit = 1
    // With a second address, a late probe would move the wait away from the proxy.
    const waiter = client(t, proxy.address, { ttl: 600 })
    await assert.rejects(waiter.lock('overdue', { wait: 3 }), WaitTimeout)
    assert.equal(proxy.lost, 1)
    assert.equal((await c.lockInfo('overdue')).waiting, 0)
    await held.release()
  })

  await t.test('a node is silent', async t => {
    const silent = await lossyProxy(t, nodes, 'silent')
    const behindSilent = () =>
      client(t, [silent.address, nodes.addresses[1]], { timeout: 1.5, ttl: 5 })
    const lock = await behindSilent().lock('silent')
    // The client returns to the silent node if the other node is slow.
    assert(silent.lost > 0, 'the silent node lost no response, want at least one')
    const next = behindSilent().lock('silent')
    await queued(c, 'silent')
    const last = c.lock('silent')
    await sleep(6000) // longer than the TTL of the hold and of the place in the queue
    lock.check()
    await lock.release()
    const second = await next
    assert.equal(second.fence, lock.fence + 1n, 'the waiter lost its place')
    await second.release()
    await (await last).release()

    const isolated = client(t, silent.address, { timeout: 0.5, ttl: 600 })
    await assert.rejects(isolated.tryLock('silent'), { name: 'NoLeader', retryable: true })
    await until('the unseen grant is released', async () => await state('silent') === 'FREE')
  })
})
