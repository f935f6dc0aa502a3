// The package in a strict TypeScript project. Run it with clients/versions/run.sh.

import assert from 'node:assert/strict'
import { cpSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { test } from 'node:test'
import { binary, cluster, directory, outputOf, packageDir, run, variables } from '../cluster.mjs'
import { install, link, root } from '../project.mjs'

const oldest = process.env.COORDD_TEST_VERSIONS === 'oldest'
const limit = { timeout: 300_000 }
const deprecations = ['--pending-deprecation', '--throw-deprecation']
const tsc = (t, cwd, flags) => outputOf(run(t, 'tsc', flags.trim().split(/\s+/), { cwd }))

const subpaths = `import api = require('@opentelemetry/api')
  import coordd = require('coordd')
  import fencedb = require('coordd/fencedb')
  import otel = require('coordd/otel')
  import testing = require('coordd/testing')
  const hook = otel.hook({
    tracerProvider: api.trace.getTracerProvider(), meterProvider: api.metrics.getMeterProvider(),
  })
  export = [coordd.connectFromEnv({ hook }), fencedb.FenceTable, testing.startNode]`

/** Returns a project with the defaults of `tsc --init`. */
async function project(t, source) {
  const cwd = install(t, source)
  link(cwd, '@opentelemetry/api')
  writeFileSync(join(cwd, 'package.json'), '{ "type": "module" }')
  writeFileSync(join(cwd, 'subpaths.cts'), subpaths)
  const files = ['types.mts', 'types.cts', 'fencedb.types.mts']
  if (!oldest) files.push('versions/app.ts') // needs `await using`
  for (const file of files) cpSync(join(packageDir, 'test', file), join(cwd, file))
  await tsc(t, cwd, '--init')
  return cwd
}

const modules = oldest
  ? ['--module nodenext --target es2022']
  : ['--module nodenext', '--module preserve --moduleResolution bundler']
for (const flags of modules) {
  test(`a strict project compiles with ${flags}`, limit, async t => {
    const cwd = await project(t, root)
    const strict = `${flags} --noEmit --skipLibCheck false --exactOptionalPropertyTypes`
    await tsc(t, cwd, strict)
    link(cwd, '@types/node')
    await tsc(t, cwd, `${strict} --types node --lib esnext`)
    if (!oldest) await tsc(t, cwd, `${strict} --types node --target es2022`)
  })
}

test('the source passes its type check with the real OpenTelemetry types', limit, async t => {
  const cwd = directory(t)
  cpSync(packageDir, cwd, { recursive: true })
  link(cwd, '@opentelemetry/api')
  writeFileSync(join(cwd, 'opentelemetry.d.ts'), '')
  await tsc(t, cwd, '--project .')
})

test('a program causes no deprecation warning', limit, async t => {
  const nodes = await cluster(t, 1)
  // Node omits some warnings below node_modules, so the program runs in the package itself.
  const source = `
    for (const subpath of ['fencedb', 'testing']) require('coordd/' + subpath)
    const c = require('coordd').connectFromEnv({ hook: require('coordd/otel').hook() })
    Promise.all([
      c.ping(), c.withLock('a', () => {}), c.once('b', { key: 'k' }, () => {}), c.newUUID7(),
      c.election('c').run('', () => c.election('c').observe().next()), c.snowflake().next(),
    ]).then(() => c.close()).then(() => console.log('done'))`
  const env = { ...process.env, ...variables(nodes), COORDD_TIMEOUT: '1m' }
  const child = run(t, process.execPath, [...deprecations, '-e', source], { cwd: packageDir, env })
  assert.equal(await outputOf(child), 'done')
})

if (oldest) {
  test('the subpaths resolve without the exports of package.json', limit, async t => {
    const cwd = await project(t, root)
    await tsc(t, cwd, '--strict --noEmit --target es2022 --module commonjs subpaths.cts')
  })
} else {
  test('await using works with type stripping, and after compilation', limit, async t => {
    const cwd = await project(t, packageDir)
    await tsc(t, cwd, '--target es2022 --lib esnext,dom')
    const env = { PATH: process.env.PATH, COORDD_BINARY: binary }
    for (const file of ['versions/app.ts', 'versions/app.js']) {
      const output = await outputOf(run(t, process.execPath, [...deprecations, file], { cwd, env }))
      assert.deepEqual(output.split('\n'), [
        'scope acquired', 'scope released', 'leader acquired', 'leader lost', 'true false',
        'client acquired', 'client released', 'CREATE',
      ])
    }
  })
}
