package repo

import (
	"fmt"
	"go/ast"
	"go/constant"
	"go/token"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"
)

// limit is a row of docs/limits.md: what is bounded, the constant or default that bounds it, what its number counts, and what who asks
// for more is told.
type limit struct{ what, from, unit, response string }

const (
	bytesOf = "bytes"
	times   = "time"
	number  = ""
)

// limits are those that a user can meet, by their headings.
var limits = []struct {
	heading string
	rows    []limit
}{
	{"Names and texts", []limit{
		{"name of a lock, sequence, pool, election, barrier or latch", "api/coordd/v1/subjects.MaxNameBytes", bytesOf, "`BAD_NAME`"},
		{"key of a job", "api/coordd/v1/subjects.MaxNameBytes", bytesOf, "`BAD_REQUEST`"},
		{"name of a namespace", "api/coordd/v1/subjects.MaxNamespaceBytes", bytesOf, "`BAD_NAME`"},
		{"owner of a session", "internal/machine.MaxOwnerBytes", bytesOf, "`BAD_REQUEST`"},
		{"metadata of a session or a hold, keys and values together", "internal/machine.MaxMetadataBytes", bytesOf, "`BAD_REQUEST`"},
		{"metadata of a member", "internal/config.MaxMetadataBytes", bytesOf, "refused at the start"},
		{"value of an election", "internal/machine.MaxValueBytes", bytesOf, "`TOO_LARGE`"},
		{"reason of a forced release", "internal/machine.MaxReasonBytes", bytesOf, "`BAD_REQUEST`"},
		{"secret of a session, at least", "internal/service/handler.minSecretBytes", bytesOf, "`BAD_REQUEST`"},
		{"secret of a session, at most", "internal/service/handler.maxSecretBytes", bytesOf, "`BAD_REQUEST`"},
		{"nonce of a session's opening, or of a `lock.take`", "internal/machine.MaxNonceBytes", bytesOf, "`BAD_REQUEST`"},
		{"what a `lock.take` seals", "internal/machine.MaxSealedBytes", bytesOf, "`BAD_REQUEST`"},
		{"prefix of the subjects", "api/coordd/v1/subjects.maxPrefixBytes", bytesOf, "refused at the start"},
		{"user of the Go client", "pkg/client.maxUserBytes", bytesOf, "an error"},
		{"file with settings, users, certificates, a key or a secret", "internal/files.MaxBytes", bytesOf, "an error"},
	}},
	{"Sessions and locks", []limit{
		{"TTL of a session, at least", "internal/machine.MinTTL", times, "`BAD_REQUEST`"},
		{"TTL of a session where none is given", "internal/service.TTLDefault", times, ""},
		{"TTL of a session, at most", "internal/machine.MaxTTL", times, "`BAD_REQUEST`"},
		{"lock-delay", "internal/machine.MaxDelay", times, "`BAD_REQUEST`"},
		{"max-hold, at least", "internal/machine.MinMaxHold", times, "`BAD_REQUEST`"},
		{"wait for a lock that has a limit", "internal/service/handler.longestWait", times, "`BAD_REQUEST`"},
		{"answer to a `lock.take` remembered", "internal/machine.MaxRemember", times, "`BAD_REQUEST`"},
		{"mark of a job kept, at least", "internal/machine.MinKeep", times, "`BAD_REQUEST`"},
		{"mark of a job kept, at most", "internal/machine.MaxKeep", times, "`BAD_REQUEST`"},
		{"period of a job", "internal/verb.MaxPeriod", times, "`BAD_REQUEST`"},
		{"leader's clock apart from that of a scheduled job's caller", "internal/service/handler.maxCallerSkew", times, "`TIME_OVERFLOW`"},
		{"jump of the leader's clock, for the key of a period", "internal/service/handler.maxClockJump", times, "`TIME_OVERFLOW`"},
		{"locks taken at once (`LockAll`)", "internal/machine.MaxNames", number, "`BAD_REQUEST`"},
		{"locks that a call says it is made under", "internal/machine.MaxHolding", number, "`BAD_REQUEST`"},
		{"permits of a semaphore", "internal/machine.MaxLimit", number, "`BAD_REQUEST`"},
		{"parties of a barrier", "internal/machine.MaxParties", number, "`BAD_REQUEST`"},
		{"numbered requests of a session that may be open at once", "internal/machine.Window", number, "`WINDOW_FULL`"},
		{"transitions of a lock that `lock why` knows", "internal/machine.Transitions", number, "the oldest are forgotten"},
		{"free locks whose transitions are kept", "internal/machine.MaxFreeTimelines", number, "the oldest are forgotten"},
	}},
	{"Quotas", []limit{
		{"sessions of the cluster", "internal/machine.MaxSessions", number, "`QUOTA`"},
		{"sessions of a namespace", "internal/machine.MaxSessionsPerNamespace", number, "`QUOTA`"},
		{"holds and waiters of the cluster", "internal/machine.MaxTickets", number, "`QUOTA`"},
		{"holds, waiters and reserved numbers of a session", "internal/machine.MaxTicketsPerSession", number, "`QUOTA`"},
		{"holds of a namespace", "internal/machine.MaxHoldsPerNamespace", number, "`QUOTA`"},
		{"waiters of a namespace", "internal/machine.MaxWaitersPerNamespace", number, "`QUOTA`"},
		{"answers to `lock.take` that are remembered, of the cluster", "internal/machine.MaxRemembered", number, "`QUOTA`"},
		{"the same of a namespace", "internal/machine.MaxRememberedPerNamespace", number, "`QUOTA`"},
		{"marks of jobs, of the cluster", "internal/machine.MaxMarks", number, "`QUOTA`, before the job begins"},
		{"marks of a namespace", "internal/machine.MaxMarksPerNamespace", number, "`QUOTA`, before the job begins"},
		{"marks beyond either, of jobs that had begun", "internal/machine.SpareMarks", number, "`QUOTA`"},
		{"barriers and latches of a namespace", "internal/machine.MaxGatesPerNamespace", number, "`QUOTA`"},
		{"sequences of the cluster", "internal/machine.MaxSequences", number, "`QUOTA`"},
		{"sequences of a namespace", "internal/machine.MaxSequencesPerNamespace", number, "`QUOTA`"},
		{"worker pools of the cluster", "internal/machine.MaxPools", number, "`QUOTA`"},
		{"worker pools of a namespace", "internal/machine.MaxPoolsPerNamespace", number, "`QUOTA`"},
		{"numbers of a dense sequence that are reserved or came back", "pkg/idgen.MaxOpenNumbers", number, "`QUOTA`"},
		{"the same of the cluster", "pkg/idgen.MaxOpenOfCluster", number, "`QUOTA`"},
	}},
	{"IDs", []limit{
		{"IDs of one `id.next`, or of a batch", "internal/verb.MaxIDTexts", number, "`COUNT_TOO_LARGE`"},
		{"IDs of one `coordd id next`", "internal/cli.maxIDs", number, "exit code 2"},
		{"numbers in a range of a sequence that names no other maximum", "pkg/idgen.DefaultMaxRange", number, "`COUNT_TOO_LARGE`"},
		{"numbers of one call of the Go client", "pkg/idgen/alloc.MaxNumbers", number, "an error"},
		{"timestamps of one request", "internal/verb.MaxTimestamps", number, "`COUNT_TOO_LARGE`"},
		{"sequences that a cluster can make in its life", "pkg/idgen.MaxSequenceID", number, "`QUOTA`"},
		{"workers of a pool", "pkg/idgen.MaxWorkers", number, "`BAD_REQUEST`"},
		{"window of a worker, at least", "pkg/idgen.MinWindow", times, "`BAD_REQUEST`"},
		{"window of a worker, at most", "pkg/idgen.MaxWindow", times, "`BAD_REQUEST`"},
		{"leader's clock ahead of the highest one seen and the time since", "pkg/idgen.MaxClockAhead", times, "`TIME_OVERFLOW`"},
		{"leader's clock apart from that of who calls `worker accept-clock`", "pkg/idgen.MaxClockApart", times, "`BAD_REQUEST`"},
		{"floor of `worker confirm` ahead of the clock", "pkg/idgen.maxConfirmAhead", times, "`BAD_REQUEST`"},
	}},
	{"Requests and connections", []limit{
		{"body of a request", "internal/verb.MaxRequestBytes", bytesOf, "`TOO_LARGE`"},
		{"commands in a batch", "internal/verb.MaxBatchCommands", number, "`TOO_LARGE`"},
		{"entries on a page of a list", "internal/service/handler.maxPage", number, "the next page has the rest"},
		{"holders, and waiters, that a lock's answer shows", "internal/service/handler.maxShown", number, "the numbers are those of all"},
		{"requests of one client under way, keepalives aside", "internal/service.ClientOutstanding", number, "`BUSY`"},
		{"requests of all clients under way", "internal/service.Outstanding", number, "`BUSY`"},
		{"operators' requests under way", "internal/service.adminCalls", number, "`BUSY`"},
		{"clients connected to one embedded NATS server, if the descriptors suffice", "internal/daemon.maxClientConns", number, "refused"},
		{"descriptors kept from clients (half, where there are fewer than twice as many)", "internal/daemon.reservedDescriptors", number, ""},
		{"connections to the HTTP address", "internal/daemon.maxHTTPConns", number, "the oldest one that asks for nothing ends"},
		{"HTTP requests that wait or stream at one node (three of four connections, where there may be fewer)", "internal/daemon.maxLong", number, "`BUSY`"},
		{"logins that one node serves over HTTP at once (as many again for holders)", "internal/gateway.maxLogins", number, "`BUSY`"},
		{"HTTP callers that have their own share of the leader, at one node", "internal/gateway.maxCallers", number, "further addresses of a login share one"},
		{"different wrong passwords or tokens by HTTP from one address in a minute", "internal/gateway.maxFailures", number, "`BUSY`, except for holders and for logins in use at that address"},
		{"further wrong passwords from that address with the secret of one session", "internal/gateway.maxSessionFailures", number, "`BUSY` for that session"},
		{"the same, with the sessions of one namespace", "internal/gateway.maxNamespaceFailures", number, "`BUSY` for holders of that namespace whose login the node has not verified"},
		{"the same, with all sessions", "internal/gateway.maxHolderFailures", number, "`BUSY` for holders whose login the node has not verified"},
		{"wait for a lock by HTTP", "internal/gateway.maxWait", times, "`BAD_REQUEST`"},
		{"`Idempotency-Key`", "internal/gateway.maxKeyBytes", bytesOf, "`BAD_REQUEST`"},
		{"a grant is remembered for a retry with its `Idempotency-Key` (for longer while the hold lives)", "internal/hold.Remember", times, "the request counts as a new one"},
		{"an HTTP hold's session outlives its wait or hold", "internal/hold.Linger", times, "it expires"},
		{"worker pools that one user draws snowflakes of by HTTP", "internal/gateway.maxPools", number, "`BUSY`"},
		{"wait for a member to become a voter", "internal/service.longestChangeWait", times, "`BAD_REQUEST`"},
		{"snapshot that is being fetched kept after the last request", "internal/service.saveKept", times, "`NOT_FOUND`"},
	}},
	{"Nodes", []limit{
		{"free space below which a node takes no writes", "internal/daemon.reserveBytes", bytesOf, "it hands the leadership over"},
		{"entries that a ready node may still have to apply", "internal/daemon.maxLag", number, "`/readyz` says 503"},
		{"`--udp-datagram-size`, at least", "pkg/transport/udp.MinDatagramSize", bytesOf, "refused at the start"},
		{"`--udp-datagram-size`, at most", "pkg/transport/udp.MaxDatagramSize", bytesOf, "refused at the start"},
	}},
}

