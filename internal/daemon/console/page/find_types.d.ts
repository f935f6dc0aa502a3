// API responses for totals, namespaces and sessions. The conventions are those of types.d.ts.

import type { Session } from './types'

export interface JobTotals { failing: number; overdue: number; missed?: number; unhealthy: number }
export interface ShardTotals { degraded: number; down: number; stopped: number }
export interface Totals {
  locks: string; holders: string; waiters: string; sessions: string
  jobs?: JobTotals | null; shards?: ShardTotals | null
}

export type QuotaAmounts = Record<string, string | undefined>
export interface Quota { usage: QuotaAmounts; limits: QuotaAmounts; own: QuotaAmounts | null }

export interface NamespaceList {
  namespaces: { name: string; totals: Totals | null }[]; current: string; complete: boolean; next_page_token: string
}

export interface SessionLock { name: string; state: 'HELD' | 'WAITING'; mode: string; fence: string; since: string }
export interface SessionPage { session: Session; locks: SessionLock[]; next_page_token: string; now: string }
