//go:build e2e

package e2e

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/protocol/verb"
)

// floodEntry is an expensive valid request of one verb or route.
type floodEntry struct {
	verb    *verb.Spec
	route   string // method and path below /api/v1; "" for NATS
	label   string // distinguishes the entries of a verb or route
	fixture *floodFixture
	// round sends the request with hit or hitRoute, and restores the state that the request changes.
	round   func(*floodCaller)
	want    string // the expected error code, if any
	callers int    // if set, as many as the quota or another limit allows
	heavy   bool   // the flood outlasts the other tenant's TTL
	// slow marks a batch that needs more CPU time than any flood has. The single request validates a
	// sample of its commands instead, and the flood needs no response.
	slow     bool
	consumes bool // round destroys the fixture
}

const (
	natsFloodCallers = floodConnections * 1024 // the limit of requests in flight per client
	httpFloodCallers = 256
	// sampleDivisor is the ratio of a slow batch to its sample. Even on a slow core, the sample must
	// end within the 2 s that the gateway gives its longest attempt.
	sampleDivisor = 256
	// sessionFloodCallers fit into the rest of the quota, each with a session and a hold.
	sessionFloodCallers = 2048
)

func (e *floodEntry) callerCount() int {
	switch {
	case e.route != "" && e.verb != nil:
		return min(cmp.Or(e.callers, httpFloodCallers), httpFloodCallers)
	case e.route != "":
		return cmp.Or(e.callers, httpFloodCallers)
	case e.verb.Sequenced() && e.verb.NeedsSession():
		return cmp.Or(e.callers, sessionFloodCallers)
	}
	return cmp.Or(e.callers, natsFloodCallers)
}

func (e *floodEntry) target() string {
	if e.route != "" {
		return e.route
	}
	return e.verb.Name
}

// name returns the name of the subtest, such as lock.list-search or GET_locks_name_why.
func (e *floodEntry) name() string {
	name := strings.NewReplacer(" /", "_", "/", "_", "{", "", "}", "").Replace(e.target())
	return strings.TrimSuffix(name+"-"+e.label, "-")
}

// floodFixtures is the order in which the entries run.
var floodFixtures = []*floodFixture{
	holdsFixture, crowdFixture, chainFixture, jobsFixture, sessionsFixture, shardsFixture, idsFixture, emptyFixture,
}

// floodEntries returns all entries, grouped by fixture. Each entry of a verb also yields an entry of
// the verb's route.
func floodEntries() []floodEntry {
	var all []floodEntry
	for _, e := range slices.Concat(readEntries(), lockEntries(), jobEntries(), idEntries(), batchEntries(),
		deniedEntries()) {
		all = append(all, e)
		if e.verb.Route != verb.NoRoute {
			e.route = e.verb.Route
			all = append(all, e)
		}
	}
	all = append(all, routeEntries()...)
	slices.SortStableFunc(all, func(a, b floodEntry) int {
		return slices.Index(floodFixtures, a.fixture) - slices.Index(floodFixtures, b.fixture)
	})
	return all
}

// sends returns a round that consists of one constant request.
func sends(name string, body fields) func(*floodCaller) {
	return func(c *floodCaller) { c.hit(name, body) }
}

// forVerbs returns a copy of an entry for each verb.
func forVerbs(e floodEntry, verbs ...*verb.Spec) (all []floodEntry) {
	for _, e.verb = range verbs {
		all = append(all, e)
	}
	return all
}

// ownName returns a longest name that no other caller uses.
func (c *floodCaller) ownName() string { return longName("own/", c.id) }

// unusedPrefix is for callers that together fill the quota with holds. A hold is charged for its
// lock's history too, so reused names would exceed the quota after a few rounds.
func (c *floodCaller) unusedPrefix() string { return fmt.Sprint(c.state().prefixes.Add(1), "/") }

var (
	fullPage   = fields{"page_size": maxPage}
	fullSearch = fullPage.with(fields{"contains": nearMiss})
)

