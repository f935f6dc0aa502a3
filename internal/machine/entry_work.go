package machine

import (
	"fmt"

	"github.com/coordd/coordd/internal/protocol/version"
	"github.com/coordd/coordd/pkg/locks"
)

const (
	// shortListing is the length of a list that a keepalive may always repeat.
	shortListing = 16
	// repeatedListings is the number of holds and waits that an entry lists more than once.
	repeatedListings = MaxTicketsPerSession
	// MaxSearchSteps limits the deadlock searches of one session's consecutive commands in an entry.
	MaxSearchSteps = 100_000
	// MaxCycleBytes limits the description of a deadlock, which the session stores with its reply.
	MaxCycleBytes = 16 << 10
)

// entryWork bounds the work that a batch can multiply by its thousand commands, because all tenants
// wait while an entry is applied. The zero value is the state before an entry.
type entryWork struct {
	listed   map[uint64]int // the length of each long list in a keepalive reply, by session
	repeated int

	searcher uint64 // the session of the last deadlock search
	searches locks.SearchBudget
}

// mayList reports whether a reply may list a session's holds and waits. The first reply always may.
func (w *entryWork) mayList(session uint64) bool {
	length := w.listed[session]
	if w.repeated+length > repeatedListings {
		return false
	}
	w.repeated += length
	return true
}

func (w *entryWork) addList(r *SessionReply) {
	length := len(r.Holds) + len(r.Waits)
	if length <= shortListing {
		return
	}
	if w.listed == nil {
		w.listed = make(map[uint64]int)
	}
	w.listed[r.ID] = length
}

// searchBudget returns the steps that remain for a session's deadlock searches.
func (w *entryWork) searchBudget(session uint64) *locks.SearchBudget {
	if w.searcher != session {
		w.searcher = session
		w.searches = locks.SearchBudget{Steps: MaxSearchSteps}
	}
	return &w.searches
}

// describeCycle describes the links of a deadlock. A cycle can have thousands.
func (m *Machine) describeCycle(cycle []locks.Link) (links []string) {
	bytes := 0
	for i := range cycle {
		if bytes > MaxCycleBytes && m.version >= version.V050 {
			return append(links, fmt.Sprintf("and %d more", len(cycle)-i))
		}
		links = append(links, m.describeLink(&cycle[i]))
		bytes += len(links[i])
	}
	return links
}
