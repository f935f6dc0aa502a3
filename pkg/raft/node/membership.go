package node

import (
	"context"
	"errors"
	"fmt"

	"github.com/coordd/coordd/pkg/raft"
)

// The membership methods must be called on the leader; other members return a [NotLeaderError].
// Only one change runs at a time. A call returns raft.ErrChangePending if a different operator
// change is in progress, but waits for the same change or an automatic one to finish. Success and
// rejections such as raft.ErrNoMember reflect the committed configuration. raft.ErrLeadershipLost
// and the context's error mean that the outcome is unknown; retry the call. [ErrStopped] and
// raft.ErrBusy mean that the call had no effect.

// AddOptions holds the options for AddMember.
type AddOptions struct {
	// Learner adds a permanent learner, which receives the log but does not count toward the
	// quorum.
	Learner bool
}

// AddMember adds a member to the cluster. The member starts as a learner and is promoted to voter
// once it has caught up (dissertation, section 4.2.1). AddMember returns after the promotion, or
// with [ErrNotCaughtUp] if the member could not catch up and remains a learner. The catch-up
// continues even if the context is canceled or this member loses leadership. If o.Learner is set,
// AddMember returns as soon as the learner is in the committed configuration.
//
// The new node must be started with Config.Join, so that it learns which peers to accept. AddMember
// returns raft.ErrMemberExists if the ID, name or address is already in use.
func (n *Node) AddMember(ctx context.Context, m raft.Member, o AddOptions) error {
	m.Learner = o.Learner
	index, err := n.change(ctx, true, func(c raft.Configuration) (raft.Configuration, error) { return c.WithMember(m) })
	if err == nil && !o.Learner {
		err = n.awaitPromotion(ctx, m.ID, index)
	}
	return wrapf(err, "adding member %s", nameOf(&m))
}

// awaitPromotion waits until the promotion of a learner, requested in the configuration at index,
// succeeds or fails. If this member loses leadership, the next leader continues the promotion and
// the result arrives through the log.
func (n *Node) awaitPromotion(ctx context.Context, id raft.MemberID, index uint64) error {
	var result error
	err := n.await(ctx, func() bool {
		if n.loop.activeIndex < index {
			return false
		}
		m, ok := n.loop.active.Member(id)
		switch {
		case !ok:
			result = raft.ErrNoMember
		case m.Learner && m.Promote:
			return false
		case m.Learner:
			result = ErrNotCaughtUp
		}
		return true
	})
	if errors.Is(err, ErrStopped) {
		err = errAbandoned // the request for the promotion is committed
	}
	if err != nil {
		return fmt.Errorf("stopped waiting for the promotion, which continues in the background: %w", err)
	}
	return result
}

// RemoveMember removes a member and returns once the change is committed. The leader may remove
// itself; it commits the change and then steps down. RemoveMember returns raft.ErrNoMember if the
// member does not exist, and raft.ErrLastVoter if no remaining member could become leader.
func (n *Node) RemoveMember(ctx context.Context, id raft.MemberID) error {
	_, err := n.change(ctx, true, func(c raft.Configuration) (raft.Configuration, error) { return c.Without(id) })
	return wrapf(err, "removing member %s", id)
}

// ReplaceMember replaces a member's lost data directory with a new one. If the address is empty,
// the current address is kept. The ID, name and metadata are unchanged. The member becomes a
// learner without an incarnation until the new node connects, and a former voter is promoted again
// once it has caught up. ReplaceMember waits like AddMember. Possible errors include
// raft.ErrNoMember, raft.ErrLastVoter and [ErrNotCaughtUp].
func (n *Node) ReplaceMember(ctx context.Context, id raft.MemberID, address string) error {
	if id == n.cfg.ID {
		return fmt.Errorf("cannot replace member %s: it is the leader, so its data directory is not lost", id)
	}
	voter := false
	index, err := n.change(ctx, true, func(c raft.Configuration) (raft.Configuration, error) {
		next, err := c.Replaced(id, address)
		m, _ := next.Member(id)
		voter = m.Promote
		return next, err
	})
	if err == nil && voter {
		err = n.awaitPromotion(ctx, id, index)
	}
	return wrapf(err, "replacing member %s", id)
}

// PromoteMember promotes a learner to voter once it has caught up, and waits like AddMember. A
// voter is left unchanged. Possible errors include raft.ErrNoMember and [ErrNotCaughtUp].
func (n *Node) PromoteMember(ctx context.Context, id raft.MemberID) error {
	index, err := n.change(ctx, true, func(c raft.Configuration) (raft.Configuration, error) {
		if m, ok := c.Member(id); ok && (m.Promote || !m.Learner) {
			return c, errNoChange
		}
		return c.Promoted(id)
	})
	if err == nil {
		err = n.awaitPromotion(ctx, id, index)
	}
	return wrapf(err, "promoting member %s", id)
}

// SetMemberStandby sets or clears the standby flag of a member. A standby never campaigns, and a
// leader that becomes a standby transfers leadership. SetMemberStandby returns raft.ErrNoMember if
// the member does not exist, and raft.ErrLastVoter if no remaining member could become leader.
func (n *Node) SetMemberStandby(ctx context.Context, id raft.MemberID, on bool) error {
	_, err := n.change(ctx, true, func(c raft.Configuration) (raft.Configuration, error) {
		if m, ok := c.Member(id); ok && m.Standby == on {
			return c, errNoChange
		}
		return c.WithStandby(id, on)
	})
	return wrapf(err, "updating member %s (standby=%v)", id, on)
}

// UpdateMember updates the address, metadata and version of a member in the configuration. The
// name, incarnation and role in m are ignored. UpdateMember returns raft.ErrNoMember if the member
// does not exist, and raft.ErrMemberExists if another member uses the address.
func (n *Node) UpdateMember(ctx context.Context, m raft.Member) error {
	_, err := n.change(ctx, true, func(c raft.Configuration) (raft.Configuration, error) { return c.Updated(m) })
	return wrapf(err, "updating member %s", nameOf(&m))
}

func nameOf(m *raft.Member) string {
	if m.Name == "" {
		return m.ID.String()
	}
	return fmt.Sprintf("%s (%s)", m.Name, m.ID)
}

// wrapf wraps err with a formatted prefix. It returns nil if err is nil.
func wrapf(err error, format string, args ...any) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf(format+": %w", append(args, err)...)
}
