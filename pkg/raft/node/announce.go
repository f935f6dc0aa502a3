package node

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/coordd/coordd/internal/base/dns"
	"github.com/coordd/coordd/internal/base/loglimit"
	"github.com/coordd/coordd/internal/raft/remedy"
	"github.com/coordd/coordd/internal/raft/versioncheck"
	"github.com/coordd/coordd/pkg/raft"
	"github.com/coordd/coordd/pkg/transport"
)

// announcement is a node's request to join the cluster or to update its member record. The node
// sends it to any member, which forwards it to the leader.
type announcement struct {
	ID          raft.MemberID    `json:"id"`
	Name        string           `json:"name,omitempty"`
	Incarnation raft.Incarnation `json:"incarnation"`
	Address     string           `json:"address,omitempty"`
	Version     uint32           `json:"version,omitempty"`
	// Standby is true if the node was started as a standby and its record does not reflect that
	// yet. Leader transfer and member removal need to know which members never campaign.
	Standby bool `json:"standby,omitempty"`
	// Metadata is nil if the recorded metadata should be left unchanged.
	Metadata *map[string]string `json:"metadata,omitempty"`
	// Brought is set by the member that forwards the announcement, to prevent a second hop.
	Brought bool `json:"brought,omitempty"`
	// UpdateOnly forbids the leader to add the sender. Releases 0.1.0 and 0.2.0 ignore the field.
	UpdateOnly bool `json:"update_only,omitempty"`
	// Uptime is how long the sender has been running. Releases before 0.4.0 ignore the field.
	Uptime time.Duration `json:"uptime,omitempty"`
	// Supports replaces Version if the cluster holds its version limit; see versioncheck.Held.
	// Releases before 0.5.0 ignore the field.
	Supports uint32 `json:"supports,omitempty"`
}

// errOtherDirectory rejects a node whose data directory does not match its member record.
// duplicateMemberError adds a remedy after probing the recorded member.
var errOtherDirectory = errors.New("node: member is registered with a different data directory")

// errSenderMismatch rejects an announcement that does not match the identity of its sender.
var errSenderMismatch = errors.New("node: announcement does not match the sender's identity")

func (n *Node) announcement() announcement {
	a := announcement{
		ID:          n.cfg.ID,
		Name:        n.cfg.Name,
		Incarnation: n.startupState.Incarnation,
		Address:     n.cfg.Address,
		Version:     n.cfg.Version,
		Standby:     n.announceStandby.Load(),
		Uptime:      n.clock.now(),
	}
	if n.versions.holds {
		a.Supports = n.cfg.Version
		a.Version = 0
	}
	if n.cfg.Metadata != nil {
		a.Metadata = &n.cfg.Metadata
	}
	if changed := n.metadata.Load(); changed != nil {
		a.Metadata = changed
	}
	return a
}

// memberAnnouncement returns the announcement of a node that has been admitted. The node may have
// missed its own removal, so the announcement must not add it again. The exception is a learner
// whose addition is not known to be committed: a new leader may have discarded that entry.
func (n *Node) memberAnnouncement() announcement {
	v := n.view.Load()
	self, listed := v.config.Member(n.cfg.ID)
	_, active := v.active.Member(n.cfg.ID)
	committed := active && !v.active.ClusterID.IsZero() // the static members have no cluster ID
	a := n.announcement()
	committed = committed || n.wasMember.Load()
	a.UpdateOnly = !listed || !self.Learner || committed
	return a
}

// SetMetadata replaces the metadata that this node announces, overriding Config.Metadata. It
// returns immediately. The node announces the change to the leader in the background, as it does at
// startup, and retries until the configuration contains it.
func (n *Node) SetMetadata(metadata map[string]string) {
	own := maps.Clone(metadata)
	if own == nil {
		own = map[string]string{}
	}
	n.metadata.Store(&own)
	notify(n.announcer.ready)
}

// versionIn returns the version that c must record for the sender, or 0 for no change.
func (a *announcement) versionIn(c *raft.Configuration) uint32 {
	if a.Supports == 0 {
		return a.Version
	}
	return versioncheck.Held(c, a.ID, a.Supports)
}

