// The JavaScript version of holders.py.

import { randomUUID } from 'node:crypto'
import { once } from 'node:events'
import { setTimeout as sleep } from 'node:timers/promises'
import { connect } from '../../../../../clients/js/coordd.mjs'
import { login } from './login.mjs'

const urls = process.argv[2].split(',')
const pause = 1000 * Number(process.argv[3])

/** @param {ReturnType<typeof connect>} client @param {number} index */
async function hold(client, index) {
  await sleep(5000 * index / urls.length) // spreads the renewals
  const cause = await client.withLock(`js-${index}`, {}, signal => {
    console.log(`held ${index}`)
    return once(signal, 'abort')
  }).catch(err => err)
  console.log(`lost ${index} ${cause}`)
}

/** @param {ReturnType<typeof connect>} client @param {number} index */
async function write(client, index) {
  const wrote = () => console.log(`wrote ${index}`)
  for (;;) {
    await client.withLock(`write-${randomUUID()}`, {}, wrote)
      .then(wrote, err => console.log(`failed ${index} ${err}`)) // counts as a stall
    await sleep(pause)
  }
}

for (const i of urls.keys()) {
  for (const role of [hold, write]) role(connect([...urls.slice(i), ...urls.slice(0, i)], login), i)
}
