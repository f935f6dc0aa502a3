package machine

import (
	"cmp"
	"crypto/sha256"
	"encoding/json"
	"flag"
	"fmt"
	"testing"
	"time"

	"github.com/coordd/coordd/internal/protocol/shard"
)

var crowdSeeds = flag.Int("crowd.seeds", 0, "log the digests of this many crowded workloads, to compare two commits")

// crowd generates the large objects that the general workload does not reach: locks with hundreds of
// holders and waiters, long lists of unacknowledged replies and tickets, and large groups and pools.
type crowd struct {
	*rig
	pick    func(n int) int
	peers   []*peer
	skipped map[uint64][]uint64 // seqs that arrive late, by session
}

func newCrowd(t *testing.T, seed uint64) *crowd {
	c := &crowd{rig: newRig(t), pick: randomPick(seed), skipped: map[uint64][]uint64{}}
	c.born = noon
	c.quiet(Command{Kind: KindSetSecret, Body: &SetSecret{Secret: make([]byte, ClusterSecretBytes)}})
	for i := range 8 {
		c.peers = append(c.peers, c.newcomer(fmt.Sprint("peer", i)))
	}
	return c
}

// step applies the next entry.
func (c *crowd) step() Result {
	c.pass(time.Duration(c.pick(100)) * time.Millisecond)
	return c.quiet(c.commands()...)
}

func (c *crowd) lock() string {
	return []string{"r1", "r2", "w1", "w2", "w3", fmt.Sprint("own", c.pick(400))}[c.pick(6)]
}

// someTicket returns a ticket of the session, or an empty one.
func (c *crowd) someTicket(p *peer) *ticket {
	tickets := c.m.ticketsOf(p.id, nil)
	for range min(8, len(tickets)) {
		if t := tickets[c.pick(len(tickets))]; !t.ended() {
			return t
		}
	}
	return &ticket{key: keyOf("ns", "r1"), seq: 1}
}

func (c *crowd) acquirePermits(wait time.Duration) Command {
	l, _ := c.m.Live().Lock("ns", "semaphore")
	w := want{mode: Semaphore, wait: wait, limit: cmp.Or(l.Limit, 200), count: uint64(1 + c.pick(1+c.pick(9)))}
	return w.of("semaphore")
}

func (c *crowd) acquire(p *peer) Command {
	w := want{wait: noLimit, reentrant: c.pick(4) == 0}
	if c.pick(4) == 0 {
		w.wait = time.Duration(c.pick(20)) * time.Second
		w.delay = time.Duration(c.pick(20)) * time.Second
		w.maxHold = time.Duration(c.pick(20)) * time.Second
	}
	for range c.pick(3) {
		w.holding = append(w.holding, c.someTicket(p).fence)
	}
	switch c.pick(8) {
	case 0:
		all := allCommand(w.wait, []string{"w1", "w2", "w3"}[c.pick(3)], fmt.Sprint("own", c.pick(400)))
		all.Body.(*AcquireAll).Holding = w.holding
		return all
	case 1:
		return c.acquirePermits(w.wait)
	case 2, 3:
		name := c.lock()
		if name[0] == 'r' && c.pick(40) > 0 {
			name = "w1"
		}
		return w.of(name)
	}
	w.mode = Shared
	return w.of(c.lock())
}

func (c *crowd) request(p *peer) Command {
	t := c.someTicket(p)
	l, _ := c.m.Live().Lock("ns", t.name())
	var first uint64
	if len(l.Holders) > 0 {
		first = l.Holders[0].Fence
	}
	switch c.pick(24) {
	case 0, 1, 2:
		return releaseCommand(t.name(), t.fence)
	case 3:
		return cancelCommand(t.name(), t.seq)
	case 4:
		return forceCommand(t.name(), []uint64{t.fence, first}[c.pick(2)], c.pick(2) == 0)
	case 5:
		return handOverCommand(t.name(), first, c.peers[c.pick(len(c.peers))].id*uint64(c.pick(2)))
	case 6:
		return proclaimCommand(t.name(), t.fence, fmt.Sprint(c.pick(9)))
	case 7:
		return resizeCommand("semaphore", uint64([]int{1 + c.pick(9), 200 + c.pick(99), 200}[c.pick(3)]))
	case 8:
		return Command{Kind: KindWorkerAcquire, Name: "pool", Body: &WorkerAcquire{Workers: 64, Window: int64(1+c.pick(20)) * 1e9}}
	case 9:
		lease := &WorkerLease{Worker: uint32(c.pick(64)), UnusedFrom: int64(c.pick(2)) * c.wall() / 1e6}
		if pool, _ := c.m.Live().Pool("ns", "pool"); int(lease.Worker) < len(pool.Slots) {
			lease.Lease = pool.Slots[lease.Worker].Lease
		}
		return Command{Kind: []Kind{KindWorkerExtend, KindWorkerRelease}[c.pick(2)], Name: "pool", Body: lease}
	case 10:
		member := memberCommand("g", fmt.Sprint("worker", c.pick(30)), 4+c.pick(2))
		member.Body.(*Acquire).Mode = []Mode{Exclusive, Shared}[c.pick(2)]
		return member
	case 11:
		return latchWaitCommand("latch", time.Duration(1+c.pick(3))*time.Second)
	}
	return c.acquire(p)
}

