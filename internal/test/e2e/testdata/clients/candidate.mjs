// The JavaScript version of candidate.py.
//
//   node candidate.mjs ADDRESSES ELECTION OWNER DIRECTORY

import { existsSync } from 'node:fs'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { connect } from '../../../../../clients/js/coordd.mjs'
import { login } from './login.mjs'

const [addresses, name, owner, directory] = process.argv.slice(2)
const election = connect(addresses, { owner, ttl: '2s', timeout: '1m', ...login }).election(name)

function keepsLeading(signal, fence) {
  const now = process.hrtime.bigint()
  if (signal.aborted) return false
  console.log(`leading ${fence} ${now}`)
  return !existsSync(join(directory, String(fence)))
}

async function lead(signal, leadership) {
  try {
    if (keepsLeading(signal, leadership.fence)) await leadership.proclaim('proclaimed')
    while (keepsLeading(signal, leadership.fence)) await sleep(10)
  } finally {
    console.log(`ended ${leadership.fence}`)
  }
}

async function observe() {
  for await (const leader of election.observe()) {
    if (leader) console.log(`observed ${leader.fence} ${leader.owner} ${leader.text}`)
  }
}

async function campaign() {
  for (;;) await election.run('elected', lead)
}

Promise.all([observe(), campaign()])
