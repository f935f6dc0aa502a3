package repo

import (
	"fmt"
	"go/ast"
	"go/constant"
	"go/token"
	"path"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/coordd/coordd/internal/test/testenv/refpage"
)

// limit is a row of docs/reference/limits.md: the description, the constant or default that sets
// the limit, its unit, and what happens when the limit is exceeded.
type limit struct{ what, from, unit, response string }

const (
	bytesOf = "bytes"
	times   = "time"
	number  = ""
)

// limits lists the user-visible limits by section.
var limits = []struct {
	heading string
	rows    []limit
}{
	{"Names and sizes", []limit{
		{"Name of a lock, sequence, pool, election, barrier or latch", "api/coordd/v1/subjects.MaxNameBytes", bytesOf, "`BAD_NAME`"},
		{"Job key", "api/coordd/v1/subjects.MaxNameBytes", bytesOf, "`BAD_REQUEST`"},
		{"Namespace name", "api/coordd/v1/subjects.MaxNamespaceBytes", bytesOf, "`BAD_NAME`"},
		{"Session owner", "internal/machine.MaxOwnerBytes", bytesOf, "`BAD_REQUEST`"},
		{"Session or hold metadata (keys and values)", "internal/machine.MaxMetadataBytes", bytesOf, "`BAD_REQUEST`"},
		{"Member metadata", "internal/daemon/config.MaxMetadataBytes", bytesOf, "the node does not start"},
		{"Election value", "internal/machine.MaxValueBytes", bytesOf, "`TOO_LARGE`"},
		{"Reason for a failed job attempt", "internal/machine.MaxJobReasonBytes", bytesOf, "the reason is truncated"},
		{"Reason for a forced release", "internal/machine.MaxReasonBytes", bytesOf, "`BAD_REQUEST`"},
		{"Minimum session secret", "internal/service/handler.minSecretBytes", bytesOf, "`BAD_REQUEST`"},
		{"Maximum session secret", "internal/service/handler.maxSecretBytes", bytesOf, "`BAD_REQUEST`"},
		{"`nonce` of `session.open` or `lock.take`", "internal/machine.MaxNonceBytes", bytesOf, "`BAD_REQUEST`"},
		{"`sealed` of `lock.take`", "internal/machine.MaxSealedBytes", bytesOf, "`BAD_REQUEST`"},
		{"Subject prefix", "api/coordd/v1/subjects.maxPrefixBytes", bytesOf, "the node does not start"},
		{"User name in the Go client", "pkg/client.maxUserBytes", bytesOf, "error"},
		{"Configuration, users, certificate, key or secret file", "internal/base/files.MaxBytes", bytesOf, "error"},
		{"List items and keys in a YAML file (twice as many with aliases expanded)", "internal/base/yamlfile.MaxItems", number, "error"},
		{"Entries in the file of `member apply`", "internal/cli.maxListedMembers", number, "error"},
	}},
	{"Sessions and locks", []limit{
		{"Minimum session TTL", "internal/machine.MinTTL", times, "`BAD_REQUEST`"},
		{"Default session TTL", "internal/service.TTLDefault", times, ""},
		{"Maximum session TTL", "internal/machine.MaxTTL", times, "`BAD_REQUEST`"},
		{"Maximum lock-delay", "internal/machine.MaxDelay", times, "`BAD_REQUEST`"},
		{"Minimum max-hold", "internal/machine.MinMaxHold", times, "`BAD_REQUEST`"},
		{"Maximum wait timeout, unless the wait is unlimited", "internal/service/handler.longestWait", times, "`BAD_REQUEST`"},
		{"Retention of a `lock.take` result (`remember`)", "internal/machine.MaxRemember", times, "`BAD_REQUEST`"},
		{"Retention of a job's record, plus twice the interval", "internal/machine.JobRetention", times, "the record expires"},
		{"Minimum tolerance for a late job (a tenth of the interval)", "internal/machine.shortestLateness", times,
			"the job is overdue"},
		{"Maximum tolerance for a late job", "internal/machine.longestLateness", times, "the job is overdue"},
		{"Minimum retention of a job's mark", "internal/machine.MinKeep", times, "`BAD_REQUEST`"},
		{"Maximum retention of a job's mark", "internal/machine.MaxKeep", times, "`BAD_REQUEST`"},
		{"Maximum job period", "internal/protocol/verb.MaxPeriod", times, "`BAD_REQUEST`"},
		{"Clock skew between the leader and a scheduled job's client", "internal/service/handler.maxCallerSkew", times, "`TIME_OVERFLOW`"},
		{"Jump of the leader's clock when it selects a job period", "internal/service/handler.maxClockJump", times, "`TIME_OVERFLOW`"},
		{"Locks acquired atomically (`LockAll`)", "internal/machine.MaxNames", number, "`BAD_REQUEST`"},
		{"Fencing tokens in `holding`", "internal/machine.MaxHolding", number, "`BAD_REQUEST`"},
		{"Steps of one session's deadlock searches per log entry", "internal/machine.MaxSearchSteps", number, "only short cycles are detected"},
		{"Description of a deadlock's cycle", "internal/machine.MaxCycleBytes", bytesOf, "the remaining links are counted"},
		{"Semaphore permits", "internal/machine.MaxLimit", number, "`BAD_REQUEST`"},
		{"Barrier parties", "internal/machine.MaxParties", number, "`BAD_REQUEST`"},
		{"Unacknowledged requests per session", "internal/machine.Window", number, "`WINDOW_FULL`"},
		{"Transitions per lock in `lock why`", "internal/machine.Transitions", number, "the oldest are evicted"},
		{"Series of missed runs in a job's record", "internal/machine.MaxJobSpans", number, "the oldest are evicted"},
		{"Consecutive missed runs that are counted one by one", "internal/service/missed.maxCountedRuns", number,
			"the others are estimated from the average interval"},
		{"Attempts in a job's record", "internal/machine.MaxJobAttempts", number, "the oldest are evicted"},
		{"Free locks with a retained history", "internal/machine.MaxFreeTimelines", number, "the oldest are evicted from the namespaces above their share"},
	}},
	{"Quotas", []limit{
		{"Sessions per cluster", "internal/machine.MaxSessions", number, "`QUOTA`"},
		{"Sessions per namespace", "internal/machine.MaxSessionsPerNamespace", number, "`QUOTA`"},
		{"Holds and waiters per cluster", "internal/machine.MaxTickets", number, "`QUOTA`"},
		{"Holds, waiters and reserved numbers per session", "internal/machine.MaxTicketsPerSession", number, "`QUOTA`"},
		{"Namespaces with their own quota, including `*`", "internal/machine.MaxQuotas", number, "`QUOTA`"},
		{"Holds per namespace", "internal/machine.MaxHoldsPerNamespace", number, "`QUOTA`"},
		{"Waiters per namespace", "internal/machine.MaxWaitersPerNamespace", number, "`QUOTA`"},
		{"Retained `lock.take` results per cluster", "internal/machine.MaxRemembered", number, "`QUOTA`"},
		{"Retained `lock.take` results per namespace", "internal/machine.MaxRememberedPerNamespace", number, "`QUOTA`"},
		{"Keys released with `Idempotency-Release` or `forget_nonce` per cluster", "internal/machine.MaxSpent", number, "the whole result is retained"},
		{"Keys released in that way per namespace", "internal/machine.MaxSpentPerNamespace", number, "the whole result is retained"},
		{"Job marks per cluster", "internal/machine.MaxMarks", number, "`QUOTA`, before the job starts"},
		{"Job marks per namespace", "internal/machine.MaxMarksPerNamespace", number, "`QUOTA`, before the job starts"},
		{"Extra marks for jobs that had already started", "internal/machine.SpareMarks", number, "`QUOTA`"},
		{"Extra cleanup sessions of a full namespace, with a TTL of up to 30 s", "internal/machine.SpareBriefSessions", number, "`QUOTA`"},
		{"Extra cleanup sessions with a TTL of up to 2 minutes", "internal/machine.SpareRetainedSessions", number, "`QUOTA`"},
		{"Extra canceled keys that had no pending request", "internal/machine.SpareBlockedKeys", number, "`QUOTA`"},
		{"Extra room for the values of leaders", "internal/machine.SpareValueBytes", bytesOf, "`QUOTA`"},
		{"Job records per cluster", "internal/machine.MaxJobBytes", bytesOf, "as for a namespace"},
		{"Job records per namespace", "internal/machine.MaxJobBytesPerNamespace", bytesOf,
			"the namespace's unscheduled records are evicted; then histories shrink and new jobs run unrecorded"},
		{"Barriers and latches per namespace", "internal/machine.MaxBarriersAndLatches", number, "`QUOTA`"},
		{"Sequences per cluster", "internal/machine.MaxSequences", number, "`QUOTA`"},
		{"Sequences per namespace", "internal/machine.MaxSequencesPerNamespace", number, "`QUOTA`"},
		{"Worker pools per cluster", "internal/machine.MaxPools", number, "`QUOTA`"},
		{"Worker pools per namespace", "internal/machine.MaxPoolsPerNamespace", number, "`QUOTA`"},
		{"Reserved or returned numbers per gapless (dense) sequence", "pkg/idgen.MaxOpenNumbers", number, "`QUOTA`"},
		{"Reserved or returned numbers per cluster", "pkg/idgen.MaxOpenOfCluster", number, "`QUOTA`"},
	}},
	{"Shards", []limit{
		{"Shards per group", "internal/protocol/shard.MaxCount", number, "`BAD_REQUEST`"},
		{"Workers per group", "internal/protocol/shard.MaxWorkers", number, "`QUOTA`"},
		{"Group name", "internal/protocol/shard.MaxGroupBytes", bytesOf, "`BAD_NAME`"},
		{"Worker name", "internal/machine.MaxOwnerBytes", bytesOf, "`BAD_NAME`"},
		{"Locks examined under one prefix of a group, such as `shards/GROUP/s/`", "internal/machine.maxLocksOfKind", number, "`shard.get` and `shard.list` ignore the rest"},
		{"Drain time", "internal/protocol/shard.MaxDrain", times, "`BAD_REQUEST`"},
		{"Linger time", "internal/protocol/shard.MaxLinger", times, "`BAD_REQUEST`"},
		{"Group records per cluster", "internal/machine.MaxShardBytes", bytesOf, "as for a namespace"},
		{"Group records per namespace", "internal/machine.MaxShardBytesPerNamespace", bytesOf,
			"`QUOTA`; new workers run without reports, and other reports lose their examples"},
		{"Retention of a crash, and of a group without workers", "internal/machine.ShardRetention", times,
			"the entry or record expires"},
		{"Crashes recorded per group", "internal/machine.MaxShardCrashes", number, "the earliest is dropped"},
		{"Examples of failing shards per worker", "internal/protocol/shard.MaxFailures", number, "the rest are only counted"},
		{"Error of a failing shard", "internal/protocol/shard.MaxErrorBytes", bytesOf, "the text is truncated"},
		{"Groups named in metrics (`--metrics-names`)", "internal/daemon/gauges.maxNamedShardGroups", number,
			"the rest are only counted"},
	}},
	{"IDs", []limit{
		{"IDs per `id.next` request or batch", "internal/protocol/verb.MaxIDTexts", number, "`COUNT_TOO_LARGE`"},
		{"IDs per `coordd id next`", "internal/cli.maxIDs", number, "exit code 2"},
		{"Numbers per range (default `max_range`)", "pkg/idgen.DefaultMaxRange", number, "`COUNT_TOO_LARGE`"},
		{"Numbers per call in the Go client", "pkg/idgen/alloc.MaxNumbers", number, "error"},
		{"Timestamps per request", "internal/protocol/verb.MaxTimestamps", number, "`COUNT_TOO_LARGE`"},
		{"Sequences created over a cluster's lifetime, plus its random base below 2²⁰", "pkg/idgen.MaxSequenceID", number, "`QUOTA`"},
		{"Workers per pool", "pkg/idgen.MaxWorkers", number, "`BAD_REQUEST`"},
		{"Minimum worker window", "pkg/idgen.MinWindow", times, "`BAD_REQUEST`"},
		{"Maximum worker window", "pkg/idgen.MaxWindow", times, "`BAD_REQUEST`"},
		{"Forward jump of the leader's clock", "pkg/idgen.MaxClockAhead", times, "`TIME_OVERFLOW`"},
		{"Clock skew between the leader and the caller of `worker accept-clock` or `fence advance`", "pkg/idgen.MaxClockApart", times, "`BAD_REQUEST`"},
		{"`fence advance` without confirmation, while tokens fit in 32 bits", "internal/machine.MaxUnconfirmedFence", number, "`BAD_REQUEST`"},
		{"`worker confirm --floor` ahead of the clock", "pkg/idgen.maxConfirmAhead", times, "`BAD_REQUEST`"},
	}},
	{"Requests and connections", []limit{
		{"Request body", "internal/protocol/verb.MaxRequestBytes", bytesOf, "`TOO_LARGE`"},
		{"Commands per batch", "internal/protocol/verb.MaxBatchCommands", number, "`TOO_LARGE`"},
		{"Search text (`contains`)", "internal/machine.MaxSearchBytes", bytesOf, "`BAD_REQUEST`"},
		{"Lock names that one search request examines", "internal/machine.MaxSearchedNames", number, "the search continues on the next page"},
		{"Total length of those names", "internal/machine.MaxSearchedBytes", bytesOf, "the search continues on the next page"},
		{"Namespaces per page of `GET /namespaces`", "internal/gateway.maxNamespacePage", number, "the rest is on the next page"},
		{"Entries per list page", "internal/service/handler.maxPage", number, "the rest is on the next page"},
		{"Locks examined per `job.list` or `shard.list` request", "internal/service/handler.maxScannedLocks", number, "the rest is on the next page"},
		{"Jobs named in metrics with `--metrics-names`", "internal/daemon.maxNamedJobs", number, "each namespace keeps one job per alert; the others are only counted"},
		{"Jobs, and groups, named in metrics when many namespaces have one", "internal/daemon/gauges.maxNamedSeries", number, "the others are only counted"},
		{"Namespaces named in metrics because of rejections", "internal/daemon/usage.maxRejected", number, "the others are summed, and named in the log"},
		{"Completed runs per job in `job.list`", "internal/service/handler.maxJobRuns", number, "`lock.marks` lists all"},
		{"Events in the feed per namespace, and leader changes", "internal/service/handler.feedLength", number, "the oldest event is evicted"},
		{"Text in the feed per namespace", "internal/service/handler.feedBytes", bytesOf, "the oldest event is evicted"},
		{"Namespaces in the feed", "internal/service/handler.feedNamespaces", number, "the namespace that has been quiet the longest is evicted"},
		{"Holders and waiters listed per lock, each", "internal/service/handler.maxShown", number, "the list is truncated; the counts include all"},
		{"Requests in flight per client, excluding keepalives", "internal/service.ClientOutstanding", number, "`BUSY`"},
		{"Requests in flight for all clients", "internal/service.Outstanding", number, "`BUSY` for namespaces above their share"},
		{"Wait behind more than 32 requests of the same namespace", "internal/admit/backlog.maxQueueAge", times, "`BUSY`"},
		{"The same for renewals and releases", "internal/admit/backlog.maxUpkeepAge", times, "`BUSY`"},
		{"Requests that wait to be decoded, plus as much for keepalives", "internal/admit.undecodedBytes", bytesOf, "`BUSY` for namespaces above their share"},
		{"Large requests in flight per namespace, plus as much for keepalives", "internal/admit.namespaceBytesInFlight", bytesOf, "`BUSY`"},
		{"Large requests in flight for all namespaces", "internal/admit.totalBytesInFlight", bytesOf, "`BUSY` for namespaces above their share"},
		{"Extra room for large renewals and releases in flight", "internal/admit.upkeepBytesInFlight", bytesOf, "`BUSY`"},
		{"Administrative requests in flight", "internal/admit.adminRequests", number, "`BUSY`"},
		{"Rejections that wait for their delay at the leader", "internal/service.maxDelayed", number, "further ones are sent at once"},
		{"Client connections per embedded NATS server, given enough file descriptors", "internal/daemon.maxClientConns", number, "the largest namespace loses its newest connection; without `users`, the new one is rejected"},
		{"File descriptors reserved for the node itself (at most half of all)", "internal/daemon.reservedDescriptors", number, ""},
		{"HTTP connections per node", "internal/daemon.maxHTTPConns", number, "the largest namespace loses a connection, an idle one if possible"},
		{"Waiting or streaming HTTP requests per node (at most three quarters of the connections; those that share a request count half)", "internal/daemon.maxLong", number, "`BUSY` for a namespace above its share"},
		{"Memory per node for HTTP requests and responses above 8 KiB (at most a sixteenth of a cgroup memory limit)", "internal/admit.maxBodyBytes", bytesOf, "a namespace above its share waits"},
		{"Wait for that memory, or for a turn to decode or encode such a body", "internal/gateway.maxBodyWait", times, "`BUSY`"},
		{"Concurrent HTTP logins per node, plus as many while all are in use", "internal/gateway.maxLogins", number, "the largest namespace loses a login; its waits and streams get `BUSY`"},
		{"HTTP callers per node with their own request limit", "internal/gateway.maxCallers", number, "further addresses of a login share one limit, if their namespace is above its share"},
		{"Distinct wrong passwords or tokens per address and minute over HTTP", "internal/gateway.maxFailures", number, "`BUSY`, except for holders and for logins in use at that address"},
		{"Further wrong passwords from that address, per session", "internal/gateway.maxSessionFailures", number, "`BUSY` for that session"},
		{"Further wrong passwords from that address, per namespace", "internal/gateway.maxNamespaceFailures", number, "`BUSY` for holders of that namespace whose login the node has not verified"},
		{"Further wrong passwords from that address, for all sessions", "internal/gateway.maxHolderFailures", number, "`BUSY` for holders whose login the node has not verified"},
		{"Operations per `POST /operations`", "internal/gateway.maxOperations", number, "`TOO_LARGE`"},
		{"Maximum lock wait over HTTP", "internal/gateway.maxWait", times, "`BAD_REQUEST`"},
		{"`Idempotency-Key` header", "internal/gateway.maxKeyBytes", bytesOf, "`BAD_REQUEST`"},
		{"Retention of a grant for retries with its `Idempotency-Key` (longer while the lock is held)", "internal/gateway/hold.Remember", times, "the retry is a new request"},
		{"Lifetime of an HTTP hold's session after the wait or hold ends", "internal/gateway/hold.Linger", times, "the session expires"},
		{"Snowflake pools per user and namespace over HTTP", "internal/gateway.maxPools", number, "`BUSY`"},
		{"Maximum wait for a member to become a voter", "internal/service.longestChangeWait", times, "`BAD_REQUEST`"},
		{"Idle time of a snapshot download", "internal/service.saveRetention", times, "`NOT_FOUND`"},
	}},
	{"Nodes", []limit{
		{"Minimum free disk space for writes", "internal/daemon.reserveBytes", bytesOf, "the node transfers leadership"},
		{"Minimum free disk space of a healthy member", "internal/protocol/health.MinFreeBytes", bytesOf, "the failure tolerance drops"},
		{"Unapplied log entries on a ready node", "internal/protocol/health.MaxLag", number, "`/readyz` returns 503"},
		{"Minimum `--udp-datagram-size`", "pkg/transport/udp.MinDatagramSize", bytesOf, "the node does not start"},
		{"Maximum `--udp-datagram-size`", "pkg/transport/udp.MaxDatagramSize", bytesOf, "the node does not start"},
	}},
}

