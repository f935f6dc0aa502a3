// connectFromEnv: the variables of the command line, and the options that replace them.

import assert from 'node:assert/strict'
import { readFileSync, writeFileSync } from 'node:fs'
import { test } from 'node:test'
import { inspect } from 'node:util'
import { connectFromEnv, Denied } from '../coordd.mjs'
import { binary, defer, directory, freePorts, outputOf, run, warnings } from './cluster.mjs'

/** Calls connectFromEnv with only these variables, which are named without their prefix. */
function connectWith(variables, options) {
  const original = process.env
  process.env = Object.fromEntries(
    Object.entries(variables).map(([name, value]) => [`COORDD_${name}`, value]))
  try {
    return connectFromEnv(options)
  } finally {
    process.env = original
  }
}

test('connectFromEnv', { timeout: 180_000 }, async t => {
  const cwd = directory(t)
  for (const args of ['init --cluster prod', 'issue --name n1']) {
    await outputOf(run(t, binary, ['pki', ...args.split(' ')], { cwd }))
  }
  const request = 'req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes'
  for (const args of [
    '-subj /CN=clients -keyout clients.key -out clients.crt',
    `-subj /CN=robot -keyout robot.key -out robot.crt -CA clients.crt -CAkey clients.key
      -addext subjectAltName=URI:spiffe://test/robot -addext basicConstraints=CA:FALSE
      -addext extendedKeyUsage=clientAuth`,
  ]) {
    await outputOf(run(t, 'openssl', `${request} ${args}`.split(/\s+/), { cwd }))
  }
  writeFileSync(`${cwd}/users.yaml`, `users:
    - {user: payments, password: hunter2, namespaces: [default, billing]}
    - {user: robot, certificate: ['spiffe://test/robot'], namespaces: [default]}
  `, { mode: 0o600 })
  const [port, natsPort, peerPort] = await freePorts(t, 3)
  const flags = `--name n1 --cluster prod --data-dir data --nats-users users.yaml
    --node-tls-cert pki/n1.crt --node-tls-key pki/n1.key --node-tls-ca pki/ca.crt
    --http-listen 127.0.0.1:${port} --nats-listen 127.0.0.1:${natsPort}
    --peer-listen 127.0.0.1:${peerPort} --client-tls-ca clients.crt`
  run(t, binary, ['serve', ...flags.split(/\s+/)], { cwd })

  const HTTP_URL = `https://127.0.0.1:${port}`
  const TLS_CA = `${cwd}/pki/ca.crt`
  const pair = { TLS_CERT: `${cwd}/robot.crt`, TLS_KEY: `${cwd}/robot.key` }
  function client(t, variables, options) {
    const valid = { HTTP_URL, TLS_CA, USER: 'payments', PASSWORD: 'hunter2', TIMEOUT: '1m' }
    const c = connectWith({ ...valid, ...variables }, options)
    defer(t, () => c.close())
    return c
  }
  const holderOf = async (c, name) => (await c.lockInfo(name)).holders[0]
  const acquires = async c => assert.equal(await c.withLock('login', () => 'ran'), 'ran')

  await t.test('the variables set the login, namespace, owner and TTL', async t => {
    const c = client(t, { NAMESPACE: 'billing', OWNER: 'web-1', TTL: '1h30m' }, { ttl: undefined })
    await c.lock('a')
    const { owner, expiresIn } = await holderOf(c, 'a')
    assert.deepEqual([owner, Math.round(expiresIn / 600)], ['web-1', 9])
    assert.equal(await holderOf(client(t), 'a'), undefined)
    await assert.rejects(client(t, { PASSWORD: 'wrong' }).lock('a'), Denied)
  })

  await t.test('options replace variables, also invalid ones, without a warning', async t => {
    const messages = warnings(t, 'COORDD_NAMESPACE')
    const names = 'HTTP_URL NATS_URL USER PASSWORD TLS_CA NAMESPACE OWNER TIMEOUT TTL'.split(' ')
    const c = client(t, Object.fromEntries(names.map(name => [name, '?'])), {
      addresses: HTTP_URL, user: 'payments', password: 'hunter2', ca: TLS_CA,
      namespace: 'default', owner: 'explicit', timeout: 60, ttl: 60,
    })
    await c.lock('b')
    assert.equal((await holderOf(client(t), 'b')).owner, 'explicit')
    assert.deepEqual(messages, [])
  })

  await t.test('a login in the address replaces the variables', t => acquires(client(t,
    { USER: 'other', PASSWORD: 'wrong' },
    { addresses: HTTP_URL.replace('//', '//payments:hunter2@') })))

  await t.test('a user with a certificate needs no password',
    t => acquires(client(t, { ...pair, USER: 'robot', PASSWORD: '' })))

  await t.test('settings for NATS may accompany those for HTTP',
    t => acquires(client(t, { CREDS: 'a.creds', NATS_URL: `tls://127.0.0.1:${natsPort}` })))

  await t.test('the default address follows the TLS variables', () => {
    const empty = { HTTP_URL: '', NATS_URL: '', TLS_CA: '', TLS_CERT: '', TTL: '', NKEY: '' }
    for (const [variables, scheme] of [[empty, 'http'], [{ TLS_CA }, 'https'], [pair, 'https']]) {
      assert.equal(inspect(connectWith(variables)), `Client { ${scheme}://127.0.0.1:8411 }`)
    }
  })

  await t.test('durations have the syntax of Go', () => {
    for (const TTL of ['+1s', '1.s', '.5m', '1m30.s', '1000000\u03bcs', '1000000\u00b5s', '24h']) {
      assert.doesNotThrow(() => connectWith({ TTL }), TTL)
    }
    for (const TTL of ['30', '1d', '-5s', '5 s', '.s', '1.5.s', '1..5s', '999ms', '24h1ms']) {
      assert.throws(() => connectWith({ TTL }), /invalid COORDD_TTL/, TTL)
    }
  })

  await t.test('an error names the variable, and quotes no secret', () => {
    const plainURL = `http://payments:hunter2@127.0.0.1:${port}`
    for (const [variables, message, options] of [
      [{ HTTP_URL: `${plainURL}/x` }, /invalid COORDD_HTTP_URL/],
      [{ NATS_URL: plainURL }, /COORDD_NATS_URL is set.*set COORDD_HTTP_URL/],
      [{ CONFIG: 'coordd.yaml' }, /COORDD_CONFIG is set.*set COORDD_HTTP_URL/],
      [{ HTTP_URL: `${HTTP_URL},${plainURL}`, TLS_CA }, /COORDD_TLS_CA requires TLS/],
      [pair, /COORDD_TLS_CERT requires TLS/, { addresses: plainURL }],
      [{ TLS_CA: `${cwd}/none` }, /invalid COORDD_TLS_CA: ENOENT/],
      [{ TLS_CA: pair.TLS_KEY }, /invalid COORDD_TLS_CA: .* no PEM certificate/],
      [{ ...pair, TLS_CERT: cwd }, /invalid COORDD_TLS_CERT: EISDIR/],
      [{ ...pair, TLS_KEY: readFileSync(pair.TLS_KEY, 'utf8') }, /invalid COORDD_TLS_KEY/],
      [{ ...pair, TLS_KEY: `${cwd}/pki/n1.key` }, /COORDD_TLS_KEY.*another certificate/],
      [{ TLS_CERT: pair.TLS_CERT }, /COORDD_TLS_KEY/],
      [{ TLS_KEY: pair.TLS_KEY }, /set COORDD_TLS_CERT/],
      [{ CREDS: 'a.creds' }, /COORDD_CREDS .*set COORDD_USER/],
      [{ NKEY: 'a.nk' }, /COORDD_NKEY .*set COORDD_USER/],
      [{ NAMESPACE: 'a.b' }, /invalid COORDD_NAMESPACE/],
      [{ TIMEOUT: '0s' }, /invalid COORDD_TIMEOUT/],
      [{}, /there is no option pasword/, { pasword: 'hunter2' }],
      [{}, /takes only options/, plainURL],
      [{}, /takes only options/, new URL(plainURL)],
    ]) {
      assert.throws(() => connectWith({ PASSWORD: 'hunter2', ...variables }, options), err => {
        assert.match(err.message, message)
        assert.doesNotMatch(inspect(err), /hunter2|BEGIN/)
        return err instanceof TypeError
      }, `connectFromEnv accepted ${inspect(variables)}, want a TypeError`)
    }
  })
})
