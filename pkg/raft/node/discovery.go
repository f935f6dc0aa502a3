package node

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/coordd/coordd/internal/base/dns"
	"github.com/coordd/coordd/internal/base/loglimit"
	"github.com/coordd/coordd/pkg/raft"
	"github.com/coordd/coordd/pkg/transport"
)

// observedAddresses holds observed member addresses that differ from the configuration. The
// transport tries both addresses until a leader updates the record. Otherwise, if two of three
// machines changed address, the members could not find each other to elect a leader and record the
// new addresses.
type observedAddresses map[raft.MemberID]string

// observedAddress returns a member's observed address, or "" if it does not differ from the
// recorded address.
func (n *Node) observedAddress(id raft.MemberID) string {
	if s := n.observed.Load(); s != nil {
		return (*s)[id]
	}
	return ""
}

// discoveryConfig returns the configuration with observed addresses, which lets a member find its
// peers while there is no leader. It returns only the cluster ID if the sender of a is not a
// member.
func (n *Node) discoveryConfig(a *announcement) raft.Configuration {
	c := n.view.Load().config
	if m, listed := c.Member(a.ID); !listed || !matchesIncarnation(&m, a.Incarnation) {
		return raft.Configuration{ClusterID: n.clusterID()}
	}
	return n.withObservedAddresses(c)
}

// withObservedAddresses returns a copy of c with the observed addresses of the members and this
// node's own address.
func (n *Node) withObservedAddresses(c raft.Configuration) raft.Configuration {
	c = c.Clone()
	for i := range c.Members {
		m := &c.Members[i]
		at := n.observedAddress(m.ID)
		if m.ID == n.cfg.ID {
			at = n.cfg.Address
		}
		m.Address = cmp.Or(at, m.Address)
	}
	return c
}

// announcementEdit returns the edit that applies an announcement. If another member is recorded at
// the announced address, that member may also have moved without announcing it yet, so the edit is
// retried with the observed addresses. The announcing node keeps its recorded address in that
// retry, so that the edit still detects the change.
func (n *Node) announcementEdit(a *announcement) edit {
	return func(c raft.Configuration) (raft.Configuration, error) {
		next, err := a.record(c)
		if !errors.Is(err, raft.ErrMemberExists) {
			return next, err
		}
		moved := n.withObservedAddresses(c)
		for i := range moved.Members {
			if moved.Members[i].ID == a.ID {
				moved.Members[i].Address = c.Members[i].Address
			}
		}
		return a.record(moved)
	}
}

// observeAddress records the address that a member reports, if it differs from the known address.
func (n *Node) observeAddress(peer *transport.Identity) {
	v := n.view.Load()
	if v == nil || peer.Address == "" {
		return
	}
	if m, listed := v.config.Member(peer.Member); listed && matchesIncarnation(&m, peer.Incarnation) &&
		cmp.Or(n.observedAddress(m.ID), m.Address) != peer.Address {
		n.in.call(func(time.Duration) { n.loop.setObservedAddress(m.ID, peer.Address) })
	}
}

// mergeAddresses adopts the member addresses that a peer has observed. Addresses observed directly
// take precedence.
func (l *loop) mergeAddresses(members []raft.Member) {
	for _, m := range members {
		if is, _ := l.config.Member(m.ID); is.Address != m.Address && l.n.observedAddress(m.ID) == "" {
			l.setObservedAddress(m.ID, m.Address)
		}
	}
}

// setObservedAddress records a member's observed address.
func (l *loop) setObservedAddress(id raft.MemberID, address string) {
	m, listed := l.config.Member(id)
	if !listed || id == l.n.cfg.ID || address == "" || l.n.observedAddress(id) == address {
		return
	}
	next := make(observedAddresses)
	if s := l.n.observed.Load(); s != nil {
		next = maps.Clone(*s)
	}
	delete(next, id)
	if dns.Absolute(m.Address) != dns.Absolute(address) {
		next[id] = address
		l.n.cfg.Logger.Info("member address differs from the configuration; trying both",
			"peer", nameOf(&m), "address", address, "record", m.Address)
	}
	l.n.observed.Store(&next)
	l.setPeers()
}

// pruneObservedAddresses drops the observed addresses that are redundant with the configuration.
func (l *loop) pruneObservedAddresses() {
	s := l.n.observed.Load()
	if s == nil {
		return
	}
	next := maps.Clone(*s)
	maps.DeleteFunc(next, func(id raft.MemberID, address string) bool {
		m, listed := l.config.Member(id)
		return !listed || m.Address == address
	})
	l.n.observed.Store(&next)
}

// discoverer probes this node's startup addresses for other members while no leader is known. A
// responding node must prove its identity in the handshake.
type discoverer struct {
	n        *Node
	static   []string         // addresses of the other members in Config.Members
	failures loglimit.Limiter // failed probes already logged

	mu           sync.Mutex       // other goroutines also call joinAddresses
	hookFailures loglimit.Limiter // failures of Config.Discover already logged
	loadFailures loglimit.Limiter // failures of ConfigurationStore.Load already logged
	hookTimeouts int              // recent timeouts of Config.Discover, each of which doubles the next
}

// maxHookTimeouts limits how often the timeout of Config.Discover doubles.
const maxHookTimeouts = 3

// errNoJoinAddress indicates that discovery found no address.
var errNoJoinAddress = errors.New("discovery returned no addresses")