// envelope numbers a request. Some sessions rarely acknowledge, and some requests arrive late.
func (c *crowd) envelope(p *peer, command Command) Command {
	s, _ := c.m.sessions.Get(p.id)
	if c.pick(1+int(p.id%3)*300) == 0 || p.seq-p.ack > Window-8 {
		p.ack = max(p.ack, p.seq-uint64(c.pick(1+int(p.seq-p.ack))))
	}
	if p.id%2 == 0 && c.pick(50) == 0 {
		p.events = s.eventSeq - uint64(c.pick(1+int(s.eventSeq)))/8
	}
	late := c.skipped[p.id]
	switch c.pick(30) {
	case 0:
		p.seq++
		c.skipped[p.id] = append(late, p.seq)
	case 1:
		if len(late) > 0 {
			c.skipped[p.id] = late[1:]
			return p.withSeq(late[0], command)
		}
	case 2:
		guest := p.withSeq(0, Command{})
		return guest.GuestRequest()
	case 3:
		return p.withSeq(GuestSeq+s.guests-uint64(c.pick(4)), command)
	}
	return p.fill(command)
}

// burst returns hundreds of similar requests.
func (c *crowd) burst(p *peer) (commands []Command) {
	outer := want{wait: 9 * time.Second, holding: []uint64{c.m.locks.Fence() + 1}}
	next := []func() Command{
		func() Command { return latchWaitCommand("latch", time.Second) },
		func() Command { return want{mode: Shared, wait: noLimit}.of("r1") },
		func() Command { return allCommand(time.Minute, "w1", fmt.Sprint("own", c.pick(400))) },
		func() Command {
			return Command{Kind: KindWorkerAcquire, Name: "pool", Body: &WorkerAcquire{Workers: 64}}
		},
		func() Command { return c.acquirePermits(9 * time.Second) },
		func() Command { // spends the search budget, with and without a cycle
			if c.pick(100) == 0 {
				return c.acquire(p)
			}
			return outer.of("w1")
		},
	}[c.pick(6)]
	commands = append(commands, p.fill(acquireCommand(fmt.Sprint("outer", c.index), 0)))
	for range 100 + c.pick(600) {
		commands = append(commands, c.envelope(p, next()))
	}
	return commands
}

func (c *crowd) setQuota(bytes int64) Command {
	limits := NoQuotas()
	limits[ResourceBytes] = bytes
	return Command{Kind: KindQuotaSet, Body: &QuotaSet{Namespace: []string{"ns", DefaultQuota}[c.index%2], Limits: limits}}
}

func (c *crowd) commands() (commands []Command) {
	i := c.pick(1 + c.pick(len(c.peers)))
	p := c.peers[i]
	switch c.pick(80) {
	case 0:
		if i > 1 {
			c.peers[i] = c.newcomer(fmt.Sprint("peer", c.index))
			return []Command{p.fill(Command{Kind: KindSessionClose})}
		}
	case 1:
		resume := p.withSeq(0, Command{Kind: KindSessionResume, Body: &Resume{}})
		p.generation++
		return []Command{resume}
	case 2: // a full namespace
		commands = append(commands, c.setQuota(1))
		for range 30 {
			commands = append(commands, c.envelope(p, c.request(p)))
		}
		unset := c.setQuota(NoQuota)
		unset.Body.(*QuotaSet).Reset = true
		return append(commands, unset)
	case 3:
		return c.burst(p)
	case 4, 5, 6, 7, 8, 9, 10, 11, 12, 13: // a worker that crashes, unless it exits
		open := openCommand("worker", time.Duration(1+c.pick(60))*time.Second, "")
		worker := &peer{owner: "worker", id: c.quiet(open).Replies[0].Session.ID}
		for range 3 {
			group := []string{"g", "h"}[worker.id%2]
			report := reportCommand(group, fmt.Sprint("worker", c.pick(30)), 4+c.pick(8)/7, shard.Phase(1+c.pick(3)))
			report.Body.(*ShardReport).Exit = c.pick(9) == 0
			commands = append(commands, worker.fill(report))
		}
		return append(commands, worker.fill(forgetGroupCommand("g")))
	}
	for range 1 + c.pick(12) {
		commands = append(commands, c.envelope(p, c.request(p)))
	}
	return commands
}

// crowdDigest returns a digest of all results, reads and states of a crowded workload.
func crowdDigest(t *testing.T, seed uint64, entries int) string {
	c := newCrowd(t, seed)
	sum := sha256.New()
	record := func(values ...any) {
		if err := json.NewEncoder(sum).Encode(values); err != nil {
			t.Fatalf("failed to encode a result: %v", err)
		}
	}
	view := c.m.View()
	for i := range entries {
		result := c.step()
		for j, reply := range result.Replies {
			result.Replies[j] = withoutText(reply)
		}
		record(result)
		if i%40 > 0 {
			continue
		}
		// The previous view must not have seen the entries since.
		hash, _ := view.ReplicaHash(func() bool { return true })
		group, _ := view.ShardRecord("ns", "g")
		record(hash, group, view.Locks(LockQuery{Namespace: "ns", Order: LockOrder(c.pick(3)), Limit: 8}))
		view = c.m.View()
		if err := c.m.check(); err != nil {
			t.Fatalf("after entry %d: %v", c.index, err)
		}
		if c.pick(12) == 0 {
			c.m = restore(t, save(t, view))
		}
	}
	return fmt.Sprintf("%x", sum.Sum(nil)[:16])
}

// The digest is that of an implementation that scanned plain lists. Like a golden file, it must not
// change.
func TestCrowdedWorkloadResultsAreUnchanged(t *testing.T) {
	t.Parallel()
	const want = "38ebefd0335be257070fcd35457413ad"
	if got := crowdDigest(t, 0, 1000); got != want {
		t.Errorf("the workload has the digest %s, want %s", got, want)
	}
	for seed := range *crowdSeeds {
		t.Logf("seed %d: %s", 1+seed, crowdDigest(t, uint64(1+seed), 4000))
	}
}
