// The helpers for users' tests.

import assert from 'node:assert/strict'
import { cpSync, readFileSync, readdirSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { test } from 'node:test'
import { startNode } from '../testing.mjs'
import { binary, defer, directory, outputOf, packageDir, queued, run, until } from './cluster.mjs'

const limit = { timeout: 180_000 }
const patient = { timeout: 60, ttl: 600 }

test('a test node', limit, async t => {
  const node = await startNode({ binary })
  defer(t, () => node.close())
  let unrelated

  await t.test('a loss spares the successor and other namespaces', async t => {
    const namespace = node.namespace(t)
    const c = namespace.connect(patient)
    unrelated = await node.namespace(t).connect(patient).tryLock('a/b')
    const holders = await Promise.all(Array.from({ length: 120 }, () => c.shared('a/b')))
    const waiter = c.lock('a/b')
    await queued(c, 'a/b')
    await namespace.lose('a/b')
    assert.deepEqual(holders.filter(lock => !lock.lost), [])
    unrelated.check()
    const { fence } = await waiter
    assert.equal((await c.lockInfo('a/b')).holders[0].fence, fence)
  })
  assert(!unrelated.valid(), 'a lock is held after its test, want a closed client')

  await t.test('a loss without a notification', async t => {
    const namespace = node.namespace(t)
    const stale = await namespace.connect(patient).lock('a')
    await namespace.lose('a', { notify: false })
    stale.check()
    await assert.rejects(namespace.lose('a'), /no holder/)
  })
})

test('a failed start names its reason', limit, async t => {
  await assert.rejects(startNode({ binary: join(directory(t), 'missing') }), /COORDD_BINARY/)
  await assert.rejects(startNode({ binary: 'false' }), /status 1/)
})

/** Runs a program with the published files of the package, and its own temporary directory. */
function runInstalled(t, source) {
  const project = directory(t)
  const { files } = JSON.parse(readFileSync(join(packageDir, 'package.json')))
  for (const file of ['package.json', ...files]) {
    cpSync(join(packageDir, file), join(project, 'node_modules/coordd', file), { recursive: true })
  }
  writeFileSync(join(project, 'app.mjs'), source)
  const temporary = directory(t)
  const env = {
    PATH: process.env.PATH,
    TMPDIR: temporary,
    COORDD_BINARY: binary,
    COORDD_CONFIG: '/missing/file', // the node ignores it
  }
  return { child: run(t, process.execPath, [join(project, 'app.mjs')], { env }), temporary }
}

test("the manual's example passes, and leaves no file", limit, async t => {
  const manual = readFileSync(join(packageDir, '../../docs/testing-your-code.md'), 'utf8')
  const { child, temporary } = runInstalled(t, manual.match(/```js\n(.*?)```/s)[1])
  assert.match(await outputOf(child), /pass 1/)
  assert.deepEqual(readdirSync(temporary), [])
})

test('the node exits with a killed test', limit, async t => {
  const { child } = runInstalled(t, `import { startNode } from 'coordd/testing'
    process.stdout.write((await startNode()).url, () => process.kill(process.pid, 'SIGKILL'))`)
  const url = new URL('/livez', await outputOf(child, 'SIGKILL'))
  await until('the node has exited', () => fetch(url).then(() => false, () => true))
})
