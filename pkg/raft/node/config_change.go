package node

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/coordd/coordd/internal/raft/versioncheck"
	"github.com/coordd/coordd/pkg/raft"
)

// edit computes the next configuration from a copy of the current one.
type edit func(c raft.Configuration) (raft.Configuration, error)

// errNoChange is returned by an edit if the configuration is already in the desired state.
var errNoChange = errors.New("nothing to change")

// change is a pending configuration change request.
type change struct {
	edit edit
	// operator is true if an operator requested the change. An operator change is rejected while
	// a different operator change is uncommitted. In all other cases a change waits for the pending
	// one.
	operator  bool
	abandoned atomic.Bool // signals that the caller has stopped waiting
	result    chan changeResult
}

// changeResult is the result of a change: the index of its entry, or an error.
type changeResult struct {
	index uint64
	err   error
	// readTerm is nonzero if the result comes from reading the configuration in that term, without
	// a new entry.
	readTerm uint64
}

// change proposes a configuration change, waits for it to commit and returns the index at which it
// takes effect. This member must be the leader.
func (n *Node) change(ctx context.Context, operator bool, e edit) (index uint64, err error) {
	c := &change{edit: e, operator: operator, result: make(chan changeResult, 1)}
	if !n.in.call(func(now time.Duration) { n.loop.change(c, now) }) {
		return 0, ErrStopped
	}
	select {
	case r := <-c.result:
		if operator && r.readTerm != 0 { // a deposed leader may have missed changes
			if err := n.confirmTerm(ctx, r.readTerm); err != nil {
				return 0, err
			}
		}
		return r.index, r.err
	case <-ctx.Done():
		c.abandoned.Store(true)
		return 0, fmt.Errorf("stopped waiting for the configuration change; outcome unknown: %w", ctx.Err())
	case <-n.halted:
		return 0, errAbandoned
	}
}

// confirmTerm returns nil once a quorum has confirmed that term is still the current one.
func (n *Node) confirmTerm(ctx context.Context, term uint64) error {
	if err := n.ForceReplication(ctx); err != nil {
		return err
	}
	if n.view.Load().soft.Term != term {
		return raft.ErrLeadershipLost
	}
	return nil
}

func (l *loop) change(c *change, now time.Duration) {
	core := l.core.Status()
	if c.operator && core.Proposed != nil && l.lastOperatorChange == (logPoint{core.ProposedIndex, core.Term}) {
		next, err := l.edited(c, core.Active)
		if isRetry := err == nil && bytes.Equal(next.Encode(), core.Proposed.Encode()); isRetry {
			l.awaitCommit(c, core.Term, changeResult{index: core.ProposedIndex})
		} else {
			c.result <- changeResult{err: raft.ErrChangePending}
		}
		return
	}
	if !l.tryChange(c, now) {
		l.watch(func(now time.Duration) bool { return l.tryChange(c, now) })
	}
}

// edited returns the configuration that c proposes after conf.
func (l *loop) edited(c *change, conf raft.Configuration) (raft.Configuration, error) {
	next, err := c.edit(conf)
	if err == nil && l.n.versions.holds {
		next = versioncheck.Keep(&conf, next, l.n.cfg.Version)
	}
	return next, err
}

// tryChange proposes a change if possible. It returns false if another change or this leader's
// first entry must commit first.
func (l *loop) tryChange(c *change, now time.Duration) (over bool) {
	if c.abandoned.Load() {
		return true
	}
	core := l.core.Status()
	if core.Role != raft.Leader {
		c.result <- changeResult{err: l.n.notLeader()}
		return true
	}
	conf, index := l.core.Config()
	next, err := l.edited(c, conf)
	switch {
	case errors.Is(err, errNoChange):
		l.awaitCommit(c, core.Term, changeResult{index: index, readTerm: core.Term})
		return true
	case errors.Is(err, raft.ErrChangePending), err != nil && core.Proposed != nil:
		return false // only a committed configuration rejects a change
	case err != nil:
		c.result <- changeResult{err: err, readTerm: core.Term}
		return true
	}
	index, err = l.core.ProposeConfChange(next, now)
	switch {
	case err == nil:
		l.n.versions.configured(&next) // proposals may arrive before the loop publishes the change
		l.recordRemovals(&conf, &next, now)
		if c.operator {
			l.lastOperatorChange = logPoint{index, core.Term}
		}
		notify(l.n.in.ready) // the core has new output
		l.awaitCommit(c, core.Term, changeResult{index: index})
	case errors.Is(err, raft.ErrChangePending):
		return false
	case errors.Is(err, raft.ErrTransferring):
		c.result <- changeResult{err: errTransferring}
	default:
		c.result <- changeResult{err: err}
	}
	return true
}

// logPoint identifies a log entry by index and term.
type logPoint struct{ index, term uint64 }

// awaitCommit completes a change with r once the leader of term has committed r.index. For a no-op,
// that is the index of the existing configuration.
func (l *loop) awaitCommit(c *change, term uint64, r changeResult) {
	l.watch(func(time.Duration) bool {
		switch {
		case l.soft.Term < term: // the loop has not published this term yet
			return false
		case l.soft.Term == term && l.soft.Commit >= r.index:
			c.result <- r
		case l.soft.Term > term || l.soft.Role != raft.Leader:
			c.result <- changeResult{err: raft.ErrLeadershipLost}
		default:
			return false
		}
		return true
	})
}

// await blocks until holds returns true. The loop evaluates holds at the end of each turn.
func (n *Node) await(ctx context.Context, holds func() bool) error {
	done := make(chan struct{})
	var given atomic.Bool
	if !n.in.call(func(time.Duration) {
		n.loop.watch(func(time.Duration) bool {
			if given.Load() {
				return true
			}
			if !holds() {
				return false
			}
			close(done)
			return true
		})
	}) {
		return ErrStopped
	}
	select {
	case <-done:
		return nil
	case <-ctx.Done():
		given.Store(true)
		return ctx.Err()
	case <-n.halted:
		return ErrStopped
	}
}