// apply updates m, which is the sender's record for c, and reports whether anything changed.
func (a *announcement) apply(c *raft.Configuration, m *raft.Member) (changed bool) {
	if a.Address != "" && a.Address != m.Address {
		m.Address = a.Address
		changed = true
	}
	if version := a.versionIn(c); version != 0 && version != m.Version {
		m.Version = version
		changed = true
	}
	if a.Standby && !m.Standby {
		m.Standby = true
		changed = true
	}
	if a.Metadata != nil && !maps.Equal(*a.Metadata, m.Metadata) {
		m.Metadata = maps.Clone(*a.Metadata)
		changed = true
	}
	return changed
}

// matchesIncarnation reports whether the incarnation matches the member's record. If the record has
// no incarnation yet, any incarnation except the retired one matches.
func matchesIncarnation(m *raft.Member, in raft.Incarnation) bool {
	return m.Incarnation == in || (m.Incarnation.IsZero() && in != m.Former)
}

// admit adds a node to the configuration as a learner marked for promotion, or updates its record,
// and returns the resulting configuration. This member must be the leader.
func (n *Node) admit(ctx context.Context, a *announcement) (raft.Configuration, error) {
	ctx, cancel := context.WithTimeout(ctx, forwardTimeout)
	defer cancel()
	record, err := n.withVersionCheck(a, n.announcementEditUnlessRemoved(a))
	if err == nil {
		_, err = n.change(ctx, false, record)
	}
	if errors.Is(err, versioncheck.ErrTooOld) {
		n.logTooOld(a, err)
	}
	if errors.Is(err, errOtherDirectory) {
		return raft.Configuration{}, n.duplicateMemberError(ctx, a)
	} else if err != nil {
		return raft.Configuration{}, err
	}
	return n.view.Load().config, nil
}

// record is the edit that applies the announcement to a configuration.
func (a *announcement) record(c raft.Configuration) (raft.Configuration, error) {
	m, listed := c.Member(a.ID)
	if !listed {
		m = raft.Member{ID: a.ID, Name: a.Name, Incarnation: a.Incarnation}
	}
	changed := a.apply(&c, &m)
	switch {
	case !listed && a.UpdateOnly:
		text := fmt.Sprintf("member %s was removed from the cluster; "+
			"to rejoin, start it with an empty data directory and --join", nameOf(&m))
		return c, &remoteError{text: text, err: errRemoved}
	case !listed && m.Address == "":
		return c, fmt.Errorf("node: member %s did not announce an address", nameOf(&m))
	case !listed:
		return c.Joined(m)
	case !matchesIncarnation(&m, a.Incarnation) && m.Incarnation.IsZero():
		// The node uses the retired data directory, and no replacement has connected yet.
		return c, fmt.Errorf("member %s was replaced, and incarnation %s is its retired data directory; "+
			"start the node with an empty data directory and --join", nameOf(&m), a.Incarnation)
	case !matchesIncarnation(&m, a.Incarnation):
		return c, errOtherDirectory
	case !changed:
		return c, errNoChange
	}
	next, err := c.Updated(m)
	if err == nil && m.Learner && a.versionIn(&c) != 0 {
		versioncheck.Bind(&next, a.ID, a.Incarnation)
	}
	if err == nil && a.Standby {
		next, err = next.WithStandby(m.ID, true)
	}
	return next, err
}

// forwardAnnouncement admits a node if this member is the leader, and otherwise forwards the
// announcement to the leader.
func (n *Node) forwardAnnouncement(ctx context.Context, a *announcement) (raft.Configuration, error) {
	switch leader := n.view.Load().soft.Leader; {
	case leader == n.cfg.ID:
		return n.admit(ctx, a)
	case leader == 0 || a.Brought:
		return raft.Configuration{}, n.notLeader()
	default:
		forwarded := *a
		forwarded.Brought = true
		return n.sendAnnouncement(ctx, leader, &forwarded)
	}
}