// noLimits are constants that are called like limits and bound nothing that a user could ask for: what is remembered or shown, parts of
// others, and the same number a second time, where it is checked earlier.
var noLimits = regexp.MustCompile(`^(?:internal/machine\.(?:MaxEndedTickets|maxResumes|MaxShown\w+)|` +
	`internal/service\.(?:max(?:Buckets|Traces|IdleClients|Watched)|longest(?:Trace|Header))|` +
	`internal/service/handler\.(?:max(?:Explained|ShownBytes|ShownNames)|(?:longest|shortest)Window)|` +
	`internal/natsserver\.max(?:PayloadBytes|PingsOut|CachedFailures)|internal/natsserver/access\.maxUserNameBytes|internal/gateway\.maxFailingAddresses|` +
	`internal/daemon\.maxPeerFrameBytes|internal/cli\.(?:longest|shortest)Window|` +
	`pkg/client\.(?:max(?:NameBytes|Buffered|Window|Flights|LoneFlights)|longest\w+)|pkg/idgen\.(?:MaxStamp\w+|MaxV7\w+|maxLeases|maxDecimal)|pkg/idgen/alloc\.minSize)$`)

// constants finds out what the constants of the source are.
type constants struct {
	t    *testing.T
	dirs map[string]map[string]ast.Expr // directory, name
}