// noLimits matches constants that are named like limits but are not user-visible: cache and display
// sizes, parts of other limits, and copies of a limit that is checked earlier.
var noLimits = regexp.MustCompile(`^(?:internal/machine\.(?:MaxEndedTickets|maxResumes|minReplyBytes|MaxShown\w+)|` +
	`internal/admit\.(?:maxBuckets|maxIdleClients|minOverdraft|longestPause)|` +
	`internal/service\.(?:max(?:Traces|Watched|SnapshotReaders|NamespaceWarnings|DefaultsRetry)|min(?:DefaultsRetry|CachedShards)|longest(?:Trace|Header))|` +
	`internal/service/handler\.(?:max(?:Explained|ListedOwners|ShownBytes|ShownNames)|minRetention|(?:longest|shortest)Window)|` +
	`internal/service/missed\.maxPendingSpans|internal/natsserver\.max(?:PayloadBytes|PingsOut|CachedFailures)|internal/natsserver/access\.maxUserNameBytes|internal/protocol/retry\.maxSteps|internal/gateway\.max(?:FailingAddresses|Segments|KeptBody|Verified)|` +
	`internal/daemon/datadir\.(?:(?:longest|shortest)DomainPeriod|MaxDefaultsBytes)|internal/daemon\.(?:maxPeerFrameBytes|minPeriod)|internal/cli\.(?:longest|shortest)Window|internal/cli\.longestPreview|` +
	`pkg/client\.(?:max(?:NameBytes|ReasonBytes|ListUpdates|Buffered|Window|Flights|UnbatchedFlights|Deferred|Dials|Overdue)|longest\w+)|pkg/idgen\.(?:MaxStamp\w+|MaxV7\w+|maxLeases|maxDecimal)|pkg/idgen/alloc\.minSize)$`)