// sendAnnouncement sends an announcement to another member and returns the result.
func (n *Node) sendAnnouncement(ctx context.Context, to raft.MemberID, a *announcement) (raft.Configuration, error) {
	ctx, cancel := context.WithTimeout(ctx, forwardTimeout)
	defer cancel()
	b, err := n.requestLeader(ctx, to, frameAnnounce, a.encode())
	if err != nil {
		return raft.Configuration{}, err
	}
	return decodeResult(b)
}

// announceTo sends an announcement to the node at address, which need not be a known peer.
func (n *Node) announceTo(ctx context.Context, address string, a *announcement) (raft.Configuration, error) {
	b, err := n.cfg.Transport.Announce(ctx, address, a.encode())
	if err != nil {
		return raft.Configuration{}, err
	}
	return decodeResult(b)
}

// sendJoin sends a join request to address. Once a leader has confirmed that the member exists or
// existed, its absence means that it was removed, so later requests must not add it again.
func (n *Node) sendJoin(ctx context.Context, address string) (raft.Configuration, error) {
	return announceHeld(n.announcement(), func(a *announcement) (raft.Configuration, error) {
		a.UpdateOnly = n.wasMember.Load()
		conf, err := n.announceTo(ctx, address, a)
		if err == nil || errors.Is(err, errOtherDirectory) || errors.Is(err, errRemoved) {
			n.wasMember.Store(true)
		}
		return conf, err
	})
}

func (a *announcement) encode() []byte {
	b, err := json.Marshal(a)
	if err != nil {
		panic("node: failed to encode announcement: " + err.Error())
	}
	return b
}

func decodeAnnouncement(b []byte) (a announcement, err error) {
	if err := json.Unmarshal(b, &a); err != nil {
		return a, fmt.Errorf("%w: %w", errFrame, err)
	}
	return a, nil
}

// handleAnnouncement handles an announcement that a member sends for itself or forwards for another
// node.
func (n *Node) handleAnnouncement(ctx context.Context, body []byte) ([]byte, error) {
	a, err := decodeAnnouncement(body)
	if err != nil {
		return nil, err
	}
	return encodeResult(n.forwardAnnouncement(ctx, &a)), nil
}

// Announced implements transport.MessageHandler. It handles a join request or a probe.
func (h handler) Announced(ctx context.Context, from transport.Identity, body []byte) (_ []byte, err error) {
	defer h.failOnPanic(&err)
	if sender, isProbe := decodeProbe(body); isProbe {
		return h.n.describeCluster(sender)
	}
	a, err := decodeAnnouncement(body)
	if err != nil {
		return nil, err
	}
	if a.ID != from.Member || a.Incarnation != from.Incarnation || a.Name != from.Name {
		return encodeResult(raft.Configuration{}, errSenderMismatch), nil
	}
	if a.ID == h.n.cfg.ID && a.Incarnation == h.n.startupState.Incarnation {
		return encodeResult(raft.Configuration{}, errJoinSelf), nil
	}
	a.Brought = false
	from.Address = a.Address
	h.n.observeAddress(&from)
	conf, err := h.n.forwardAnnouncement(ctx, &a)
	if errors.Is(err, raft.ErrNotLeader) {
		conf = h.n.discoveryConfig(&a)
	}
	return encodeResult(conf, err), nil
}

// Refused implements transport.MessageHandler.
func (h handler) Refused(by raft.MemberID, r *transport.Refusal) {
	defer h.n.haltOnPanic()
	if h.n.rejections.recordOutbound(by, outboundRejection{Refusal: r, at: h.n.clock.now()}) {
		h.n.cfg.Logger.Error("peer rejected this node", "peer", by, "kind", string(r.Kind),
			"reason", remedy.ForLibrary(r.Text))
	}
}

