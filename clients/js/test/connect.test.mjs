// Addresses, options and credentials of a client.

import assert from 'node:assert/strict'
import { readFileSync, writeFileSync } from 'node:fs'
import { test } from 'node:test'
import { inspect } from 'node:util'
import { connect, Denied } from '../coordd.mjs'
import { binary, directory, freePorts, outputOf, run } from './cluster.mjs'

test('the default address comes from the environment', t => {
  const original = process.env.COORDD_HTTP_URL ?? ''
  t.after(() => { process.env.COORDD_HTTP_URL = original })
  delete process.env.COORDD_HTTP_URL
  assert.equal(inspect(connect()), 'Client { http://127.0.0.1:8411 }')
  process.env.COORDD_HTTP_URL = ''
  assert.equal(inspect(connect()), 'Client { http://127.0.0.1:8411 }')
  process.env.COORDD_HTTP_URL = 'http://127.0.0.1:1, http://127.0.0.1:2'
  assert.equal(inspect(connect()), 'Client { http://127.0.0.1:1, http://127.0.0.1:2 }')
  assert.equal(inspect(connect('http://127.0.0.1:3')), 'Client { http://127.0.0.1:3 }')
})

test('invalid addresses and options are rejected', () => {
  for (const address of [
    null, '', [], 'localhost:8411', '127.0.0.1', 'nats://127.0.0.1:4222',
    'http://127.0.0.1:8411/api/v1', 'http://user:hunter2@127.0.0.1/x', { password: 'hunter2' },
  ]) {
    assert.throws(() => connect(address), err => err instanceof TypeError &&
      /is not the address of a node/.test(err.message) && !err.message.includes('hunter2'))
  }
  for (const [options, message] of [
    [{ timeout: Infinity }, /^TypeError: timeout is a number of seconds/],
    [{ signals: 'SIGTERM' }, /^TypeError: signals are a list/],
    [{ signals: ['SIGNONE'] }, /^TypeError: signals are a list/],
    [{ signals: ['SIGKILL'] }, /^TypeError: signals are a list/],
    [null, /^TypeError: options are an object/],
    [{ pasword: 'x' }, /^TypeError: there is no option pasword/],
  ]) {
    assert.throws(() => connect('http://127.0.0.1:1', options), message)
  }
})

test('a user, a password and a CA', { timeout: 180_000 }, async t => {
  const cwd = directory(t)
  for (const args of ['init --cluster prod', 'issue --name n1', 'init --cluster b --dir other']) {
    await outputOf(run(t, binary, ['pki', ...args.split(' ')], { cwd }))
  }
  writeFileSync(`${cwd}/users.yaml`,
    'users: [{user: payments, password: "secret:ä", namespaces: [billing]}]', { mode: 0o600 })
  const [port, natsPort, peerPort] = await freePorts(t, 3)
  const flags = `--name n1 --cluster prod --data-dir data --nats-users users.yaml
    --node-tls-cert pki/n1.crt --node-tls-key pki/n1.key --node-tls-ca pki/ca.crt
    --http-listen 127.0.0.1:${port} --nats-listen 127.0.0.1:${natsPort}
    --peer-listen 127.0.0.1:${peerPort}`
  run(t, binary, ['serve', ...flags.split(/\s+/)], { cwd })

  const address = `https://127.0.0.1:${port}`
  const valid = { user: 'payments', password: 'secret:ä', ca: `${cwd}/pki/ca.crt`, timeout: 60 }
  const use = async (url, options, call = c => c.withLock('x', () => {})) => {
    const c = connect(url, options)
    await call(c).finally(() => c.close())
  }
  await use(address, valid) // also waits for the node to start
  await use(`https://payments:${encodeURIComponent(valid.password)}@127.0.0.1:${port}`,
    { ca: readFileSync(valid.ca, 'utf8') })
  const observe = c => c.election('x').observe().next()
  await use(address, { ...valid, namespace: 'billing' }, observe)
  for (const call of [undefined, observe, c => c.election('x').run('', () => {})]) {
    await assert.rejects(use(address, { ...valid, password: 'wrong' }, call), Denied)
    await assert.rejects(use(address, { ca: valid.ca }, call), Denied)
    await assert.rejects(use(address, { ...valid, namespace: 'default' }, call), Denied)
    for (const ca of [undefined, `${cwd}/other/ca.crt`]) {
      await assert.rejects(use(address, { ...valid, ca, timeout: 3600 }, call),
        { code: 'NOT_COORDD', retryable: false, message: /certificate/ })
    }
  }
  assert.throws(() => connect(`http://127.0.0.1:${port}`, valid), /for addresses with https/)
  assert.throws(() => connect(address, { ca: `${cwd}/none` }), /ENOENT/)
})

test('address errors hide the password', () => {
  for (const separator of ['#', '/', '?', ',', '\n/']) {
    const address = `https://ann:Secret${separator}Secret@127.0.0.1:8411`
    assert.throws(() => connect(address), { name: 'TypeError', message: /^(?!.*Secret)/s })
  }
})

test('address lists accept the separators of the command line', () => {
  for (const separator of [',', ' ', '\n', ', ,']) {
    const list = `http://127.0.0.1:1${separator}http://127.0.0.1:2${separator}`
    assert.equal(inspect(connect(list)), 'Client { http://127.0.0.1:1, http://127.0.0.1:2 }')
    assert.throws(() => connect(separator), TypeError)
  }
})
