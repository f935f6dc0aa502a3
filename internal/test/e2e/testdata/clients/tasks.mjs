// The JavaScript version of tasks.py.

import { createInterface } from 'node:readline'
import { connect, Locked } from '../../../../../clients/js/coordd.mjs'

const { COORDD_HTTP_URL, COORDD_USER: user, COORDD_PASSWORD: password } = process.env
const client = connect(COORDD_HTTP_URL, { user, password, ca: process.env.COORDD_TLS_CA })
const lines = createInterface({ input: process.stdin })[Symbol.asyncIterator]()

async function work(signal, lock) {
  signal.onabort = () => console.log('lost')
  console.log(`started ${lock.key ?? ''}`)
  const { value: exitCode } = await lines.next()
  signal.onabort = null
  if (exitCode !== '0') throw new Error('the work failed')
}

for await (const line of lines) {
  const { name, ...options } = JSON.parse(line)
  try {
    if (options.cron) await client.once(name, { byTime: true, ...options }, work)
    else if (options.key) await client.once(name, options, work)
    else await client.withLock(name, options, work)
    console.log('ok')
  } catch (err) {
    console.log(err instanceof Locked ? 'locked' : JSON.stringify(String(err)))
  }
}
