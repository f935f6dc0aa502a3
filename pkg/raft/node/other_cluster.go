package node

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/coordd/coordd/internal/base/loglimit"
	"github.com/coordd/coordd/internal/raft/bootstrap"
	"github.com/coordd/coordd/pkg/raft"
	"github.com/coordd/coordd/pkg/transport"
)

// A sole member is its own leader, so it needs no peer and would never notice that it was meant to
// be part of another cluster. This file looks for that cluster, and package bootstrap decides.

const (
	// clusterCheckInterval is the interval at which a sole member probes its configured addresses.
	clusterCheckInterval = 2 * time.Second
	// clusterCheckTimeout limits a probe with its retries, and the delay of a sole member's start.
	clusterCheckTimeout = 5 * time.Second
)

// restorable is a state machine that knows whether its state comes from a restore or a recovery.
// Restored may be called on any goroutine.
type restorable interface{ Restored() bool }

// otherClusterError is an ErrOtherCluster for a cluster that need not list this member.
type otherClusterError struct{ text string }

func (e *otherClusterError) Error() string { return e.text }

func (e *otherClusterError) Unwrap() error { return ErrOtherCluster }

// clusterCheck detects that this node's cluster is not the one at its configured addresses.
type clusterCheck struct {
	n          *Node
	ageAtStart time.Duration           // cluster time of the last stored entry
	callers    chan transport.Identity // members of other clusters that expect this member

	mu     sync.Mutex
	logged loglimit.Limiter
}

func newClusterCheck(n *Node, from *restored) (*clusterCheck, error) {
	c := &clusterCheck{n: n, callers: make(chan transport.Identity, 1), logged: newRetryLog()}
	c.ageAtStart = time.Duration(from.at.Time)
	if last := n.startupState.Last; last > n.startupState.Base.Last {
		entries, err := n.cfg.Log.Entries(last, last+1, 1)
		if err != nil {
			return nil, fmt.Errorf("failed to read the last entry (%d): %w", last, err)
		}
		c.ageAtStart = time.Duration(entries[0].Time)
	}
	return c, nil
}

// age returns how long the cluster has run. The age advances in every role, so two nodes that
// compare their ages get the same result at any time.
func (c *clusterCheck) age() time.Duration { return c.ageAtStart + c.n.clock.now() }

// sole reports whether this node is the only member of an existing cluster.
func (c *clusterCheck) sole() bool {
	conf := &c.n.view.Load().config
	return !conf.ClusterID.IsZero() && len(conf.Members) == 1 && conf.Members[0].ID == c.n.cfg.ID
}

// restored reports whether the cluster may come from a restore or a recovery. Both start the log at
// a snapshot, which only the state machine can distinguish from a compaction.
func (c *clusterCheck) restored() bool {
	if c.n.base.Load() == 0 {
		return false
	}
	m, ok := c.n.cfg.StateMachine.(restorable)
	return !ok || m.Restored()
}

func (c *clusterCheck) hasAddresses() bool {
	return c.n.cfg.Transport != nil && (c.n.cfg.joins() || len(c.n.discovery.static) > 0)
}

// beforeStart returns an error if the node must not serve. It waits for at most
// clusterCheckTimeout.
func (c *clusterCheck) beforeStart() error {
	if !c.hasAddresses() || !c.sole() || c.restored() {
		return nil
	}
	ctx, cancel := context.WithTimeout(c.n.ctx, clusterCheckTimeout)
	defer cancel()
	return c.checkAddresses(ctx, bootstrap.AtStart)
}

// run repeats the check until the node halts. A node with peers checks only once, for the warning.
func (c *clusterCheck) run() {
	var due <-chan time.Time
	if c.hasAddresses() {
		ticker := time.NewTicker(clusterCheckInterval)
		defer ticker.Stop()
		due = ticker.C
	}
	for first := true; ; {
		var err error
		select {
		case <-c.n.halted:
			return
		case caller := <-c.callers:
			err = c.checkCaller(&caller)
		case <-due:
			if c.sole() || first && !c.n.startupState.ClusterID.IsZero() {
				err = c.checkAddresses(c.n.ctx, bootstrap.WhileServing)
			}
			first = false
		}
		if err != nil {
			c.n.halt(err)
			return
		}
	}
}

// checkAddresses probes the configured addresses that belong to no member.
func (c *clusterCheck) checkAddresses(ctx context.Context, occasion bootstrap.Occasion) error {
	ctx, cancel := context.WithCancel(ctx)
	var probes sync.WaitGroup
	defer probes.Wait()
	defer cancel()
	results := make(chan sighting)
	start := func(addresses []string) {
		for _, address := range addresses {
			if c.isMemberAddress(address) {
				continue
			}
			probes.Go(func() {
				defer c.n.haltOnPanic()
				s := c.n.probeAddress(ctx, address)
				select {
				case results <- s:
				case <-ctx.Done():
				}
			})
		}
	}
	// A slow lookup must not delay the fixed addresses.
	fixed := slices.Compact(slices.Sorted(slices.Values(slices.Concat(c.n.cfg.Join, c.n.discovery.static))))
	start(fixed)
	probes.Go(func() {
		defer c.n.haltOnPanic()
		found, _ := c.n.discovery.joinAddresses(ctx) // already logged
		start(slices.DeleteFunc(slices.Clone(found), func(a string) bool { return slices.Contains(fixed, a) }))
	})
	go func() {
		probes.Wait()
		close(results)
	}()
	return c.evaluate(results, occasion)
}

