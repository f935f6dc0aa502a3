// Lists of locks, and the warning about COORDD_NAMESPACE.

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { cluster, outputOf, program } from './cluster.mjs'
import { rejection, scriptedNode } from './servers.mjs'

async function names(locks) {
  const all = []
  for await (const lock of locks) all.push(lock.name)
  return all
}

test('a namespace', { timeout: 300_000 }, async t => {
  const nodes = await cluster(t, 1)
  const c = nodes.client(t, nodes.addresses, { ttl: 600 })
  const held = ['p/a', 'p/b&ü', 'p/c', 'p/d-XY', 'p/e', 'q']
  for (const name of held) await c.lock(name)

  await t.test('listLocks reads all pages, and filters', async () => {
    assert.deepEqual(await names(c.listLocks()), held)
    assert.deepEqual(await names(c.listLocks({ prefix: 'p/', pageSize: 2 })), held.slice(0, -1))
    assert.deepEqual(await names(c.listLocks({ contains: 'xy' })), ['p/d-XY'])
    await assert.rejects(c.listLocks({ signal: AbortSignal.abort() }).next(), /abort/)
    for (const options of ['p/', { prefix: 1 }, { pageSize: 0 }, { limit: 1 }]) {
      await assert.rejects(c.listLocks(options).next(), TypeError)
    }
  })

  await t.test('an empty page does not end the list', async t => {
    const node = await scriptedNode(t, nodes, ({ params }) => [200, params.page
      ? { locks: [{ name: 'a', holders: [] }], next_page_token: '' }
      : { locks: [], next_page_token: '2' }])
    assert.deepEqual(await names(nodes.client(t, node.address).listLocks()), ['a'])
  })

  /** Returns the problems that a short program reports. */
  async function problems(variable, options, address = nodes.addresses[0]) {
    const output = await outputOf(program(t, nodes, `
      process.env.COORDD_NAMESPACE = '${variable}'
      const c = connect('${address}', ${JSON.stringify({ timeout: 30, ...options })})
      const [{ state }] = await Promise.all([c.lockInfo('q'), c.lockInfo('q')])
      if (state !== 'HELD') throw new Error('lockInfo returned ' + state + ', want HELD')`))
    return [...output.matchAll(/COORDD_NAMESPACE is .*?, but ([^:;]*)/g)].map(match => match[1])
  }

  await t.test('a different COORDD_NAMESPACE causes one warning, and no switch', async () => {
    for (const options of [{}, { namespace: 'default' }]) {
      assert.deepEqual(await problems('billing', options), ["the namespace in use is 'default'"])
      assert.deepEqual(await problems('default', options), [])
    }
  })

  await t.test("the node reports the user's namespace", async t => {
    let lookup = [200, { current: 'billing' }]
    const { address } = await scriptedNode(t, nodes, ({ path }) =>
      path === '/namespaces' ? lookup : [200, { lock: { name: 'q', state: 'HELD', holders: [] } }])
    assert.deepEqual(await problems('billing', { user: 'ann' }, address), [])
    lookup = rejection(404, 'NOT_FOUND')
    assert.deepEqual(await problems('billing', { user: 'ann' }, address),
      ["the lookup of the user's namespace failed"])
  })
})