// announcer sends this node's announcements to the leader. It sends join requests until the node is
// a member, and then sends an update whenever the member record is out of date.
type announcer struct {
	n             *Node
	ready         chan struct{}    // signals a possible leader or configuration change
	joins         bool             // the node started with an empty log and a source of join addresses
	failed        []string         // join addresses that failed in the current pass
	moreAddresses bool             // in the current pass
	reported      joinResult       // the join failure that Status shows
	next          int              // next member to send an update to
	lastLogged    string           // last message logged
	failures      loglimit.Limiter // join failures already logged
}

const (
	// announceBackoff is the initial backoff between attempts, in election timeouts. Each failure
	// doubles it, up to announceBackoffMax.
	announceBackoff    = 1
	announceBackoffMax = 16
	// rejectedBackoff is the backoff after a rejection, which only an operator can resolve.
	rejectedBackoff = 10 * time.Second
	// admittedBackoff is how long to wait for an admission to appear in the configuration before
	// announcing again.
	admittedBackoff = 5 * time.Second
)

func newAnnouncer(n *Node) *announcer {
	return &announcer{
		n:        n,
		ready:    make(chan struct{}, 1),
		failures: newRetryLog(),
		joins:    n.startupState.Last == 0 && n.cfg.joins() && n.cfg.Transport != nil,
	}
}

// run sends announcements until the node halts.
func (a *announcer) run() {
	for failures := 0; ; {
		err := a.step()
		backoff := a.n.cfg.ElectionTimeoutMax * time.Duration(min(announceBackoff<<failures, announceBackoffMax))
		switch {
		case errors.Is(err, errNothingToAnnounce):
			failures, backoff = 0, time.Hour
		case err == nil:
			failures, backoff = 0, admittedBackoff
		case errors.Is(err, errBootstrapping):
			backoff = a.n.cfg.ElectionTimeoutMin / 2
		case isRejection(err):
			backoff = rejectedBackoff
		case a.moreAddresses:
			// A list that is shared by all nodes has addresses that do not exist yet. Back off only
			// between passes, so that those addresses do not delay the others.
			a.moreAddresses = false
			backoff = a.n.cfg.ElectionTimeoutMin / 2
		default:
			failures = min(failures+1, announceBackoffMax)
		}
		if !a.wait(backoff, err) {
			return
		}
	}
}

// wait blocks until the backoff elapses or a state change triggers an early retry. It returns false
// if the node has halted.
func (a *announcer) wait(backoff time.Duration, err error) bool {
	timer := time.NewTimer(backoff)
	defer timer.Stop()
	for {
		select {
		case <-a.n.halted:
			return false
		case <-timer.C:
			return true
		case <-a.ready:
			switch {
			case errors.Is(err, errNothingToAnnounce), a.upToDate(a.n.view.Load()):
				return true
			case errors.Is(err, raft.ErrNotLeader) && a.n.view.Load().soft.Leader != 0:
				return true
			}
		}
	}
}

// errNothingToAnnounce indicates that this node's record is up to date, or that the node is no
// longer a member.
var errNothingToAnnounce = errors.New("nothing to announce")

// isRejection reports whether err is a permanent rejection by the leader or by the peer's
// transport.
func isRejection(err error) bool {
	var rejection *transport.Refusal
	var remote *remoteError
	switch {
	case errors.As(err, &rejection):
		return true
	case !errors.As(err, &remote):
		return false
	}
	for _, transient := range []error{
		errJoinSelf, raft.ErrNotLeader, raft.ErrChangePending, raft.ErrBusy, raft.ErrLeadershipLost,
		ErrStopped, context.DeadlineExceeded,
	} {
		if errors.Is(err, transient) {
			return false
		}
	}
	return true
}

// upToDate reports whether the node has nothing to announce, according to v.
func (a *announcer) upToDate(v *view) bool {
	if !a.recorded(&v.config) {
		// Do not rejoin after being admitted, because the node may be in the process of being
		// removed. Removed is set once the removal commits.
		return !a.joins || v.soft.Removed || a.recorded(&v.active)
	}
	self, _ := v.config.Member(a.n.cfg.ID)
	own := a.n.announcement()
	return !own.apply(&v.config, &self)
}