// in returns the constants of a directory, and the defaults of fields, which stand in calls such as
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
		for other := range c.dirs { // a package that was looked into already
			if x, ok := e.X.(*ast.Ident); ok && path.Base(other) == x.Name && c.in(other)[e.Sel.Name] != nil {
				return c.value(other, c.in(other)[e.Sel.Name])
			}
		}
	}
	c.t.Fatalf("%s: %v is no constant that this test can compute", dir, e)
	return nil
}

// show writes a limit for people.
func show(v constant.Value, unit string) string {
	n, exact := constant.Int64Val(constant.ToInt(v))
	if !exact {
		return "?"
	}
	switch {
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

// TestGuideListsEveryLimit compares docs/limits.md with the source. With COORDD_UPDATE_DOCS=1 it writes the tables instead.
func TestGuideListsEveryLimit(t *testing.T) {
	t.Parallel()
	c := &constants{t, make(map[string]map[string]ast.Expr)}
	var b strings.Builder
	var documented []string
	for _, part := range limits {
		fmt.Fprintf(&b, "\n## %s\n\n| | limit | beyond it |\n|---|---|---|\n", part.heading)
		for _, l := range part.rows {
			dir, name := strings.TrimSuffix(l.from, path.Ext(l.from)), path.Ext(l.from)[1:]
			if c.in(dir)[name] == nil {
				t.Fatalf("there is no %s: correct the row %q in this test", l.from, l.what)
			}
			documented = append(documented, l.from)
			fmt.Fprintf(&b, "| %s | %s | %s |\n", l.what, show(c.value(dir, c.in(dir)[name]), l.unit), l.response)
		}
	}
	called := regexp.MustCompile(`^(?:[mM]ax|[mM]in|longest|shortest)[A-Z]`)
	for _, dir := range []string{"internal/machine", "internal/service", "internal/service/handler", "internal/natsserver", "internal/natsserver/access", "internal/config", "internal/daemon", "internal/datadir", "internal/gateway", "internal/cli",
		"internal/files", "api/coordd/v1/subjects", "pkg/client", "pkg/idgen", "pkg/idgen/alloc"} {
		for name := range c.in(dir) {
			if from := dir + "." + name; called.MatchString(name) && !slices.Contains(documented, from) && !noLimits.MatchString(from) {
				t.Errorf("docs/limits.md does not have %s: add it to the limits in this test, or to noLimits, and run `make generate`", from)
			}
		}
	}
	text, err := fromRoot("docs/limits.md")
	head, rest, ok := strings.Cut(text, "<!-- limits: written by `make generate` -->\n")
	got, tail, ended := strings.Cut(rest, "\n<!-- end -->\n")
	switch {
	case err != nil || !ok || !ended:
		t.Fatalf("docs/limits.md has no place for the tables (%v)", err)
	case got == b.String():
	case os.Getenv("COORDD_UPDATE_DOCS") == "":
		t.Error("docs/limits.md has other limits than the source: run `make generate`")
	default:
		text = head + "<!-- limits: written by `make generate` -->\n" + b.String() + "\n<!-- end -->\n" + tail
		if err := os.WriteFile(filepath.Join(top, "docs/limits.md"), []byte(text), 0o644); err != nil {
			t.Fatal(err)
		}
	}
}
