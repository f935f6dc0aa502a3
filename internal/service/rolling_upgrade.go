package service

import (
	"io"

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
