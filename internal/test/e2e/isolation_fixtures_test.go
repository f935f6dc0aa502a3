//go:build e2e

package e2e

import (
	"fmt"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/protocol/shard"
	"github.com/coordd/coordd/internal/protocol/verb"
)

// floodFixture is state of the flooding tenant at its limits. Most fixtures use about three
// quarters of the quota, and leave the rest to the callers. No other tenant is active during build.
type floodFixture struct {
	name  string
	build func(*floodCaller)
}

// fixtureState has what the entries need to know about the current fixture.
type fixtureState struct {
	huge     *floodSession   // has 10,000 holds
	closers  []*floodSession // each can close the wait chain to a cycle
	fences   []encoded       // of the closers
	watched  *floodSession   // has streams
	lease    fields          // identifies a lease of the first pool
	advanced atomic.Int64    // the highest target of id.advance
	prefixes atomic.Int64    // the number of calls of unusedPrefix
	uuid     string          // from the oldest retained range
}

func (c *floodCaller) state() *fixtureState { return &c.run.site.state }

const (
	maxSessionHolds = 10_000
	maxBatch        = 1024
	maxAcquireAll   = 256
	maxPage         = 1000
	crowdHolders    = 110
	bigGroupWorkers = shard.MaxWorkers - 100
	chainLinks      = 9900
	chainClosers    = 64
	bigJobMarks     = 20_000
)

// padded returns a text of the given size. A search must fold the case of each of its letters.
func padded(size int, prefix string, number int) string {
	suffix := fmt.Sprintf("/%06d", number)
	room := size - len(prefix) - len(suffix)
	return prefix + strings.Repeat("Ж", room/2) + strings.Repeat("x", room%2) + suffix
}

func longName(prefix string, number int) string { return padded(512, prefix, number) }

func nameList(n int, name func(i int) string) encoded {
	all := make([]string, n)
	for i := range all {
		all[i] = name(i)
	}
	return encode(all)
}

var (
	// nearMiss is a search text that almost matches at every position of a padded text.
	nearMiss  = strings.Repeat("ж", 31) + "!"
	longOwner = padded(256, "", 0)
	longValue = encode(make([]byte, 4096))
	// fullMetadata has 4 KiB in many keys, each of which the node allocates and sorts.
	fullMetadata = metadataOf(1024, "v")
)

// metadataOf returns metadata whose keys have three bytes.
func metadataOf(keys int, value string) encoded {
	md := map[string]string{}
	for i := range keys {
		md[fmt.Sprintf("%03x", i)] = value
	}
	return encode(md)
}

// acquireMany acquires n locks in the caller's session.
func (c *floodCaller) acquireMany(n int, name func(i int) string) {
	for first := 0; first < n; first += maxAcquireAll {
		names := nameList(min(maxAcquireAll, n-first), func(i int) string { return name(first + i) })
		c.call(verb.LockAcquireAll, "", fields{"names": names})
	}
}

// inParallel runs body for 0 to n − 1, each time with a new caller.
func (c *floodCaller) inParallel(n int, body func(c *floodCaller, i int)) {
	const callers = 250
	var all sync.WaitGroup
	for first := range callers {
		all.Go(func() {
			for i := first; i < n; i += callers {
				body(&floodCaller{run: c.run, nc: c.nc}, i)
			}
		})
	}
	all.Wait()
}

// emptyFixture leaves the whole quota to entries that build their own large state.
var emptyFixture = &floodFixture{"empty", func(c *floodCaller) { c.open(nil) }}

// holdsFixture has two full sessions, one of them with the longest names, and a full change history.
var holdsFixture = &floodFixture{"holds", func(c *floodCaller) {
	c.state().watched = c.open(nil)
	c.open(nil)
	c.acquireMany(maxSessionHolds, func(i int) string { return fmt.Sprint("short/", i) })
	c.state().huge = c.open(fields{"owner": longOwner, "metadata": fullMetadata})
	c.acquireMany(maxSessionHolds, func(i int) string { return longName("held/", i) })
}}

var crowdedName = longName("crowded/", 0)

// crowdFixture has a semaphore with more holders and waiters than a response lists, all with full
// metadata, and an election with the largest value.
var crowdFixture = &floodFixture{"crowd", func(c *floodCaller) {
	for range 2 * crowdHolders {
		c.open(fields{"owner": longOwner})
		c.call(verb.LockAcquire, crowdedName, fields{"mode": "SEMAPHORE", "limit": crowdHolders, "metadata": fullMetadata})
	}
	for range 16 {
		c.open(fields{"owner": longOwner})
		c.call(verb.ElectionCampaign, "election", fields{"value": longValue, "metadata": fullMetadata})
	}
}}

func chainLink(i int) string { return fmt.Sprint("chain/", i) }

// chainFixture has a wait chain that is almost as long as the limit of the deadlock search, and a
// feed full of deadlocks.
var chainFixture = &floodFixture{"chain", func(c *floodCaller) {
	const sessions, links = 3, chainLinks / 3
	state := c.state()
	for range chainClosers {
		state.closers = append(state.closers, c.open(nil))
		held := c.call(verb.LockAcquire, chainLink(chainLinks), fields{"mode": "SHARED"})
		state.fences = append(state.fences, held.get("fence"))
	}
	var owners []*floodSession
	var holds []floodResponse
	for s := range sessions {
		owners = append(owners, c.open(nil))
		holds = append(holds, c.callAll(links, maxBatch, func(i int) fields {
			return batchCommand(verb.LockAcquire, chainLink(s*links+i), nil)
		})...)
	}
	for s, owner := range owners {
		c.session = owner
		c.callAll(links, maxBatch, func(i int) fields {
			link := s*links + i
			return batchCommand(verb.LockAcquire, chainLink(link+1), fields{"holding": []string{holds[link].text("fence")}})
		})
	}
	c.run.entry = &floodEntry{verb: verb.LockAcquire, want: coorddv1.CodeDeadlock}
	close(c.run.begin)
	for range 200 {
		c.hit(chainLink(chainLinks-20), c.closeChain())
	}
}}

