// Test helpers: an application that has installed the package.

import assert from 'node:assert/strict'
import { cpSync, existsSync, mkdirSync, readFileSync, symlinkSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { directory, packageDir } from './cluster.mjs'

export const root = join(packageDir, '../..')
export const read = (...path) => readFileSync(join(...path), 'utf8')
export const manifest = dir => JSON.parse(read(dir, 'package.json'))

/** Returns a project with only the published files of a package. */
export function install(t, source) {
  const cwd = directory(t)
  for (const file of ['package.json', ...manifest(source).files]) {
    cpSync(join(source, file), join(cwd, 'node_modules/coordd', file), { recursive: true })
  }
  return cwd
}

/** Adds packages of the version matrix to a project. ES modules and tsc ignore NODE_PATH. */
export function link(cwd, ...names) {
  for (const name of names) {
    const source = join(process.env.NODE_PATH ?? '', name)
    assert(existsSync(source), `cannot find ${name}: run this test with clients/versions/run.sh`)
    const target = join(cwd, 'node_modules', name)
    mkdirSync(dirname(target), { recursive: true })
    symlinkSync(source, target)
  }
}
