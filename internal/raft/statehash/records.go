package statehash

import (
	"encoding/binary"
	"fmt"
	"slices"

	"github.com/coordd/coordd/pkg/raft"
)

// Record holds the last known hashes of one incarnation of a member, so a replacement inherits none.
type Record struct {
	ID          raft.MemberID
	Incarnation raft.Incarnation
	History     History
}

// Records is what a member knows and tells the others. The hashes remain evidence while their member
// is down, and a member that has restarted gets its own back. The methods never modify a Records.
type Records []Record

func (r Records) historyOf(id raft.MemberID, incarnation raft.Incarnation) History {
	for _, record := range r {
		if record.ID == id && record.Incarnation == incarnation {
			return record.History
		}
	}
	return nil
}

// With returns the records with the hashes that a member has computed since its start.
func (r Records) With(own Record) Records {
	own.History = own.History.merge(r.historyOf(own.ID, own.Incarnation))
	others := slices.DeleteFunc(slices.Clone(r), func(record Record) bool { return record.ID == own.ID })
	return append(others, own)
}

// Next returns the records after a round of requests. reports[i] holds the records of members[i], or
// nil if that member did not respond. What a member reports about itself takes precedence.
func (r Records) Next(members []raft.Member, reports []Records) Records {
	var next Records
	for i, m := range members {
		history := reports[i].historyOf(m.ID, m.Incarnation).merge(r.historyOf(m.ID, m.Incarnation))
		for _, report := range reports {
			history = history.merge(report.historyOf(m.ID, m.Incarnation))
		}
		next = append(next, Record{ID: m.ID, Incarnation: m.Incarnation, History: history})
	}
	return next.trimmed(members)
}

// trimmed keeps the recent hashes, and those that prove that a member differs. Otherwise that member
// would serve reads and lead again while a member of the majority is down.
func (r Records) trimmed(members []raft.Member) (result Records) {
	var proofs []Position
	for _, m := range members {
		if c := r.Compare(m.ID, members); c.Result == Differs {
			proofs = append(proofs, c.Own.Position)
		}
	}
	for _, record := range r {
		all := record.History
		record.History = nil
		for i, hash := range all {
			if i < kept || slices.Contains(proofs, hash.Position) {
				record.History = append(record.History, hash)
			}
		}
		result = append(result, record)
	}
	return result
}

// Compare compares one member with the others.
func (r Records) Compare(self raft.MemberID, members []raft.Member) Comparison {
	histories := make(map[raft.MemberID]History)
	for _, record := range r {
		histories[record.ID] = record.History
	}
	return Compare(self, members, histories)
}

// encodedHash is the form in which members exchange a hash.
type encodedHash struct {
	ID          raft.MemberID
	Incarnation raft.Incarnation
	Hash        Hash
}

// Encode returns the form in which members exchange their records.
func (r Records) Encode() ([]byte, error) {
	var hashes []encodedHash
	for _, record := range r {
		for _, hash := range record.History {
			hashes = append(hashes, encodedHash{record.ID, record.Incarnation, hash})
		}
	}
	return binary.Append(nil, binary.BigEndian, hashes)
}

// Decode is the inverse of Encode.
func Decode(data []byte) (Records, error) {
	var r Records
	for len(data) > 0 {
		var e encodedHash
		size, err := binary.Decode(data, binary.BigEndian, &e)
		if err != nil {
			return nil, fmt.Errorf("failed to decode a state hash: %w", err)
		}
		data = data[size:]
		if len(r) == 0 || r[len(r)-1].ID != e.ID || r[len(r)-1].Incarnation != e.Incarnation {
			r = append(r, Record{ID: e.ID, Incarnation: e.Incarnation})
		}
		last := &r[len(r)-1]
		last.History = append(last.History, e.Hash)
	}
	return r, nil
}