func (c *clusterCheck) isMemberAddress(address string) bool {
	recorded := func(m raft.Member) bool { return m.ID != c.n.cfg.ID && m.Address == address }
	return address == c.n.cfg.Address || slices.ContainsFunc(c.n.view.Load().config.Members, recorded)
}

// evaluate returns an error for the first result that stops this node, and logs the others.
func (c *clusterCheck) evaluate(results <-chan sighting, occasion bootstrap.Occasion) error {
	firstResponder := make(map[raft.ClusterID]raft.MemberID)
	for s := range results {
		if s.cluster.ID.IsZero() {
			c.logFailure(&s)
			continue
		}
		first, seen := firstResponder[s.cluster.ID]
		switch {
		case !seen:
			firstResponder[s.cluster.ID] = s.responder.Member
		case first != s.responder.Member && !s.cluster.Detailed:
			s.cluster.Voters = 2
		}
		if c.mustStop(&s, occasion) {
			return &otherClusterError{fmt.Sprintf("node: this node is the only member of cluster %s, "+
				"but member %s at %s belongs to cluster %s, and both clusters would serve the same clients. "+
				"The data directory is intact. To join that cluster, move the directory aside, "+
				"and start with an empty data directory and node.Config.Join. "+
				"To run a separate cluster, remove that cluster's addresses from node.Config.Join and node.Config.Members",
				c.n.clusterID(), label(s.responder), s.address, s.cluster.ID)}
		}
		c.warn(&s, "a configured address belongs to another cluster; this node keeps its own cluster: "+
			"stop the node that was started by mistake, or correct node.Config.Join and node.Config.Members")
	}
	return nil
}

// reportCaller schedules checkCaller, and never blocks. A caller that is dropped connects again.
func (c *clusterCheck) reportCaller(caller *transport.Identity) {
	if !c.sole() {
		return
	}
	select {
	case c.callers <- *caller:
	default:
	}
}

// checkCaller detects a lost data directory: this node bootstrapped a single-member cluster, but
// another cluster with the same name lists it as a member at this address.
func (c *clusterCheck) checkCaller(caller *transport.Identity) error {
	s := c.n.probeAddress(c.n.ctx, caller.Address)
	if c.n.ctx.Err() != nil { // the node is stopping, so the failure says nothing about the caller
		return nil
	}
	occasion := bootstrap.Called
	if s.cluster.ID != caller.Cluster {
		// A transport without probes always gets a rejection. Any other failure leaves the caller
		// unconfirmed, as with a trial node that advertises a loopback address.
		if !s.rejected() {
			occasion = bootstrap.WhileServing
		}
		s = sightingOf(caller.Address, caller)
	}
	if c.mustStop(&s, occasion) {
		return fmt.Errorf("%w: member %s of cluster %s expects this member here, "+
			"but this node is the only member of cluster %s. "+
			"If the data directory was lost, call `Node.ReplaceMember` on the other cluster, "+
			"move the current directory aside, and start with an empty data directory and node.Config.Join. "+
			"To run a separate cluster, use a different address",
			ErrOtherCluster, label(*caller), caller.Cluster, c.n.clusterID())
	}
	c.warn(&s, "another cluster expects this member at this address; this node keeps its own cluster: "+
		"stop the node that was started by mistake")
	select { // callers redial often, and each probe opens a connection
	case <-c.n.halted:
	case <-time.After(clusterCheckInterval / 4):
	}
	return nil
}

func (c *clusterCheck) mustStop(s *sighting, occasion bootstrap.Occasion) bool {
	n := c.n
	var unset [16]byte
	named := s.responder.NameHash != unset && n.cfg.NameHash != unset
	e := bootstrap.Encounter{
		Own:       bootstrap.Cluster{ID: n.clusterID(), Entries: handler{n}.Identity().Mark.Last, Age: c.age()},
		Other:     s.cluster,
		Occasion:  occasion,
		Restored:  c.restored(),
		OtherName: named && s.responder.NameHash != n.cfg.NameHash,
		OnlyJoins: len(n.cfg.Members) == 0,
	}
	return c.sole() && e.MustStop()
}

func (c *clusterCheck) warn(s *sighting, text string) {
	if c.shouldLog(s.address, s.cluster.ID.String()) {
		c.n.cfg.Logger.Warn(text, "address", s.address, "peer", label(s.responder),
			"other_cluster", s.cluster.ID.String(), "own_cluster", c.n.clusterID().String())
	}
}

// logFailure logs a probe that may have missed another cluster.
func (c *clusterCheck) logFailure(s *sighting) {
	if s.err == nil || isAbsent(s.err) || c.n.ctx.Err() != nil || !c.sole() || !c.shouldLog(s.address, "") {
		return
	}
	c.n.cfg.Logger.Warn("failed to check a configured address for another cluster; serving as the only member, "+
		"and retrying", "address", s.address, "reason", joinFailure(s.address, s.err))
}

func (c *clusterCheck) shouldLog(address, what string) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.logged.Allow(time.Now(), address, what)
}