// constants evaluates the constants in the source code.
type constants struct {
	t    *testing.T
	dirs map[string]map[string]ast.Expr // directory, name
}

// in returns the constants of a directory, and the field defaults that are set by calls such as
// orDefault(&l.TTLDefault, 15*time.Second).
func (c *constants) in(dir string) map[string]ast.Expr {
	if all := c.dirs[dir]; all != nil {
		return all
	}
	all := make(map[string]ast.Expr)
	c.dirs[dir] = all
	for _, file := range parsed(c.t, dir, notTests) {
		for _, d := range file.Decls {
			if g, ok := d.(*ast.GenDecl); ok && g.Tok == token.CONST {
				for _, s := range g.Specs {
					if v := s.(*ast.ValueSpec); len(v.Values) == len(v.Names) {
						for i := range v.Names {
							all[v.Names[i].Name] = v.Values[i]
						}
					}
				}
			}
		}
		ast.Inspect(file, func(n ast.Node) bool {
			if call, ok := n.(*ast.CallExpr); ok && len(call.Args) == 2 {
				if f, ok := call.Fun.(*ast.Ident); ok && f.Name == "orDefault" {
					if of, ok := call.Args[0].(*ast.UnaryExpr); ok {
						if field, ok := of.X.(*ast.SelectorExpr); ok && all[field.Sel.Name] == nil {
							all[field.Sel.Name] = call.Args[1]
						}
					}
				}
			}
			return true
		})
	}
	return all
}

