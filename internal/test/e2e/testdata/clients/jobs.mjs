// The JavaScript version of jobs.py.
//
//   node jobs.mjs ADDRESSES OWNER

import { createInterface } from 'node:readline'
import { setTimeout as sleep } from 'node:timers/promises'
import { connect, CoorddError } from '../../../../../clients/js/coordd.mjs'
import { login } from './login.mjs'

const [addresses, owner] = process.argv.slice(2)
const client = connect(addresses, { owner, ttl: '2s', timeout: '1m', ...login })

class JobFailed extends Error {}

async function work(job, outcome) {
  console.log(`started ${job.key} ${job.fence}`)
  await sleep(10)
  if (outcome === 'crash') process.kill(process.pid, 'SIGKILL')
  if (outcome === 'fail') throw new JobFailed()
  console.log(`succeeded ${job.key} ${job.fence}`)
}

async function main() {
  for await (const line of createInterface({ input: process.stdin })) {
    const { name, options: { by_time: byTime, ...options }, outcome } = JSON.parse(line)
    try {
      const { ran, key, mark } =
        await client.once(name, { wait: '1m', byTime, ...options }, (_, job) => work(job, outcome))
      console.log(ran ? `ran ${key}` : `found ${key} ${mark.fence}`)
    } catch (err) {
      if (!(err instanceof JobFailed || err instanceof CoorddError)) throw err
      console.log(`error ${JSON.stringify(String(err))}`)
    }
  }
}

main()
