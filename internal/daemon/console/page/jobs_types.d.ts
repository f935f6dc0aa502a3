// Responses of job.list and job.get. See types.d.ts for the conventions.

import type { Holder } from './types'

export interface Mark { name: string; key: string; owner: string; session: string; fence: string; done_at: string }
export interface Attempt {
  key: string; owner: string; fence: string; ended_at: string; duration?: string | null
  outcome: string; exit_code?: number | null; reason: string
}
export interface JobRecord {
  cron: string; timezone: string; attempts: Attempt[]; last_success?: Attempt | null; consecutive_failures: number
  first_key?: string; next_due?: string | null; overdue_at?: string | null
  missed?: { key: string; scheduled_at: string }[]; missed_runs?: string; missed_recently?: boolean; failed_recently?: boolean
}
export interface Job {
  name: string; runs: Mark[]; completed: string; running?: Holder | null; running_key: string; waiting: string
  state?: string; record?: JobRecord | null; unknown?: boolean
}
export interface JobList { now: string; recording?: boolean; jobs: Job[]; next_page_token: string }
