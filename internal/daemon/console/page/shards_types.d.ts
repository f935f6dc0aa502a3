// Responses of shard.list and shard.get. See types.d.ts for the conventions. A 0.3.0 node omits the
// optional fields.

export interface ShardGroup {
  name: string; count: number; workers: number; unowned: number; moving: number; stuck: number
  state?: string; failing?: number; stalled?: number; recorded_count?: number; crashes?: number; broken?: number
}
export interface ShardList { groups: ShardGroup[]; next_page_token: string }

export interface ShardWorker {
  name: string; session: string; shards: number; leaving: boolean; absent: boolean; metadata: Record<string, string>
  unresponsive?: boolean; crash_looping?: boolean
}
export interface ShardEntry {
  session: string; worker: string; origin: string; phase: string; since: string; drain?: string | null
  broken: boolean; failing: number; failures: { shard: number; error: string }[]
  crashed: boolean; crashed_at: string; crash_time?: string | null
}
export interface Shards {
  group: ShardGroup; workers: ShardWorker[]; owners: number[]; moving: number[]; stuck: number[]
  entries?: ShardEntry[]; now?: string; recording?: boolean
}
