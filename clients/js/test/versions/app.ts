// An application that uses every subpath. typescript.test.mjs checks it, and Node runs it as it is.

import { metrics, trace } from '@opentelemetry/api'
import { connectFromEnv, type HookEvent, LockLost } from 'coordd'
import { FenceTable, StaleFence } from 'coordd/fencedb'
import { hook } from 'coordd/otel'
import { startNode } from 'coordd/testing'

const node = await startNode({ binary: undefined })
const namespace = node.namespace()
const record =
  hook({ tracerProvider: trace.getTracerProvider(), meterProvider: metrics.getMeterProvider() })
function print(event: HookEvent): void {
  record(event)
  console.log(event.name, event.outcome)
}

{
  await using c = connectFromEnv({ addresses: node.url, namespace: namespace.name, hook: print })
  await c.ping({ timeout: '1m' })
  {
    await using lock = await c.lock('scope')
    lock.check()
  }
  try {
    await using leadership = await c.election('leader').campaign()
    await namespace.lose(leadership.name, { notify: false })
  } catch (err) {
    console.log(err instanceof LockLost, err instanceof StaleFence)
  }
  await c.lock('client')
}
console.log(new FenceTable('sqlite', { schema: undefined }).createStatement().split(' ')[0])
await node.close()
