// Client certificates against a scripted node. TestClientsCertificateLogin uses a real cluster.

import assert from 'node:assert/strict'
import { execFileSync } from 'node:child_process'
import { appendFileSync, copyFileSync, readFileSync, rmSync } from 'node:fs'
import https from 'node:https'
import { extname } from 'node:path'
import { test } from 'node:test'
import { connect, Denied } from '../coordd.mjs'
import { defer, directory, until } from './cluster.mjs'
import { listen } from './servers.mjs'

/** Starts a node that reports the name in the client's certificate as each election's leader. */
async function setUp(t) {
  const dir = directory(t)
  const openssl = args => execFileSync('openssl', args.split(/\s+/), { cwd: dir, stdio: 'pipe' })
  for (const name of ['node', 'old', 'new']) {
    openssl(`req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=${name}
      -addext subjectAltName=IP:127.0.0.1 -keyout ${name}.key -out ${name}.crt`)
  }
  const install = (...names) => {
    for (const name of names) copyFileSync(`${dir}/${name}`, `${dir}/tls${extname(name)}`)
  }
  install('old.crt', 'old.key')
  const node = { statusFor: () => 200, keepAlive: false }
  const server = https.createServer({
    cert: readFileSync(`${dir}/node.crt`),
    key: readFileSync(`${dir}/node.key`),
    requestCert: true,
    rejectUnauthorized: false,
  }, async ({ method, socket }, response) => {
    const owner = socket.getPeerCertificate()?.subject?.CN
    const status = method === 'HEAD' ? 501 : await node.statusFor(owner)
    response.writeHead(status, status === 200 && node.keepAlive ? {} : { Connection: 'close' })
    response.end(JSON.stringify({
      index: '1',
      campaigning: '0',
      current: 'billing',
      leader: { owner, fence: '1', value: '' },
      error: {
        code: status === 401 ? 'DENIED' : 'NOT_LEADER', message: 'expired', retryable: status > 401,
      },
    }))
  })
  const address = `https://127.0.0.1:${await listen(t, server)}`
  const files = { ca: `${dir}/node.crt`, cert: `${dir}/tls.crt`, key: `${dir}/tls.key` }
  const logIn = (options, url = address) => {
    const client = connect(url, { timeout: 60, ...files, ...options })
    defer(t, () => client.close())
    return client
  }
  const warnings = []
  t.mock.method(process, 'emitWarning', message => warnings.push(message))
  return { dir, files, install, logIn, node, openssl, warnings }
}

const presented = async client => (await client.election('e').leader()).owner

test('a new connection uses the latest complete pair', async t => {
  const { files, install, logIn, warnings } = await setUp(t)
  const c = logIn()
  install('new.key')
  assert.deepEqual([await presented(c), await presented(c)], ['old', 'old'])
  rmSync(files.cert)
  assert.equal(await presented(c), 'old')
  assert.equal(warnings.length, 2, `got the warnings ${warnings}, want one for each problem`)
  install('new.crt')
  assert.equal(await presented(c), 'new')
})

test('a denial during a rotation is retried', async t => {
  const { install, logIn, node } = await setUp(t)
  const c = logIn()
  install('new.key')
  node.statusFor = name => {
    install('new.crt')
    return name === 'new' ? 200 : 401
  }
  assert.equal(await presented(c), 'new')
  node.statusFor = () => 401
  await assert.rejects(presented(c), Denied)
})

test('an expiry closes all idle connections', async t => {
  const { install, logIn, node } = await setUp(t)
  const c = logIn()
  node.keepAlive = true
  await Promise.all(Array.from({ length: 8 }, () => presented(c)))
  install('new.crt', 'new.key')
  let rejections = 0
  node.statusFor = name => {
    if (name === 'new') return 200
    rejections++
    return 503
  }
  assert.equal(await presented(c), 'new')
  assert.ok(rejections <= 1, `the node rejected ${rejections} attempts, want at most 1`)
})

test('relative paths survive a change of directory', async t => {
  const { dir, install, logIn } = await setUp(t)
  const original = process.cwd()
  process.chdir(dir)
  const c = logIn({ cert: 'tls.crt', key: 'tls.key' })
  process.chdir(original)
  install('new.crt', 'new.key')
  assert.equal(await presented(c), 'new')
})

test('the key defaults to the certificate file', async t => {
  const { files, logIn } = await setUp(t)
  appendFileSync(files.cert, readFileSync(files.key))
  assert.equal(await presented(logIn({ key: undefined })), 'old')
})

test('the namespace warning names the namespace of the certificate', async t => {
  const { logIn, warnings } = await setUp(t)
  process.env.COORDD_NAMESPACE = 'x'
  const c = logIn()
  delete process.env.COORDD_NAMESPACE
  await presented(c)
  assert.match(await until('the client warns', () => warnings[0]), /in use is 'billing'/)
})

test('invalid certificate options are rejected', async t => {
  const { dir, files, logIn, openssl } = await setUp(t)
  openssl('pkey -in old.key -aes128 -passout pass:secret -out encrypted.key')
  openssl('genpkey -algorithm ed25519 -out ed25519.key')
  for (const [options, message] of [
    [{ cert: undefined }, /key requires cert/],
    [{ cert: '' }, /invalid cert/],
    [{ cert: readFileSync(files.cert) }, /must be the path/],
    [{ key: readFileSync(files.key, 'utf8') }, /invalid key: [^-]*$/],
    [{ key: `${dir}/none` }, /ENOENT/],
    [{ key: `${dir}/new.key` }, /another certificate/],
    [{ key: `${dir}/ed25519.key` }, /another certificate/],
    [{ key: `${dir}/encrypted.key` }, /unencrypted/],
    [{ user: 'billing' }, /omit user/],
  ]) {
    assert.throws(() => logIn(options), message)
  }
  assert.throws(() => logIn({ ca: undefined }, 'http://127.0.0.1:1'), /if cert is set/)
})
