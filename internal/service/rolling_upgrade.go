package service

import (
	"io"
	"slices"
	"strconv"

	"github.com/nats-io/nats.go"

	"github.com/coordd/coordd/internal/machine"
	"github.com/coordd/coordd/internal/protocol/verb"
	"github.com/coordd/coordd/internal/protocol/version"
	"github.com/coordd/coordd/internal/raft/versioncheck"
	"github.com/coordd/coordd/internal/service/policy"
	"github.com/coordd/coordd/pkg/idgen"
	"github.com/coordd/coordd/pkg/raft/node"
)

var _ versioncheck.Machine = (*StateMachine)(nil)

// VersionFormat implements versioncheck.Machine, so the node rejects members that are too old.
func (*StateMachine) VersionFormat() versioncheck.Format { return versionFormat{} }

type versionFormat struct{}

func (versionFormat) EntryVersion(data []byte) uint32 { return machine.EntryVersion(data) }

func (versionFormat) SnapshotVersion(r io.Reader) (uint32, error) {
	return machine.SnapshotNeeds(r)
}

// versionFor returns the highest version in which cmds may be proposed. The cluster version never
// decreases, but a member may be downgraded, so newer commands need the version limit.
func (s *Service) versionFor(cmds []machine.Command) uint32 {
	if !slices.ContainsFunc(cmds, func(c machine.Command) bool { return c.IsNew() }) {
		return s.node.ClusterVersion()
	}
	return s.node.LowestVersion()
}

// needsPreview reports whether cmds must stay out of the log unless they have an effect. The CLI
// sends a fence advance before it prompts, to learn whether the advance needs confirmation.
func (s *Service) needsPreview(cmds []machine.Command) bool {
	if len(cmds) == 1 && cmds[0].Kind == machine.KindFenceAdvance {
		return cmds[0].Version() <= s.node.LowestVersion()
	}
	return s.raisesFormat(cmds)
}

// raisesFormat reports whether cmds would be the first use of a format that the version limit allows.
// Until then, a release even older than the limit can read the data.
func (s *Service) raisesFormat(cmds []machine.Command) bool {
	if s.sm.finished050() {
		return false
	}
	used := s.sm.version.Load()
	for i := range cmds {
		if c := &cmds[i]; c.IsNew() && c.Version() > used {
			return c.Version() <= s.node.LowestVersion()
		}
	}
	return false
}

// preview responds to a call that would have no effect, and proposes any other call.
func (r *leadership) preview(c *call) {
	s := r.s
	s.node.SubmitRead(func(_ uint64, err error) {
		if err != nil {
			s.responder.drop(c)
			return
		}
		at := idgen.Moment{Now: s.now(0), Wall: s.cfg.WallClock().UnixNano()}
		replies, propose := s.sm.machine.Preview(c.Commands, at)
		if replies == nil {
			copy(c.Commands, propose)
			r.enqueue(c)
			return
		}
		c.Replies = replies
		s.setView(c, s.sm.machine.View())
		c.Index = c.View.Index()
		c.Now = at.Now
		s.responder.entry([]*call{c}, nil)
	})
}

// VersionLimit returns the highest version that the cluster may write, or 0 while that is unknown.
func (s *Service) VersionLimit() uint32 { return s.node.LowestVersion() }

func (s *Service) versionHeader() nats.Header {
	return nats.Header{verb.VersionHeader: {strconv.FormatUint(uint64(s.VersionLimit()), 10)}}
}

// enableJobsFor proposes EnableJobs ahead of the first commands that start a job in a finished
// cluster. EnableJobs is idempotent, and the next job repeats a failed proposal.
func (s *Service) enableJobsFor(cmds []machine.Command) {
	if s.sm.finished050() && policy.EnablesJobs(s.sm.jobsEnabled.Load(), cmds, s.node.LowestVersion) {
		s.enableJobs(func() {})
	}
}

// startedFirstJob reports whether applied calls have started a job that must enable job records.
// Until the upgrade is finished, a rejected acquire must not enable them, because 0.3.0 could no
// longer read the data.
func (s *Service) startedFirstJob(calls []*call) bool {
	if s.sm.finished050() || s.sm.jobsEnabled.Load() {
		return false
	}
	for _, c := range calls {
		for i := range c.Commands {
			if c.Replies[i].Code == machine.OK && policy.EnablesJobs(false, c.Commands[i:i+1], s.node.LowestVersion) {
				return true
			}
		}
	}
	return false
}

// enableJobs proposes EnableJobs, and calls then whatever the result.
func (s *Service) enableJobs(then func()) {
	s.submit(machine.Command{Kind: machine.KindEnableJobs}, func(_ node.Result, err error) {
		if err != nil {
			s.cfg.Logger.Debug("failed to enable job records", "error", err)
		}
		then()
	})
}

// finished050 reports whether the applied state has finished the upgrade to 0.5.0 or a later release.
func (sm *StateMachine) finished050() bool { return sm.version.Load() >= version.V050 }

// withGuests replaces each guest seq request with the command that allocates a guest seq. Until all
// members support that command, the request is left unchanged and is rejected because its seq is
// outside the window.
func (s *Service) withGuests(cmds []machine.Command) {
	for i := range cmds {
		if c := &cmds[i]; c.RequestsGuestSeq() && s.node.LowestVersion() >= version.V030 {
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