func readEntries() []floodEntry {
	read := func(f *floodFixture, label, name string, body fields, verbs ...*verb.Spec) []floodEntry {
		return forVerbs(floodEntry{fixture: f, label: label, round: sends(name, body)}, verbs...)
	}
	return slices.Concat(
		read(holdsFixture, "page", "", fullPage.with(fields{"order": "AGE"}), verb.LockList),
		read(holdsFixture, "search", "", fullSearch.with(fields{"order": "WAITING"}), verb.LockList, verb.AnyLockList,
			verb.StaleLockList),
		read(holdsFixture, "page", "", fullPage.with(fields{"after_index": 1}), verb.LockChanges),
		read(holdsFixture, "unrelated", "", fullPage.with(fields{"after_index": 1, "prefix": longName("held/", -1)}),
			verb.LockChanges),
		read(holdsFixture, "", "", nil, verb.QuotaGet),
		forVerbs(floodEntry{fixture: holdsFixture, round: func(c *floodCaller) {
			c.hit("", fullPage.with(fields{"session": c.state().huge.id}))
		}}, verb.SessionGet, verb.StaleSessionGet),

		read(crowdFixture, "", crowdedName, nil, verb.LockGet, verb.AnyLockGet, verb.StaleLockGet, verb.LockWhy,
			verb.StaleLockWhy),
		read(crowdFixture, "crowd", "", fullPage, verb.LockList),
		read(crowdFixture, "", "election", nil, verb.ElectionObserve),
		read(chainFixture, "", "", fields{"limit": 200}, verb.NamespaceFeed, verb.StaleNamespaceFeed),

		read(jobsFixture, "page", "", fullPage.with(fields{"runs": 100}), verb.JobList, verb.StaleJobList),
		read(jobsFixture, "filter", "", fullPage.with(fields{"state": "RUNNING"}), verb.JobList),
		read(jobsFixture, "", bigJob(0), fields{"runs": 100}, verb.JobGet, verb.StaleJobGet),
		read(jobsFixture, "", bigJob(0), fields{"cron": floodCron, "timezone": floodZone, "by_time": true}, verb.LockOnce),
		read(jobsFixture, "", "", fullPage, verb.LockMarks),
		read(jobsFixture, "jobs", "", fields{"health": true}, verb.NamespaceTotals),

		read(sessionsFixture, "page", "", fullPage, verb.SessionList),
		read(sessionsFixture, "search", "", fullSearch, verb.SessionList, verb.StaleSessionList),

		read(shardsFixture, "", "", fullPage, verb.ShardList, verb.StaleShardList),
		read(shardsFixture, "", "", fields{"group": bigGroup}, verb.ShardGet, verb.StaleShardGet),
		read(shardsFixture, "shards", "", fields{"health": true}, verb.NamespaceTotals, verb.StaleNamespaceTotals),
		read(shardsFixture, "collapse", "", fullPage.with(fields{"collapse_shards": true}), verb.LockList),

		// The reads of pools come first, because the fixture's leases end after a minute.
		read(idsFixture, "", fullPool(0), nil, verb.WorkerGet),
		read(idsFixture, "", "", fullPage, verb.WorkerList),
		forVerbs(floodEntry{fixture: idsFixture, round: func(c *floodCaller) {
			c.hit(fullPool(0), c.state().lease)
		}}, verb.WorkerWhose),
		read(idsFixture, "page", "", fullPage, verb.IDList),
		read(idsFixture, "search", "", fullSearch, verb.IDList, verb.StaleIDList),
		read(idsFixture, "", "dense", nil, verb.IDGet, verb.AnyIDGet),
		read(idsFixture, "", "numbers", fields{"number": 1}, verb.IDWhose),
		forVerbs(floodEntry{fixture: idsFixture, round: func(c *floodCaller) {
			c.hit("", fields{"id": c.state().uuid})
		}}, verb.IDInspect),
	)
}

// deniedEntries are the operator's verbs, whose cost for a tenant is that of the rejection.
func deniedEntries() []floodEntry {
	denied := func(name string, body fields, verbs ...*verb.Spec) []floodEntry {
		return forVerbs(floodEntry{fixture: holdsFixture, want: coorddv1.CodeDenied, round: sends(name, body)}, verbs...)
	}
	return slices.Concat(
		denied(longName("held/", 0), fields{"fence": 1, "reason": longOwner}, verb.LockForceRelease),
		denied(fullPool(0), fields{"floor": 1}, verb.WorkerConfirm),
		denied("", fields{"name": "n9", "address": "127.0.0.1:1", "metadata": fullMetadata}, verb.MemberAdd),
		denied("", fields{"name": "n9"}, verb.MemberRemove, verb.MemberReplace, verb.MemberPromote, verb.MemberStandby),
		denied("", fields{"namespace": floodNamespace, "bytes": 1 << 30}, verb.QuotaSet),
		denied("", nil, verb.WorkerAcceptClock, verb.MemberList, verb.MemberState, verb.SnapshotSave, verb.SnapshotCompact,
			verb.LeaderTransfer, verb.UpgradeFinish, verb.FenceAdvance, verb.QuotaList),
	)
}