// joinAddresses returns the result of hookAddresses, followed by the addresses in
// Config.ConfigurationStore. The error explains why the result is empty or may be incomplete.
func (s *discoverer) joinAddresses(ctx context.Context) ([]string, error) {
	addresses, hookErr := s.hookAddresses(ctx)
	mirrored, err := s.n.mirroredAddresses(ctx)
	if err != nil {
		s.mu.Lock()
		defer s.mu.Unlock()
		if !errors.Is(ctx.Err(), context.Canceled) && s.loadFailures.Allow(time.Now()) {
			s.n.cfg.Logger.Warn("failed to discover join addresses; retrying", "reason", err)
		}
		return addresses, err
	}
	mirrored = slices.DeleteFunc(mirrored, func(address string) bool { return slices.Contains(addresses, address) })
	addresses = slices.Concat(addresses, mirrored)
	if len(addresses) == 0 && hookErr == nil {
		return nil, errNoJoinAddress
	}
	return addresses, hookErr
}

// hookAddresses returns Config.Join, followed by the current result of Config.Discover. If the
// hook fails or finds nothing, hookAddresses logs and returns the reason, along with any addresses.
func (s *discoverer) hookAddresses(parent context.Context) ([]string, error) {
	cfg := &s.n.cfg
	if cfg.Discover == nil {
		return cfg.Join, nil
	}
	// A resolver spends seconds on each dead name server, so a fixed timeout could fail forever.
	s.mu.Lock()
	timeout := forwardTimeout << s.hookTimeouts
	s.mu.Unlock()
	ctx, cancel := context.WithTimeout(parent, timeout)
	defer cancel()
	began := time.Now()
	found, err := cfg.Discover(ctx)
	if err == nil && len(found) == 0 {
		err = errNoJoinAddress
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	switch took := time.Since(began); {
	case took < forwardTimeout/2:
		s.hookTimeouts = 0
	case took >= timeout-time.Second: // the hook may notice the deadline before the context does
		s.hookTimeouts = min(s.hookTimeouts+1, maxHookTimeouts)
	}
	// Deduplicate by time alone: the text of a lookup error may contain an ephemeral port.
	if err == nil {
		s.hookFailures.Reset()
	} else if !errors.Is(parent.Err(), context.Canceled) && s.hookFailures.Allow(time.Now()) {
		cfg.Logger.Warn("failed to discover join addresses; retrying", "reason", err)
	}
	return slices.Concat(cfg.Join, found), err
}

func newDiscoverer(n *Node) *discoverer {
	s := &discoverer{n: n, failures: newRetryLog(), hookFailures: newRetryLog(), loadFailures: newRetryLog()}
	for _, m := range n.cfg.Members {
		if m.ID != n.cfg.ID && m.Address != "" {
			s.static = append(s.static, m.Address)
		}
	}
	return s
}

// discoveryInterval is the number of election timeouts without a leader before each discovery
// attempt. Most elections finish within that time.
const discoveryInterval = 4

// run performs discovery until the node halts.
func (s *discoverer) run() {
	if s.n.cfg.Transport == nil || len(s.static) == 0 && !s.n.cfg.joins() {
		return
	}
	timer := time.NewTimer(0)
	defer timer.Stop()
	for {
		select {
		case <-s.n.halted:
			return
		case <-s.n.ConsensusContext().Done():
		}
		timer.Reset(discoveryInterval * s.n.cfg.ElectionTimeoutMax)
		select {
		case <-s.n.halted:
			return
		case <-timer.C:
		}
		if !s.needed() {
			continue
		}
		addresses, _ := s.joinAddresses(s.n.ctx) // already logged
		for _, address := range slices.Concat(addresses, s.static) {
			if s.needed() {
				s.probe(address)
			}
		}
	}
}

// needed reports whether this node is a member without a leader. The announcer handles nodes
// without a cluster ID.
func (s *discoverer) needed() bool {
	v := s.n.view.Load()
	return v.soft.Leader == 0 && !v.soft.Removed && !v.config.ClusterID.IsZero()
}

// probe announces this node to address. A leader responds by updating the record. A member without
// a known leader responds with its observed addresses.
func (s *discoverer) probe(address string) {
	ctx, cancel := context.WithTimeout(s.n.ctx, discoveryInterval*s.n.cfg.ElectionTimeoutMax)
	defer cancel()
	own := s.n.memberAnnouncement()
	conf, err := s.n.announceTo(ctx, address, &own)
	if err != nil && !errors.Is(err, raft.ErrNotLeader) {
		s.logUnreachable(address, err)
	}
	if conf.ClusterID == s.n.clusterID() {
		s.n.in.call(func(time.Duration) { s.n.loop.mergeAddresses(conf.Members) })
	}
}

// logUnreachable logs a failed probe of a startup address. It skips addresses in the configuration,
// because the transport logs those.
func (s *discoverer) logUnreachable(address string, err error) {
	recorded := func(m raft.Member) bool { return m.Address == address }
	if errors.Is(err, errJoinSelf) || s.n.ctx.Err() != nil ||
		slices.ContainsFunc(s.n.view.Load().config.Members, recorded) ||
		!s.failures.Allow(time.Now(), address, rootCause(err)) {
		return
	}
	s.n.cfg.Logger.Warn("no leader known and no member found at configured address; retrying",
		"address", address, "reason", err)
}
