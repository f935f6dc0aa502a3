package raft

import (
	"encoding/binary"
	"time"

	"github.com/coordd/coordd/pkg/raft/tracker"
)

// A snapshot replaces the log up to an index (dissertation, section 5.1). The core sees only its
// SnapshotMeta. The caller handles the data: it takes snapshots, transfers them between members and
// compacts the log.

// SetSnapshot reports that a local snapshot is durable. The leader sends the latest reported
// snapshot to peers that need compacted entries.
func (c *Core) SetSnapshot(meta SnapshotMeta, now time.Duration) {
	c.beginInput(now)
	defer c.finishInput()
	if meta.Index > c.log.applying {
		panicInvariant("snapshot index %d exceeds applying index %d", meta.Index, c.log.applying)
	}
	if c.snapshot == nil || meta.Index > c.snapshot.Index {
		c.snapshot = &meta
	}
}

// Compacted reports that the log has been compacted up to and including index, which a snapshot
// must cover. The call is ignored if an installed snapshot has already moved the log past index.
func (c *Core) Compacted(index uint64, now time.Duration) {
	c.beginInput(now)
	defer c.finishInput()
	if index <= c.log.base {
		return
	}
	if c.snapshot == nil || index > c.snapshot.Index || index >= c.log.last {
		panicInvariant("invalid compaction: last index is %d, compaction index is %d", c.log.last, index)
	}
	c.log.compact(index)
}

// SnapshotDone reports the result of the transfer that an outgoing MsgSnapshot requested. ok is
// true if the snapshot at index was delivered to the peer's core. The caller must report a result
// for every MsgSnapshot.
func (c *Core) SnapshotDone(to MemberID, index uint64, ok bool, now time.Duration) {
	c.beginInput(now)
	defer c.finishInput()
	p := c.peer(to)
	if c.role != Leader || p == nil || p.pr.State != tracker.Snapshot || p.pr.Pending != index {
		c.Stats.Unexpected++ // superseded by an acknowledgement, or from an earlier term
		return
	}
	p.pr.SnapshotDone(ok)
}

// sendSnapshot requests a transfer of the latest snapshot to a peer that needs compacted entries.
func (c *Core) sendSnapshot(p *peer) {
	if p.leaving || p.pr.State == tracker.Snapshot || (p.pr.State == tracker.Probe && p.pr.Waiting) {
		return
	}
	p.sendEmptyAppend = false
	meta := *c.snapshot
	p.pr.ToSnapshot(meta.Index)
	shared := min(p.pr.Commit, c.log.last)
	c.send = append(c.send, Message{
		Type:     MsgSnapshot,
		From:     c.id,
		To:       p.id,
		Term:     c.hard.Term,
		Index:    shared,
		LogTerm:  c.log.recalledTerm(shared),
		Session:  p.pr.Session,
		Snapshot: &meta,
	})
}

// onSnapshot handles a snapshot from the leader, which is already durable locally. A snapshot at or
// below the commit index is ignored. If the log contains the snapshot's last entry, the log is
// kept; otherwise the whole log is discarded (dissertation, section 5.1; rule 8).
func onSnapshot(c *Core, p *peer, m *Message) {
	if !c.acceptLeader(m.From) {
		return
	}
	s := m.Snapshot
	switch {
	case s.Index <= c.log.commit:
		c.acknowledge(m, c.log.commit)
		return
	case c.log.matches(s.Index, s.Term):
		c.commitTo(s.Index)
	default:
		c.install(s)
	}
	c.acknowledge(m, s.Index)
}

// install replaces the log and the state machine's state with a snapshot.
func (c *Core) install(s *SnapshotMeta) {
	c.keepTrust()
	meta := *s
	c.snapshot = &meta
	c.installing = &meta
	c.restoring = &meta
	c.log.restart(&meta)
	c.writes.truncate(0) // in-flight writes belong to the discarded log
	c.writes.submitted = meta.Index
	c.applies.fetched = nil
	c.applies.fetching = false
	c.applies.waitingBytes = 0
	c.clock.appended(meta.Time, c.now)
	c.configs.replace(meta.ConfigIndex, meta.Config.Clone())
	c.recordListed()
	c.configChanged()
}

// wellFormed reports whether m is valid as a snapshot from a leader in the given term.
func (m *SnapshotMeta) wellFormed(term uint64) bool {
	return m.Index > 0 && m.Index <= maxPosition && m.Term > 0 && m.Term <= term && m.ConfigIndex <= m.Index &&
		m.Config.valid() == nil
}

// snapshotMetaLayout is the first byte of an encoded SnapshotMeta.
const snapshotMetaLayout = 1

// Encode returns the canonical encoding of m: layout, index, term, time, hash, configuration index
// and configuration. Numbers are uvarints, except the time, which is 8 bytes, big-endian.
func (m *SnapshotMeta) Encode() []byte {
	b := binary.AppendUvarint([]byte{snapshotMetaLayout}, m.Index)
	b = binary.AppendUvarint(b, m.Term)
	b = binary.BigEndian.AppendUint64(b, uint64(m.Time))
	b = append(b, m.Hash[:]...)
	b = binary.AppendUvarint(b, m.ConfigIndex)
	return m.Config.append(b)
}

// DecodeSnapshotMeta decodes the output of [SnapshotMeta.Encode]. It returns an error for any other
// input.
func DecodeSnapshotMeta(data []byte) (SnapshotMeta, error) {
	d := decoder{rest: data}
	if layout := d.byte(); d.err == nil && layout != snapshotMetaLayout {
		d.fail("unknown snapshot metadata layout %d", layout)
	}
	m := SnapshotMeta{Index: d.uvarint(), Term: d.uvarint()}
	if b := d.bytes(8); len(b) == 8 {
		m.Time = int64(binary.BigEndian.Uint64(b))
	}
	copy(m.Hash[:], d.bytes(len(m.Hash)))
	m.ConfigIndex = d.uvarint()
	m.Config = d.configuration()
	if d.err == nil && len(d.rest) > 0 {
		d.fail("%d trailing bytes", len(d.rest))
	}
	if d.err == nil && !m.wellFormed(maxPosition) {
		d.fail("inconsistent snapshot metadata")
	}
	if d.err != nil {
		return SnapshotMeta{}, d.err
	}
	return m, nil
}
