package pipeline

import "github.com/coordd/coordd/pkg/raft"

// Position is the log position of a state machine. It holds all snapshot metadata except the hash.
type Position struct {
	Index, Term uint64
	Time        int64 // cluster time of the entry at Index
	ConfigIndex uint64
	Config      raft.Configuration
}

// PositionOf returns the position of a state machine that was restored from the snapshot m.
func PositionOf(m *raft.SnapshotMeta) Position {
	return Position{Index: m.Index, Term: m.Term, Time: m.Time, ConfigIndex: m.ConfigIndex, Config: m.Config}
}

// Meta returns the metadata for a snapshot taken at this position.
func (p *Position) Meta() raft.SnapshotMeta {
	return raft.SnapshotMeta{
		Index:       p.Index,
		Term:        p.Term,
		Time:        p.Time,
		ConfigIndex: p.ConfigIndex,
		Config:      p.Config.Clone(),
	}
}

// Follow advances the position to an applied entry. It returns an error if the entry holds an
// invalid configuration.
func (p *Position) Follow(e *raft.Entry) error {
	p.Index = e.Index
	p.Term = e.Term
	p.Time = e.Time
	if e.Kind != raft.EntryConfig {
		return nil
	}
	conf, err := raft.DecodeConfiguration(e.Data)
	if err != nil {
		return err
	}
	p.ConfigIndex = e.Index
	p.Config = conf
	return nil
}
