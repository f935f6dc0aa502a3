# The hand-written parts of the OpenAPI document. openapi.go adds the routes and their messages.

document:
  openapi: 3.0.3
  info:
    title: coordd
    license: {name: Apache-2.0, url: "https://www.apache.org/licenses/LICENSE-2.0"}
    description: >-
      Locks with fencing tokens, elections, sessions and unique IDs. 64-bit integers are strings,
      durations look like 15s or 0.5s, and bytes are base64-encoded. A null JSON parameter is treated
      as absent. The parameters of a POST or PUT may be sent as a JSON object, as a form, or in the
      query string.
  servers: [{url: /}]
  security: [{}, {user: []}, {token: []}]
  components:
    securitySchemes:
      user: {type: http, scheme: basic}
      token: {type: http, scheme: bearer}

# These schemas have no protobuf message, or a JSON form that differs from their message.
schemas:
  BatchCommand:
    type: object
    properties: {seq: {type: string}, verb: {type: string}, name: {type: string}, body: {type: object}}
  BatchResult:
    type: object
    description: The operation's response, or an object with an error field.
  Operations:
    type: object
    required: [operations]
    properties:
      operations:
        type: array
        description: >-
          Requests that run concurrently, in no particular order. Each has its own permission,
          idempotency key, rate limit, deadline and result.
        maxItems: 1024
        items:
          type: object
          required: [method, path]
          properties:
            method: {type: string, description: "The HTTP method, such as POST."}
            path:
              type: string
              description: >-
                The URL-encoded path and query, relative to /api/v1. It begins with /locks, /jobs,
                /elections, /ids, /sequences or /stale. Operators' routes are excluded.
            headers:
              type: object
              description: Up to 16 request headers, other than Authorization.
              additionalProperties: {type: string}
            body: {type: object, description: The route's parameters.}
  OperationLine:
    type: object
    description: >-
      One line of the response, with either status and body, or events. Each operation has one line
      with a status. If the response breaks off before that line, the operation's outcome is unknown.
      Ignore unknown fields and lines.
    required: [index]
    properties:
      index: {type: integer, description: "The operation's position in the request, from 0."}
      status: {type: integer, description: The HTTP status of the operation's response.}
      body:
        type: object
        nullable: true
        description: The body of that response, as the route describes it. Null at the end of an event stream.
      events: {type: string, description: The next text of an event stream.}

# GET /status adds these fields to the NodeStatus of an unreachable member.
downtime:
  down_since: {type: string, format: date-time, description: The time of the node's last response to another node.}
  down_since_exact: {type: boolean, description: False if the node may have been down for longer.}

headers: &headers
  Coordd-Cluster:
    description: The ID of the node's cluster. Omitted until the node has learned the ID.
    schema: {type: string}

queued:
  description: >-
    The request has Coordd-Poll, and is still queued. Repeat it with the same Idempotency-Key and
    parameters, at any node. Otherwise its place expires after one TTL.
  headers: *headers
  content:
    application/json:
      schema:
        type: object
        required: [name, state]
        properties: {name: {type: string}, state: {type: string, enum: [QUEUED]}}

failure:
  description: An error. The HTTP status equals the error number, except that 408 becomes 409 and NOT_LEADER becomes 503.
  headers:
    <<: *headers
    Retry-After:
      description: The seconds until a retry may succeed. Sent with 503, and with a temporary 429.
      schema: {type: string}

# The descriptions of parameters and headers. The first of these scopes that has the name applies:
# the route, each segment of the route's path, and "all".
descriptions:
  all:
    namespace: The namespace. The default is the user's namespace, or "default".
    cluster: &cluster The expected cluster ID. Any other cluster rejects the request with WRONG_CLUSTER.
    min_index: The index from an earlier response. Also set cluster to the value from that response.
    value: The election's value in base64. Cannot be combined with text.
    text: The election's value as plain text. Cannot be combined with value.
    prefix: Selects the names that begin with this text.
    contains: Searches for this text, ignoring case. A page may be empty although more pages follow.
    page_size: The maximum number of items in a page. # the parameter limit of a list
    page: The next_page_token of the previous page.
    session: The session's ID.
    secret: The session's secret.
    generation: The session's generation, which each resume raises.
    ack: The lowest seq that still awaits a response. The default is the request's own.
    not_after: A time on the cluster's clock, in nanoseconds, after which the command fails with DEADLINE_EXCEEDED.
    events_seen: Acknowledges the session's events up to this event_seq.
    Coordd-Cluster: *cluster
    Coordd-Throttled: >-
      Declares that the caller retries BUSY itself, so the node does not wait for the request's turn.
      The value is the number of times that a rate limit has rejected this call, starting at 0.
    Coordd-Token: The secret token from the response that granted the hold.
    Coordd-Poll: >-
      A duration, such as 5s. If the request is still queued after this time, or after half of its TTL,
      the node responds 202, and only a new request keeps the place. 0s returns as soon as the request
      is queued. Requires keep_place. Nodes before 0.6.0 ignore the header.
    Idempotency-Key: >-
      A unique text of up to 255 bytes, such as a UUID. A retry with the same key and parameters, at any
      node, executes at most once. The cluster remembers a key for two minutes.
    Idempotency-Release: >-
      The Idempotency-Key of the acquisition, if the caller sent that request exactly once. The cluster
      then retains only a digest of the key.
    Last-Event-ID: The ID of the last event received, after which the stream resumes.

  locks: &locks
    name: The name, as one URL-encoded path segment. Encode a slash as %2F, and a space as %20.
    ttl: How long the hold outlives its last renewal, from 1s to 24h. The default is 15s.
    wait: >-
      How long to wait in the queue, up to 1h. The default, 0s, fails with LOCKED instead. A retry with the
      same Idempotency-Key must repeat this value, not the remaining time.
    keep_place: >-
      Keeps the place in the queue for one TTL after the caller disconnects, so that a retry finds it.
      Requires an Idempotency-Key.
    owner: The holder's name, which other clients see. The default is the user or the IP address.
    metadata: Keys and values that other clients see, up to 4 KiB. In a query or form, write k=v,k=v.
    max_hold: Ends the hold after this duration, regardless of renewals.
    delay: Keeps the lock unavailable for this duration after an expiry or a forced release.
    shared: Acquires a read lock. Cannot be combined with limit.
    limit: Acquires a semaphore with this many permits. All of its holders must send the same limit.
    count: The number of the semaphore's permits to acquire. The default is 1.
    mode: The kind of hold. The default is EXCLUSIVE.
    names: The locks to acquire, all or none.
    holding: The fencing tokens that the caller holds. A wait that would close a cycle fails with DEADLOCK.
    reentrant: Reenters the lock if holding has its fencing token. Each entry needs a release.
    fence: The fencing token of the hold.
    ticket: The seq of the queued request.
    to: The ID of the waiter's session.
    seq: The command's number in its session, from 1. A retry repeats the number, and executes at most once.
    key: The key of the job's run.
    keep: How long the mark is kept. The default is 35 days; for per and cron, ten intervals, and at least 1h.
    exit_code: The exit code of the failed attempt.
    reason: Why the attempt failed. Readers of the job see the first 128 bytes.
    order: Sorts by name, by the number of waiters, or by the age of the hold.
    elections: Selects only the locks whose holder has a value.
    collapse_shards: Omits the locks of shard groups, and counts them in the first page's shard_locks.
    unless_digest: The digest of an earlier response. A response with the same digest omits the locks.
  elections: *locks
  marks:
    <<: *locks
    all: Deletes all marks of the lock. Cannot be combined with key.
    by_time: Also deletes the marks of all cron keys with the same scheduled time as key.
  jobs:
    <<: *locks
    key: The key of the run, which completes once. Send exactly one of key, per and cron.
    per: Derives the key from the current period of this length, by the leader's clock.
    cron: Derives the key from the latest scheduled time. Five fields, or six with the seconds first.
    timezone: The IANA name of the zone of cron. The default is UTC.
    time: >-
      The caller's current clock in each attempt, in RFC 3339; never the time of the first attempt or the
      scheduled time. With cron, time minus elapsed selects the run, and time must be within two minutes of
      the leader's clock, which is the default. With per, time only validates the leader's clock.
    elapsed: >-
      How long ago the scheduler started the caller, measured anew in each attempt. With cron, it selects
      the run of that start. With key, a mark that has expired since the start still counts. It has no effect with per.
    by_time: Makes all cron keys with the same scheduled time one run, so that an edited schedule repeats no run.
    fence: The fencing token of the hold under which the job is about to start.
    runs: The number of completed runs to return for each job, up to 100. The default is 1.
    state: Selects the jobs in this state.
    unhealthy: Selects the jobs that are overdue, failing or missing runs.

  POST /jobs/{name}/done:
    key: The key from the response that started the job.
    keep: >-
      How long the mark is kept. The default is the keep of the job's start. Nodes before 0.6.0 do not
      remember that value, so send it again.
  POST /locks/{name}/force-release:
    reason: Why the operator releases the lock, in up to 256 bytes.
    now: Frees the lock before the holder's lease has ended, so that only fencing protects the resource.
  POST /locks/{name}/resize: {limit: The semaphore's new number of permits.}
  POST /ids:
    format: uuid (default), uuid7, int, base32, base62, reversed, snowflake or int53. Each ID is a string.
    pool: The worker pool of snowflake and int53 IDs. The defaults are "default" and "default-int53".
    seq: The sequence of the other formats. The default is "default".
  POST /operations: {namespace: The default namespace of the operations.}
  POST /locks/{name}/acquire: &session
    wait: How long the request may stay queued. The default is unlimited, and 0s fails with LOCKED instead.
  POST /locks: *session
  POST /elections/{name}/campaign: *session
  DELETE /locks/{name}: &cancel
    Idempotency-Key: >-
      Without a Coordd-Token, cancels the POST that had this key and these parameters: ends its wait or
      hold, and blocks the key for two minutes.
  DELETE /elections/{name}: *cancel
  DELETE /jobs/{name}: *cancel
  GET /locks/{name}: &get {fence: Lists the hold with this fencing token first.}
  GET /any/locks/{name}: *get
  GET /stale/locks/{name}: *get
