// Checked by tsc, never run: the types of coordd/fencedb as a program sees them.

import { connect, LockLost } from 'coordd'
import { FenceTable, StaleFence, type Query } from 'coordd/fencedb'

declare const query: Query
const fences = new FenceTable('postgres', { schema: 'public' })
const lock = await connect().lock('accounts/7')

export const count: number = await fences.transaction(query, lock, async () => 1)
export const text: string = await fences.transaction(query, lock, { idleTimeout: '1m' }, () => '')
export const asLockLost = (error: StaleFence): LockLost => error
await fences.check(query, { name: 'accounts/7', fence: 7n, mode: 'SHARED' })

// @ts-expect-error: a bare fence needs a name and a mode
await fences.check(query, lock.fence)
// @ts-expect-error: unknown dialect
new FenceTable('oracle')