// recorded reports whether c contains this node.
func (a *announcer) recorded(c *raft.Configuration) bool {
	if c.ClusterID.IsZero() && a.n.mayBootstrapOrJoin() {
		return false // c is only the static member list
	}
	self, listed := c.Member(a.n.cfg.ID)
	return listed && matchesIncarnation(&self, a.n.startupState.Incarnation)
}

// step sends one announcement if needed.
func (a *announcer) step() error {
	v := a.n.view.Load()
	switch {
	case a.upToDate(v):
		a.reportUpdate(nil)
		return errNothingToAnnounce
	case v.config.ClusterID.IsZero() && a.n.mayBootstrapOrJoin() && !a.n.clusterExists.Load():
		return a.probeCluster()
	case !a.recorded(&v.config):
		return a.requestJoin()
	}
	return a.updateRecord(v)
}

// nextAddress returns the first address that has not failed in the current pass. An index would
// skip addresses, because Config.Discover may return them in a different order each time.
func (a *announcer) nextAddress(addresses []string) string {
	a.failed = slices.DeleteFunc(a.failed, func(address string) bool { return !slices.Contains(addresses, address) })
	for _, address := range addresses {
		if !slices.Contains(a.failed, address) {
			return address
		}
	}
	a.failed = nil
	return addresses[0]
}

// requestJoin announces this node to the next join address.
func (a *announcer) requestJoin() error {
	addresses, err := a.addresses()
	if len(addresses) == 0 {
		a.n.joining.Store(&joinProgress{text: err.Error()})
		return errNoJoinAddress
	}
	address := a.nextAddress(addresses)
	ctx, cancel := context.WithTimeout(a.n.ctx, forwardTimeout)
	defer cancel()
	pending := joinProgress{text: describeNoResponse(address), pending: true}
	slow := time.AfterFunc(pendingDelay, func() { a.n.joining.CompareAndSwap(nil, &pending) })
	defer slow.Stop()
	conf, err := a.n.sendJoin(ctx, address)
	a.moreAddresses = err != nil && len(a.failed)+1 < len(addresses)
	if err != nil {
		a.failed = append(a.failed, address)
		if ctx.Err() != nil && !dns.Failed(err) {
			err = fmt.Errorf("request timed out after %v: %w", forwardTimeout, ctx.Err())
		}
	} else {
		a.n.in.call(func(time.Duration) { a.n.loop.setJoinHosts(conf.Members) })
	}
	a.reportJoin(address, addresses, err)
	return err
}

// updateRecord asks the leader to update this member's record. The leader may be unknown because
// the recorded address is stale and no peer can reach this member. In that case the announcement is
// sent to any other member.
func (a *announcer) updateRecord(v *view) error {
	own := a.n.memberAnnouncement()
	if v.soft.Leader != 0 {
		_, err := announceHeld(own, func(own *announcement) (raft.Configuration, error) {
			return a.n.forwardAnnouncement(a.n.ctx, own)
		})
		a.reportUpdate(err)
		return err
	}
	var others []raft.MemberID
	for _, m := range v.config.Members {
		if m.ID != a.n.cfg.ID {
			others = append(others, m.ID)
		}
	}
	if len(others) == 0 {
		return &NotLeaderError{}
	}
	_, err := announceHeld(own, func(own *announcement) (raft.Configuration, error) {
		return a.n.sendAnnouncement(a.n.ctx, others[a.next%len(others)], own)
	})
	if err != nil {
		a.next++
	}
	a.reportUpdate(err)
	return err
}

// reportUpdate stores the result of an update for Status and logs it if it has changed.
func (a *announcer) reportUpdate(err error) {
	what := ""
	if err != nil {
		what = "failed to update the member record: " + remedy.ForLibrary(err.Error())
	}
	a.n.joining.Store(&joinProgress{text: what})
	if what == a.lastLogged {
		return
	}
	a.lastLogged = what
	switch {
	case isRejection(err):
		a.n.cfg.Logger.Error("cluster rejected this node", "reason", what)
	case err != nil:
		a.n.cfg.Logger.Debug("announcement failed; retrying", "reason", what)
	}
}
