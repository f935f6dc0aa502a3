package service

import (
	"io"
	"slices"

	"github.com/coordd/coordd/internal/machine"
	"github.com/coordd/coordd/internal/versiongate"
)

var _ versiongate.Machine = (*StateMachine)(nil)

// VersionFormat implements versiongate.Machine, so the node rejects members that are too old.
func (*StateMachine) VersionFormat() versiongate.Format { return versionFormat{} }

type versionFormat struct{}

func (versionFormat) EntryVersion(data []byte) uint32 { return machine.EntryVersion(data) }

func (versionFormat) SnapshotVersion(r io.Reader) (uint32, error) {
	return machine.SnapshotNeeds(r)
}

// versionFor is the version that all members read. The cluster's never goes back, but a member may, with an empty directory: before a
// command that only the latest programs know, each one is looked at.
func (s *Service) versionFor(cmds []machine.Command) uint32 {
	if !slices.ContainsFunc(cmds, func(c machine.Command) bool { return c.IsNew() }) {
		return s.node.ClusterVersion()
	}
	return s.lowestVersion()
}

// lowestVersion is the cluster version, or the lowest version that a member has reported if that is lower.
func (s *Service) lowestVersion() uint32 {
	version := s.node.ClusterVersion()
	st := s.node.Status()
	return versiongate.Lowest(version, configOf(&st).Members)
}

// withGuests replaces each request for a guest seq with the command that allocates one. Until all
// members know that command, the request stays a command outside the window, which is rejected.
func (s *Service) withGuests(cmds []machine.Command) {
	for i := range cmds {
		if c := &cmds[i]; c.RequestsGuestSeq() && s.lowestVersion() >= machine.OnceVersion {
			*c = c.GuestRequest()
		}
	}
}

// withoutPurposes makes of ranges for UUIDs ranges as they were before version 3, while a member knows no purposes: they
// are as good, and whoever draws UUIDs must not wait for the end of a rolling upgrade.
func withoutPurposes(cmds []machine.Command, version uint32) {
	for i := range cmds {
		if a := machine.As[*machine.SeqAlloc](cmds[i].Body); version < 3 && a != nil && a.Purpose == machine.ForUUIDs {
			plain := *a
			plain.Purpose = machine.ForNumbers
			cmds[i].Body = &plain
		}
	}
}
