package explorer

import (
	"time"

	"github.com/coordd/coordd/pkg/raft"
)

// history is what an observer of all members knows. No crash or damage changes it.
type history struct {
	entries   map[raft.Mark]*entry
	committed log
	terms     map[uint64]*term
	// lastLedTerm is the highest term with a leader.
	lastLedTerm uint64
	// lastReleasedTerm is the highest term whose leader has requested a campaign. That request
	// releases the voters from their promises.
	lastReleasedTerm uint64
	lastReadID       uint64
}

func newHistory(founders []raft.Member) history {
	origin := &entry{conf: &raft.Configuration{Members: founders}}
	return history{entries: map[raft.Mark]*entry{}, committed: log{origin}, terms: map[uint64]*term{}}
}

// term is the history of one term. The arrays are indexed by member ID.
type term struct {
	leader        raft.MemberID
	votes         map[raft.Incarnation]raft.MemberID
	candidateLog  [maxHosts + 1]raft.Mark
	promisedUntil [maxHosts + 1]time.Duration // in true time
}

func (h *history) term(number uint64) *term {
	if h.terms[number] == nil {
		h.terms[number] = &term{votes: map[raft.Incarnation]raft.MemberID{}}
	}
	return h.terms[number]
}

// entry is shared by all logs that contain it, so equal pointers mean equal log prefixes.
type entry struct {
	raft.Entry
	previous    *entry
	conf        *raft.Configuration // in effect after this entry
	confIndex   uint64
	storedOn    []raft.Incarnation // the directories that have ever stored the entry
	committedIn uint64             // the term of the first commit
}

func (e *entry) mark() raft.Mark { return raft.Mark{Last: e.Index, LastTerm: e.Term} }

// log holds entries by index, including the compacted ones. Index 0 has the static configuration.
type log []*entry

func (l log) last() *entry { return l[len(l)-1] }

func (l log) contains(e *entry) bool { return e.Index < uint64(len(l)) && l[e.Index] == e }

// upTo returns a prefix. Appending to the prefix does not change l.
func (l log) upTo(index uint64) log { return l[: index+1 : index+1] }

// hasQuorum reports whether a majority of the voters satisfies the condition.
func hasQuorum(conf *raft.Configuration, condition func(raft.Member) bool) bool {
	margin := 0
	for _, m := range conf.Members {
		switch {
		case m.Learner:
		case condition(m):
			margin++
		default:
			margin--
		}
	}
	return margin > 0
}
