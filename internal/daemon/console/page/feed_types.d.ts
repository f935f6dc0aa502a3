// Responses of GET /feed.

export interface FeedEvent {
  id: string; kind: string; time?: string; name: string; session: string; owner: string; fence: string; reason: string
  cycle: string[]; term: string; count: string
}
export interface Feed { events: FeedEvent[]; cursor: string; missed: boolean }
