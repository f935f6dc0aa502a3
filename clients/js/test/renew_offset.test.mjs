// The table of renewal times that the clients in all languages pass.

import assert from 'node:assert/strict'
import { readFileSync } from 'node:fs'
import { test } from 'node:test'
import { renewAfter } from '../lib/lease.cjs'

const table = new URL('../../testdata/renew_offset.json', import.meta.url)
const { cases } = JSON.parse(readFileSync(table, 'utf8'))
assert(cases.length > 0)

for (const { what, interval, offset, after } of cases) {
  test(what, () => assert.equal(renewAfter(3 * interval, offset), after))
}
