// The published package: its entry points, bundles, types, README and lint configuration.

import assert from 'node:assert/strict'
import { cpSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { test } from 'node:test'
import {
  cluster, directory, environment, loginSource, outputOf, packageDir, run, variables,
} from './cluster.mjs'
import { install, manifest, read, root } from './project.mjs'

// Makes a newer Node behave like Node 18, which cannot require an ES module.
const olderNode = ['--no-experimental-require-module']
  .filter(() => process.features.require_module)

const usage = `
  const c = connect(undefined, ${loginSource})
  c.withLock('package', () => c.tryLock('package')).catch(err => {
    console.log(err.name, err.constructor.name, err.stack.split(':')[0], err instanceof Locked,
      typeof FenceTable)
  })`
const usageOutput = 'Locked Locked Locked true function'
const sources = {
  'app.cjs': `const { FenceTable } = require('coordd/fencedb')
    const { connect, Locked } = require('coordd'); ${usage}`,
  'app.mjs': `import { FenceTable } from 'coordd/fencedb'
    import { connect, Locked } from 'coordd'; ${usage}`,
  'mixed.mjs': `import { FenceTable } from 'coordd/fencedb'
    import { connect } from 'coordd'
    import required from './required.cjs'
    const { Locked } = required; ${usage}`,
}

test('the package', { timeout: 180_000 }, async t => {
  const nodes = await cluster(t, 1)
  const node = (cwd, file, env = environment(nodes)) =>
    outputOf(run(t, process.execPath, [...olderNode, file], { cwd, env }))
  function project(t, source) {
    const cwd = install(t, source)
    writeFileSync(join(cwd, 'required.cjs'), "module.exports = require('coordd')")
    for (const [file, text] of Object.entries(sources)) writeFileSync(join(cwd, file), text)
    return cwd
  }

  await t.test('require and import share their classes', async t => {
    for (const source of [packageDir, root]) {
      const cwd = project(t, source)
      for (const file of Object.keys(sources)) assert.equal(await node(cwd, file), usageOutput)
    }
  })

  await t.test('only coordd/otel needs OpenTelemetry', async t => {
    const cwd = project(t, packageDir)
    const env = { ...environment(nodes), NODE_PATH: '' }
    assert.equal(await node(cwd, 'app.cjs', env), usageOutput)
    const output = await outputOf(
      run(t, process.execPath, ['-e', "import('coordd/otel')"], { cwd, env }), 1)
    assert.match(output, /Cannot find package '@opentelemetry\/api'/)
  })

  await t.test('minified bundles run without the package', async t => {
    const cwd = project(t, packageDir)
    const out = directory(t)
    for (const file of Object.keys(sources)) {
      for (const [format, bundle] of [['cjs', 'bundle.cjs'], ['esm', 'bundle.mjs']]) {
        const messages = await outputOf(run(t, 'esbuild', [
          file, '--bundle', '--minify', '--platform=node', '--log-level=warning',
          `--format=${format}`, `--outfile=${join(out, bundle)}`,
        ], { cwd }))
        assert.equal(messages, '')
        assert.equal(await node(out, bundle), usageOutput, `${file} as ${format}`)
      }
    }
  })

  await t.test('the examples of the README print what their comments state', async t => {
    const cwd = install(t, packageDir)
    const examples = [...read(packageDir, 'README.md').matchAll(/^```js\n(.*?)^```/gms)]
    assert(examples.length >= 5)
    for (const [, source] of examples) {
      writeFileSync(join(cwd, 'example.mjs'), source)
      const expected = [...source.matchAll(/console\.log\(.*\) \/\/ (.*)/g)].map(match => match[1])
      const output = (await node(cwd, 'example.mjs', variables(nodes))).split('\n')
      // A period boundary adds a warning.
      assert.deepEqual(output.filter(line => !/^\(node:|^\(Use /.test(line)), expected)
    }
  })
})

test('the installed types resolve', { timeout: 180_000 }, async t => {
  const cwd = install(t, root)
  const source = `import { connect, Lock } from 'coordd'
    import { FenceTable } from 'coordd/fencedb'
    export const used: [Promise<Lock>, unknown] = [connect().lock('x'), FenceTable]`
  for (const file of ['a.cts', 'b.mts', 'c.ts']) writeFileSync(join(cwd, file), source)
  for (const args of ['--module node16 a.cts b.mts', '--module commonjs c.ts']) {
    const flags = `--strict --noEmit --target es2022 --skipDefaultLibCheck ${args}`
    await outputOf(run(t, 'tsc', flags.split(' '), { cwd }))
  }
})

test('both manifests describe the same package', () => {
  const essentials = fields => JSON.stringify({
    ...fields, type: undefined, scripts: undefined,
    files: fields.files.filter(file => !/package\.json|README|LICENSE/.test(file)),
  })
  assert.equal(essentials(manifest(root)).replaceAll('clients/js/', ''),
    essentials(manifest(packageDir)))
  assert.equal(read(packageDir, 'LICENSE'), read(root, 'LICENSE'))
})

test('the lint finds errors inside modern syntax', { timeout: 60_000 }, async t => {
  const cwd = directory(t)
  cpSync(join(packageDir, '.eslintrc.json'), join(cwd, '.eslintrc.json'))
  const body = 'class { #a = 1n; #b() { return this.#a ?? missing?.c } }'
  writeFileSync(join(cwd, 'a.cjs'), `module.exports = ${body}`)
  writeFileSync(join(cwd, 'b.mjs'), `export default await ${body}`)
  const env = { ...process.env, NODE_PATH: `${process.env.NODE_PATH ?? ''}:/usr/share/nodejs` }
  const args = ['--format', 'unix', '--ext', '.cjs,.mjs', '.']
  const output = await outputOf(run(t, 'eslint', args, { cwd, env }), 1)
  assert.equal(output.match(/'missing' is not defined/g)?.length, 2, output)
})
