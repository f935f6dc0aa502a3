package raft

import "time"

// splitTimeout is how long the first of several candidates waits for votes. It covers a round trip
// and a slow disk write. A second long election timeout would use up the clients' leases (rule 27).
const splitTimeout = 600 * time.Millisecond

// rank is a candidate's position among the known candidates of its term.
type rank uint8

const (
	rankAlone rank = iota
	rankFirst
	rankBehind
)

// rankAgainstCandidate ranks this candidate against the sender of a vote request, by log and then
// by ID. Only the first candidate retries early, so the retry does not split the vote again. Later
// terms keep the backoff of rule 25.
func (c *Core) rankAgainstCandidate(m *Message) {
	if c.hard.Vote != c.id || c.hard.Term != c.election.ledTerm+1 {
		return
	}
	sameLog := m.LogTerm == c.log.lastTerm && m.Index == c.log.last
	longerLog := m.LogTerm > c.log.lastTerm || m.LogTerm == c.log.lastTerm && m.Index > c.log.last
	if longerLog || sameLog && m.From < c.id {
		c.election.rank = rankBehind
	} else if c.election.rank == rankAlone {
		c.election.rank = rankFirst
	}
}
