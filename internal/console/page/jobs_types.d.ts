// Responses of job.list, shard.list and shard.get. See types.d.ts for the conventions.

import type { Holder } from './types'

export interface Mark { name: string; key: string; owner: string; session: string; fence: string; done_at: string }
export interface Job {
  name: string; runs: Mark[]; completed: string; running?: Holder | null; running_key: string; waiting: string
}
export interface JobList { now: string; time?: string | null; jobs: Job[]; next_page_token: string }

export interface ShardGroup { name: string; count: number; workers: number; unowned: number; moving: number; stuck: number }
export interface ShardWorker {
  name: string; session: string; shards: number; leaving: boolean; absent: boolean; metadata: Record<string, string>
}
export interface Shards { group: ShardGroup; workers: ShardWorker[]; owners: number[]; moving: number[]; stuck: number[] }
