package service

import (
	"io"
	"slices"

	"github.com/coordd/coordd/internal/machine"
	"github.com/coordd/coordd/internal/service/policy"
	"github.com/coordd/coordd/internal/versiongate"
	"github.com/coordd/coordd/pkg/raft/node"
)

var _ versiongate.Machine = (*StateMachine)(nil)

// VersionFormat implements versiongate.Machine, so the node rejects members that are too old.
func (*StateMachine) VersionFormat() versiongate.Format { return versionFormat{} }

type versionFormat struct{}

func (versionFormat) EntryVersion(data []byte) uint32 { return machine.EntryVersion(data) }

func (versionFormat) SnapshotVersion(r io.Reader) (uint32, error) {
	return machine.SnapshotNeeds(r)
}

// versionFor returns the command version that all members support. The cluster version never
// decreases, but a member may be downgraded with an empty data directory, so for newer commands
// each member's version is checked.
func (s *Service) versionFor(cmds []machine.Command) uint32 {
	if !slices.ContainsFunc(cmds, func(c machine.Command) bool { return c.IsNew() }) {
		return s.node.ClusterVersion()
	}
	return s.node.LowestVersion()
}

// ForgetsResults reports whether all members support the forget_nonce field of session.close.
func (s *Service) ForgetsResults() bool { return s.node.LowestVersion() >= machine.ForgetVersion }

// enableJobsFor proposes EnableJobs ahead of the first commands that start a job after all members
// support job records. A cluster without jobs therefore keeps the formats of the previous release.
// EnableJobs is idempotent, and the next job repeats a proposal that failed.
func (s *Service) enableJobsFor(cmds []machine.Command) {
	if !policy.EnablesJobs(s.sm.jobsEnabled.Load(), cmds, s.node.LowestVersion) {
		return
	}
	s.submit(machine.Command{Kind: machine.KindEnableJobs}, func(_ node.Result, err error) {
		if err != nil {
			s.cfg.Logger.Debug("failed to enable job records", "error", err)
		}
	})
}

// withGuests replaces each guest seq request with the command that allocates a guest seq. Until all
// members support that command, the request is left unchanged and is rejected because its seq is
// outside the window.
func (s *Service) withGuests(cmds []machine.Command) {
	for i := range cmds {
		if c := &cmds[i]; c.RequestsGuestSeq() && s.node.LowestVersion() >= machine.OnceVersion {
			*c = c.GuestRequest()
		}
	}
}

// withoutPurposes downgrades UUID range requests to plain range requests until all members support
// version 3. Plain ranges work equally well, and UUID generation must not block during a rolling
// upgrade.
func withoutPurposes(cmds []machine.Command, version uint32) {
	for i := range cmds {
		if a := machine.As[*machine.SeqAlloc](cmds[i].Body); version < 3 && a != nil && a.Purpose == machine.ForUUIDs {
			plain := *a
			plain.Purpose = machine.ForNumbers
			cmds[i].Body = &plain
		}
	}
}
