package service

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/document"
	"github.com/coordd/coordd/internal/service/handler"
	"github.com/coordd/coordd/pkg/raft"
)

const (
	// quorumProbeTimeout ends before a client with the default timeout retries. After a retry, the
	// client would report the rejection as an unknown outcome.
	quorumProbeTimeout = 1300 * time.Millisecond
	quorumProbeBackoff = 100 * time.Millisecond
)

// CheckLeave returns an error if the quorum needs this member. Other stopping members count,
// because they may leave next.
func (s *Service) CheckLeave(ctx context.Context) error {
	return s.checkQuorumWithout(ctx, s.node.Status().ID, canCommit)
}

func canCommit(n *coorddv1.NodeStatus) bool {
	return !n.GetDiskStalled() && !n.GetBlank() && !n.GetRecovering()
}

func keepsCommitting(n *coorddv1.NodeStatus) bool { return canCommit(n) && !n.GetStopping() }

// probeVoter reports whether a voter responds with a healthy status.
func (s *Service) probeVoter(ctx context.Context, id raft.MemberID, healthy func(*coorddv1.NodeStatus) bool) bool {
	if s.cfg.RequestPeer == nil {
		return s.cfg.Members.Answers(ctx, id)
	}
	status, err := s.peerStatus(ctx, id)
	return err == nil && healthy(status)
}

// checkQuorumWithout returns an error unless the voters other than id could commit and elect a
// leader as a configuration of their own. A configuration takes effect before it commits, so the
// cluster could not undo a change that fails this check.
func (s *Service) checkQuorumWithout(
	ctx context.Context, id raft.MemberID, healthy func(*coorddv1.NodeStatus) bool,
) error {
	var probes sync.WaitGroup
	defer probes.Wait()
	ctx, cancel := context.WithTimeout(ctx, quorumProbeTimeout)
	defer cancel()

	st := s.node.Status()
	voters := effectiveConfig(&st).Voters()
	responses := make(chan raft.MemberID, len(voters))
	for _, voter := range voters {
		if voter == id || voter == st.ID {
			continue
		}
		probes.Go(func() {
			for !s.probeVoter(ctx, voter, healthy) {
				select {
				case <-ctx.Done():
					return
				case <-time.After(quorumProbeBackoff):
				}
			}
			responses <- voter
		})
	}
	responded := []raft.MemberID{st.ID}
	for {
		st = s.node.Status() // another change may have been proposed during the probes
		err := checkRemainingVoters(effectiveConfig(&st), id, responded)
		if err == nil {
			return nil
		}
		select {
		case voter := <-responses:
			responded = append(responded, voter)
		case <-ctx.Done():
			return err
		}
	}
}

func checkRemainingVoters(c *raft.Configuration, leaving raft.MemberID, responded []raft.MemberID) error {
	if !slices.Contains(c.Voters(), leaving) {
		return nil
	}
	var down []string
	up := 0
	canLead := false
	for _, m := range c.Members {
		switch {
		case m.Learner || m.ID == leaving:
		case slices.Contains(responded, m.ID):
			up++
			canLead = canLead || !m.Standby
		default:
			down = append(down, m.Name)
		}
	}
	slices.Sort(down)
	remedy := "start, replace or remove " + strings.Join(down, ", ") + " first"
	voters := up + len(down)
	switch quorum := voters/2 + 1; {
	case len(down) == 0: // Raft itself protects the last voter
		return nil
	case up < quorum:
		return fmt.Errorf("the cluster would lose its quorum, with %d of %d voters healthy and %d required; %s",
			up, voters, quorum, remedy)
	case !canLead:
		return fmt.Errorf("the cluster could not elect a leader, because only standbys respond; %s", remedy)
	}
	return nil
}

// checkRemovable rejects the removal or replacement of a voter that the quorum needs.
func (s *Service) checkRemovable(ctx context.Context, operation string, m *raft.Member) *coorddv1.Error {
	if err := s.checkQuorumWithout(ctx, m.ID, keepsCommitting); err != nil {
		return handler.Errorf(coorddv1.CodeLastVoter, "cannot %s %s: %v", operation, document.Quote(m.Name), err)
	}
	return nil
}
