// The table of lease cases that the clients in all languages pass.

import assert from 'node:assert/strict'
import { readFileSync } from 'node:fs'
import { test } from 'node:test'
import { Clocks, Lease, milliseconds } from '../coordd.mjs'

const table = new URL('../../testdata/lease.json', import.meta.url)
const { cases } = JSON.parse(readFileSync(table, 'utf8'))
assert(cases.length > 0)

for (const { what, steps } of cases) {
  test(what, () => {
    const clocks = new Clocks()
    const lease = new Lease()
    const sent = []
    for (const step of steps) {
      const at = clocks.read(step)
      if (step.send) sent[step.send] = at
      else if (step.code) lease.end()
      else if (step.answer) lease.renew(sent[step.answer], at, milliseconds(step.expires_in))
      else assert.equal(lease.left(at), step.left, JSON.stringify(step))
    }
    assert(steps.some(s => 'left' in s))
  })
}