// value computes a constant expression of a directory.
func (c *constants) value(dir string, e ast.Expr) constant.Value {
	switch e := e.(type) {
	case *ast.BasicLit:
		return constant.MakeFromLiteral(e.Value, e.Kind, 0)
	case *ast.ParenExpr:
		return c.value(dir, e.X)
	case *ast.CallExpr: // a conversion
		return c.value(dir, e.Args[0])
	case *ast.BinaryExpr:
		x, y := c.value(dir, e.X), c.value(dir, e.Y)
		if e.Op == token.SHL {
			n, _ := constant.Uint64Val(y)
			return constant.Shift(x, token.SHL, uint(n))
		}
		return constant.BinaryOp(x, e.Op, y)
	case *ast.Ident:
		if of := c.in(dir)[e.Name]; of != nil {
			return c.value(dir, of)
		}
	case *ast.SelectorExpr:
		unit := map[string]time.Duration{"Hour": time.Hour, "Minute": time.Minute, "Second": time.Second, "Millisecond": time.Millisecond}[e.Sel.Name]
		if unit != 0 {
			return constant.MakeInt64(int64(unit))
		}
		for other := range c.dirs { // a package that is already parsed
			if x, ok := e.X.(*ast.Ident); ok && path.Base(other) == x.Name && c.in(other)[e.Sel.Name] != nil {
				return c.value(other, c.in(other)[e.Sel.Name])
			}
		}
	}
	c.t.Fatalf("%s: cannot evaluate the constant expression %v", dir, e)
	return nil
}

