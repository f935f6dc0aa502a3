// The dependencies between the package's modules.

import assert from 'node:assert/strict'
import { readFileSync, readdirSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { test } from 'node:test'
import { packageDir } from './cluster.mjs'

/** Returns the modules that a module loads, also inside functions. Types in comments load none. */
function dependencies(file) {
  const source = readFileSync(join(packageDir, file), 'utf8').replace(/\/\*\*.*?\*\//gs, '')
  const imports = source.matchAll(/\b(?:require\(|import\(|import |from )'(\.[^']+)'/g)
  return [...imports].map(([, path]) => join(dirname(file), path))
}

test('the modules have no import cycle', () => {
  const checked = new Set()
  function check(file, importers) {
    const chain = [...importers, file]
    assert(!importers.includes(file), `found the import cycle ${chain.join(' -> ')}, want none`)
    if (checked.has(file)) return
    for (const dependency of dependencies(file)) check(dependency, chain)
    checked.add(file)
  }
  const entries = readdirSync(packageDir).filter(file => /\.[cm]js$/.test(file))
  for (const entry of entries) check(entry, [])
  const library = readdirSync(join(packageDir, 'lib')).map(file => join('lib', file))
  assert.deepEqual(library.filter(file => !checked.has(file)), [], 'modules that no entry loads')
})
