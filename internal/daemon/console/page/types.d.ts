// API responses (docs/protocol.md): 64-bit integers are strings, durations look like "1.5s", and
// cluster times are nanoseconds.

export interface Holder {
  session: string; owner: string; fence: string; mode: string; count: string; since: string; until: string
  expires_in: string; metadata: Record<string, string>; delayed: boolean; value: string
}
export interface Waiter {
  session: string; owner: string; ticket: string; mode: string; count: string; since: string; names: string[]
}
export interface Lock {
  name: string; state: 'FREE' | 'HELD' | 'DELAYED'; holders: Holder[]; queue: Waiter[]
  waiting: string; holds: string; limit: string; in_use: string; delayed_for?: string
}
export interface GroupLocks { name: string; locks: string; waiting: string }
export interface LockList {
  index: string; now: string; locks: Lock[]; next_page_token: string
  shard_locks?: { groups: GroupLocks[]; more_groups: number }
}

export interface Transition {
  number: string; kind: string; at: string; index: string; session: string; owner: string; ticket: string; fence: string
  reason: string; until: string; value: string
}
export interface Why { index: string; now: string; lock: Lock; timeline: Transition[]; explanation: string[] }

export interface Session {
  session: string; owner: string; ttl: string; expires_in: string; holds: string; waits: string; metadata: Record<string, string>
}
export interface SessionList { sessions: Session[]; next_page_token: string }

export interface Sequence {
  name: string; next: string; remaining: string; min: string; max: string; step: string; cycle: boolean; order: string
  dense: boolean; reserved: string; returned: string; restored: boolean
}
export interface SequenceList { sequences: Sequence[]; next_page_token: string }

export interface Peer {
  name: string; round_trip?: string; connected: boolean; warmup_round: string; snapshot_sent: string; snapshot_size: string
}
/** An unreachable member has only its name, reachable: false and the start of its downtime. */
export interface Node {
  name: string; id: string; role: string; reachable: boolean; lag: string; term: string; version: string; uptime?: string; http_url: string
  disk_free_bytes: string; disk_free_unknown?: boolean; nats_connected: boolean; recovering: boolean; removed: boolean; disk_stalled: boolean; blank: boolean
  commit_stall?: string
  replica?: { result: 'agrees' | 'differs' | 'disputed'; index: string; hash: string }
  tls?: { reload_error: string; expiring_ca: string; external_end?: string }
  joining: string; first_start: string; missing: string[]; refused_by: string[]; told_by: string; certificate_end?: string
  wall_clock?: string; down_since?: string; down_since_exact?: boolean
  peers: Peer[]; links: { name: string; address: string; connected: boolean; error: string }[]
}
export interface Problem { member: string; code: string; text: string; advice?: string; command?: string }
export interface Status {
  health: {
    state: 'healthy' | 'degraded' | 'failing' | 'stalled' | 'no_leader' | 'no_quorum' | 'unknown'
    leader: string; voters: number; usable_voters: number; quorum: number; failure_tolerance: number | null; problems: Problem[]
  }
  cluster: { id: string; name: string; leader: string; term: string; fence: string }
  nodes: Node[]; active: string[]; proposed: string[] | null; learners?: string[]
  upgrade?: { finished: boolean; rollback_release: string }
}
export interface Health { state: 'SERVING' | 'ELECTING' | 'NO_QUORUM' | 'PARTITIONED' | 'STALLED'; leader_contact?: string; login: boolean }
export interface Member { name: string; role: string; leader: boolean; reachable: boolean }

export interface Sample { at: string; locks_per_s: number; commit_p50: string; commit_p99: string }
export interface Activity { step: string; samples: Sample[] }