// batchEntries wrap the expensive requests of other verbs.
func batchEntries() []floodEntry {
	repeated := func(v *verb.Spec, name string, body fields) fields {
		command := batchCommand(v, name, body)
		n := min(maxBatch, (verb.MaxRequestBytes-1024)/(len(encode(command))+1))
		return fields{"commands": encode(slices.Repeat([]fields{command}, n))}
	}
	reads := func(f *floodFixture, label string, v *verb.Spec, name string, body fields) floodEntry {
		return floodEntry{verb: verb.Batch, fixture: f, label: label, round: sends("", repeated(v, name, body))}
	}
	search := batchCommand(verb.LockList, "", fullSearch)
	keepalive := func(c *floodCaller) fields {
		return batchCommand(verb.SessionKeepalive, "", c.state().huge.credentials())
	}
	searches := func(label string, last func(*floodCaller) fields) floodEntry {
		return floodEntry{verb: verb.Batch, fixture: holdsFixture, label: label, slow: true, heavy: true,
			round: func(c *floodCaller) {
				c.hit("", c.once(func() fields {
					n := maxBatch
					if c.run.solo {
						n /= sampleDivisor
					}
					return fields{"commands": encode(append(slices.Repeat([]fields{search}, n-1), last(c)))}
				}))
			}}
	}
	listings := reads(holdsFixture, "listings", verb.LockList, "", fullPage.with(fields{"order": "AGE"}))
	listings.heavy = true
	return []floodEntry{
		listings,
		searches("searches", func(*floodCaller) fields { return search }),
		searches("mixed", keepalive),
		reads(crowdFixture, "gets", verb.LockGet, crowdedName, nil),
		{verb: verb.Batch, fixture: holdsFixture, label: "keepalives", heavy: true, round: func(c *floodCaller) {
			c.hit("", c.once(func() fields { return repeated(verb.SessionKeepalive, "", c.state().huge.credentials()) }))
		}},
		{verb: verb.Batch, fixture: emptyFixture, label: "acquire-alls", callers: 4, heavy: true,
			round: func(c *floodCaller) {
				const lists = maxSessionHolds / maxAcquireAll
				c.hit("", c.batchOf(lists+1, func(list int) fields {
					if list == lists {
						return batchCommand(verb.SessionClose, "", nil)
					}
					prefix := c.unusedPrefix()
					names := nameList(maxAcquireAll, func(i int) string { return fmt.Sprint(prefix, i) })
					return batchCommand(verb.LockAcquireAll, "", fields{"names": names})
				}))
				c.forgetSession()
			}},
		{verb: verb.Batch, fixture: emptyFixture, label: "releases", callers: 20, round: func(c *floodCaller) {
			prefix := c.unusedPrefix()
			name := func(i int) string { return fmt.Sprint(prefix, i) }
			holds := c.callAll(maxBatch, maxBatch,
				func(i int) fields { return batchCommand(verb.LockAcquire, name(i), nil) })
			c.hit("", c.batchOf(maxBatch, func(i int) fields {
				return batchCommand(verb.LockRelease, name(i), fields{"fence": holds[i].get("fence")})
			}))
		}},
		{verb: verb.Batch, fixture: chainFixture, label: "deadlock-searches", callers: 8, heavy: true,
			round: func(c *floodCaller) {
				request := c.holdOwnLock()
				c.hit("", c.batchOf(maxBatch, func(i int) fields {
					if i%2 == 0 {
						return batchCommand(verb.LockAcquire, chainLink(0), request)
					}
					return batchCommand(verb.LockCancel, chainLink(0), fields{"ticket": c.session.seq - 1})
				}))
			}},
	}
}