// closeChain adopts a session that holds the chain's last lock, and returns a request that declares
// the hold.
func (c *floodCaller) closeChain() fields {
	c.session = c.state().closers[c.id]
	return fields{"holding": encoded("[" + string(c.state().fences[c.id]) + "]")}
}

const floodCron, floodZone = "*/7 1-22 * * 1-6", "Europe/Berlin"

func bigJob(i int) string { return fmt.Sprint("big/", i) }

func fullJob(i int) string { return longName("full/", i) }

// jobsFixture has two jobs with tens of thousands of marks, jobs with full records, and as many
// scheduled jobs as fit into the rest of the room for records.
var jobsFixture = &floodFixture{"jobs", func(c *floodCaller) {
	fence, _ := strconv.Atoi(c.call(verb.LockAcquire, "first", nil).text("fence"))
	// attempts predicts the fencing tokens, so that a batch can acquire and release a lock.
	attempts := func(n, perBatch int, end *verb.Spec, attempt func(i int) (name string, metadata, result fields)) {
		c.callAll(2*n, 2*perBatch, func(i int) fields {
			name, metadata, result := attempt(i / 2)
			if i%2 == 0 {
				return batchCommand(verb.LockAcquire, name, fields{"metadata": metadata})
			}
			fence++
			return batchCommand(end, name, result.with(fields{"fence": fence}))
		})
	}
	attempts(2*bigJobMarks, maxBatch/2, verb.LockDone, func(i int) (string, fields, fields) {
		return bigJob(i / bigJobMarks), fields{"once": fmt.Sprint(i)}, fields{"key": fmt.Sprint(i)}
	})
	key := c.call(verb.LockOnce, "first", fields{"cron": floodCron, "timezone": floodZone}).text("key")
	attempts(15_000, maxBatch/2, verb.LockFail, func(i int) (string, fields, fields) {
		return fmt.Sprint("scheduled/", i), fields{"once": key, "once.cron": floodCron, "once.zone": floodZone}, nil
	})
	c.open(fields{"owner": longOwner})
	attempts(300*10, 100, verb.LockFail, func(i int) (string, fields, fields) {
		return fullJob(i / 10), fields{"once": longName("", i)}, fields{"reason": padded(128, "", i), "exit_code": 1}
	})
}}

// sessionsFixture fills the quota with sessions.
var sessionsFixture = &floodFixture{"sessions", func(c *floodCaller) {
	c.inParallel(20_000, func(c *floodCaller, i int) { c.open(fields{"owner": padded(256, "", i)}) })
}}

const bigGroup shard.Group = "big"

// shardReport returns the largest report of a worker.
func shardReport(group shard.Group, worker int) fields {
	failures := make([]fields, 8)
	for i := range failures {
		failures[i] = fields{"shard": i, "error": padded(128, "", i)}
	}
	return fields{
		"group": group, "count": shard.MaxCount, "worker": fmt.Sprint("w", worker), "origin": padded(256, "", worker),
		"phase": "ACTIVE", "failing": len(failures), "failures": failures,
	}
}

// shardsFixture has a group with the most shards and almost the most workers, and many small groups.
var shardsFixture = &floodFixture{"shards", func(c *floodCaller) {
	const workers = bigGroupWorkers
	member := fields{"metadata": fields{shard.CountKey: fmt.Sprint(shard.MaxCount)}}
	c.inParallel(workers, func(c *floodCaller, w int) {
		c.call(verb.ShardReport, "", shardReport(bigGroup, w))
		c.call(verb.LockAcquire, bigGroup.Name(shard.Member, fmt.Sprint("w", w)), member)
		c.call(verb.LockAcquire, bigGroup.Numbered(shard.Slot, w), nil)
		c.acquireMany((shard.MaxCount-w+workers-1)/workers, func(i int) string {
			return bigGroup.Numbered(shard.Shard, i*workers+w)
		})
	})
	c.inParallel(1500, func(c *floodCaller, i int) {
		group := shard.Group(padded(shard.MaxGroupBytes, "small", i))
		c.call(verb.ShardReport, "", shardReport(group, 0))
		c.call(verb.LockAcquire, group.Name(shard.Member, "w0"), member)
	})
}}

func fullPool(i int) string { return longName("pool/", i) }

// idsFixture has almost the most sequences, reserved numbers and pools, and a full history of ranges.
var idsFixture = &floodFixture{"ids", func(c *floodCaller) {
	c.callAll(8900, 400, func(i int) fields { return batchCommand(verb.IDCreate, longName("sequence/", i), nil) })
	c.call(verb.IDCreate, "dense", fields{"dense": true})
	c.callAll(8900, maxBatch, func(int) fields { return batchCommand(verb.IDReserve, "dense", nil) })
	ranges := c.callAll(16_000, 1000, func(int) fields { return batchCommand(verb.IDNext, "numbers", nil) })
	c.state().uuid = strings.Trim(ranges[0].text("ids"), `[]"`)
	c.open(fields{"owner": longOwner})
	for pool := range 90 {
		leases := 1
		if pool < 24 {
			leases = 1024
		}
		leased := c.callAll(leases, 400, func(int) fields {
			return batchCommand(verb.WorkerAcquire, fullPool(pool), fields{"window": "60s"})
		})
		if pool == 0 {
			c.state().lease = fields{"worker": leased[0].get("worker"), "timestamp": leased[0].get("ts_lo")}
		}
	}
}}
