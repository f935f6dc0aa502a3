package sim

import (
	"bytes"
	"time"

	replicated "github.com/coordd/coordd/internal/machine"
	"github.com/coordd/coordd/internal/protocol/shard"
	"github.com/coordd/coordd/internal/protocol/shard/worker"
	"github.com/coordd/coordd/internal/protocol/version"
)

const shardNamespace = "default"

// shardCluster is one real state machine behind a model of the log. Raft's heartbeats would dominate
// the cost of a run that lasts many minutes, and the other seeds show that the log is linearizable.
type shardCluster struct {
	w        *shardWorld
	machine  replicated.Replica
	term     uint64
	down     bool
	lag      time.Duration // cluster time does not advance during some outages
	tickAt   time.Duration
	reports  bool // the servers support reports
	sessions map[uint64]*shardSession

	slots        []worker.Holder // as of slotsChanged
	slotsChanged time.Duration
}

func (c *shardCluster) now() int64 { return int64(c.w.now - c.lag) }

// elect starts a term, which extends the sessions.
func (c *shardCluster) elect() {
	c.down = false
	c.term++
	c.apply(replicated.Command{Kind: replicated.KindInit, Body: &replicated.Init{Domain: 1}})
	c.apply(replicated.Command{Kind: replicated.KindServing, Body: &replicated.Serving{ElectionTimeout: int64(electionMax)}})
}

// interrupt leaves the cluster without a leader for d.
func (c *shardCluster) interrupt(d time.Duration) {
	if c.down {
		return
	}
	c.down = true
	clockStops := c.w.chance(2)
	c.w.after(d, func() {
		if clockStops {
			c.lag += d
		}
		c.w.note("the cluster has a leader")
		c.elect()
	})
}

func (c *shardCluster) backUp() []byte {
	var backup bytes.Buffer
	if err := c.machine.View().Save(&backup); err != nil {
		c.w.fail("writing a snapshot failed: %v", err)
	}
	return backup.Bytes()
}

// restore replaces the state with a backup under a new identity, and elects a leader.
func (c *shardCluster) restore(backup []byte) {
	m, err := replicated.RestoreReplica(bytes.NewReader(backup))
	if err == nil {
		err = m.Renew(replicated.Renewal{Domain: c.machine.Live().Domain() + 1, Second: int64(c.w.now / time.Second)})
	}
	if err != nil {
		c.w.fail("restoring a snapshot failed: %v", err)
	}
	c.w.note("the cluster is restored")
	c.machine = m
	c.lag = c.w.now - time.Duration(m.Live().Now())
	c.publish(c.w.group.Numbered(shard.Slot, 0))
	c.elect()
}

// apply commits one command and publishes its events.
func (c *shardCluster) apply(command replicated.Command) replicated.Reply {
	w := c.w
	command.Namespace = shardNamespace
	limit := uint32(version.V030)
	if c.reports {
		limit = replicated.CommandVersion
	}
	data, err := replicated.EncodeCommandsAs(limit, []replicated.Command{command})
	if err != nil {
		w.fail("encoding a command of kind %v failed: %v", command.Kind, err)
	}
	w.hash = w.hash.word(uint64(w.now)).bytes(data)
	w.report.Proposals++
	result := c.machine.Apply(replicated.Entry{
		Index:   c.machine.Live().Index() + 1,
		Term:    c.term,
		Time:    c.now(),
		Wall:    int64(1_800_000_000*time.Second + w.now),
		Command: true,
		Data:    data,
	})
	if result.Err != nil {
		w.fail("applying a command of kind %v failed: %v", command.Kind, result.Err)
	}
	for _, e := range result.Events {
		if s := c.sessions[e.Session]; s != nil {
			s.p.deliver(func() { s.handleEvent(e) })
		}
	}
	for i := range result.Changes {
		c.publish(result.Changes[i].Name)
	}
	c.scheduleTick()
	return result.Replies[0]
}

func (c *shardCluster) publish(name string) {
	switch lock, _ := shard.Parse(name); lock.Kind {
	case shard.Slot:
		c.slots = c.holders(c.w.group.Name(shard.Slot, ""))
		c.slotsChanged = c.w.now
	case shard.Signal:
		for _, p := range c.w.processes {
			p.deliver(p.program.signal)
		}
	}
}

func (c *shardCluster) scheduleTick() {
	due, ok := c.machine.NextDue()
	at := time.Duration(due) + c.lag
	if !ok || c.tickAt > c.w.now && c.tickAt <= at {
		return
	}
	c.tickAt = at
	c.w.after(at-c.w.now, func() {
		if c.tickAt == at && !c.down {
			c.apply(replicated.Command{Kind: replicated.KindTick})
		}
	})
}

// holders lists the held locks under a prefix.
func (c *shardCluster) holders(prefix string) []worker.Holder {
	holders := make([]worker.Holder, 0, len(c.w.hosts))
	c.machine.Live().AscendLocks(shardNamespace, prefix, "", func(ref replicated.LockRef) bool {
		h, held := ref.Holder()
		if !held {
			return true
		}
		lock, _ := shard.Parse(ref.Name)
		holder := worker.Holder{Lock: lock, Owner: h.Owner, Session: h.Session, Fence: h.Fence, Metadata: h.Metadata}
		holder.Since = time.Duration(h.Since)
		if h.Deadline > c.now() {
			holder.Expires = time.Duration(h.Deadline)
		}
		holders = append(holders, holder)
		return true
	})
	return holders
}

// slotsOf counts the slots that the live and dead processes of a host hold.
func (c *shardCluster) slotsOf(h *shardHost) (n int) {
	for _, slot := range c.slots {
		if c.sessions[slot.Session].p.host == h {
			n++
		}
	}
	return n
}

func (c *shardCluster) forceRelease(name string, fence uint64) {
	c.w.note("an operator force-releases %s", name)
	c.apply(replicated.Command{Kind: replicated.KindLockForceRelease, Name: name, Body: &replicated.Force{Fence: fence}})
}

func (c *shardCluster) status() shard.Status {
	return c.machine.Live().ShardStatus(shardNamespace, c.w.group, c.now())
}
