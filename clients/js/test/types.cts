// How a CommonJS module uses the types. tsc checks this file; it is never run.

import coordd = require('coordd')

const required: Promise<coordd.Lock> = coordd.connect().lock('orders/42', { ttl: '30s' })

const isLost = (err: unknown): boolean => err instanceof coordd.LockLost && !err.retryable

// @ts-expect-error: a name is a string
coordd.connect().lock(42)

export = { isLost, required }