// show formats a limit with its unit.
func show(v constant.Value, unit string) string {
	n, exact := constant.Int64Val(constant.ToInt(v))
	if !exact {
		return "?"
	}
	switch {
	case unit == times && n/int64(8760*time.Hour) == 1:
		return "1 year"
	case unit == times && n >= int64(8760*time.Hour):
		return grouped(n/int64(8760*time.Hour)) + " years"
	case unit == times:
		return regexp.MustCompile(`([hm])(?:0m)?0s$`).ReplaceAllString(time.Duration(n).String(), "$1")
	case unit == bytesOf && n >= 1<<20 && n%(1<<20) == 0:
		return grouped(n>>20) + " MiB"
	case unit == bytesOf && n >= 1<<10 && n%(1<<10) == 0:
		return grouped(n>>10) + " KiB"
	case unit == bytesOf:
		return grouped(n) + " bytes"
	}
	return grouped(n)
}

func grouped(n int64) string {
	s := fmt.Sprint(n)
	for i := len(s) - 3; i > 0; i -= 3 {
		s = s[:i] + "," + s[i:]
	}
	return s
}

func TestReferenceLimits(t *testing.T) {
	t.Parallel()
	c := &constants{t, make(map[string]map[string]ast.Expr)}
	p := refpage.New("Limits and quotas")
	p.Text("[Quotas](../quotas.md) can lower some limits; [Server settings](settings.md) lists the other options.",
		"A rejected request changes nothing, and coordd never evicts a lock or session to make room.",
		"[Error codes](errors.md) gives the remedy for each code.",
		"Quotas on state that expires also limit [sustained rates](http.md#sustained-rates).")
	var documented []string
	for _, part := range limits {
		p.Text("##", part.heading)
		p.Table("Limit", "Value", "When exceeded")
		for _, l := range part.rows {
			dir, name := strings.TrimSuffix(l.from, path.Ext(l.from)), path.Ext(l.from)[1:]
			if c.in(dir)[name] == nil {
				t.Fatalf("%s does not exist: correct the row %q in this test", l.from, l.what)
			}
			documented = append(documented, l.from)
			p.Row(l.what, show(c.value(dir, c.in(dir)[name]), l.unit), l.response)
		}
	}
	called := regexp.MustCompile(`^(?:[mM]ax|[mM]in|longest|shortest)[A-Z]`)
	for _, dir := range []string{"internal/admit", "internal/machine", "internal/service", "internal/service/handler", "internal/natsserver", "internal/natsserver/access", "internal/daemon/config", "internal/daemon", "internal/daemon/datadir", "internal/gateway", "internal/cli",
		"internal/base/files", "api/coordd/v1/subjects", "pkg/client", "pkg/idgen", "pkg/idgen/alloc"} {
		for name := range c.in(dir) {
			if from := dir + "." + name; called.MatchString(name) && !slices.Contains(documented, from) && !noLimits.MatchString(from) {
				t.Errorf("docs/reference/limits.md lacks %s: add it to the limits in this test, or to noLimits, and run `make generate`", from)
			}
		}
	}
	p.Check(t, "limits.md")
}
