// Leads an election and runs a job once per key.
import { connectFromEnv } from '../../clients/js/coordd.mjs'

const c = connectFromEnv()
const election = c.election('scheduler')

async function report(signal, job) {
  signal.throwIfAborted() // throw to stop early: a return marks the job as done
  console.log(`writing report ${await c.snowflake().next()} for ${job.key}`)
}

await election.run('10.0.0.2:8080', async signal => {
  console.log(`the leader is ${(await election.leader()).text}`)
  const result = await c.once('report', { key: '2026-12', signal }, report)
  console.log(result.ran ? 'ran' : 'already done')
})
