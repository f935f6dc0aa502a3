package main

import (
	"context"
	"encoding/json"
	"net/http"
	"strconv"
	"sync"

	"github.com/coordd/coordd/pkg/raft"
)

// memberInfo is one element of the /members response.
type memberInfo struct {
	ID      raft.MemberID `json:"id"`
	Name    string        `json:"name"`
	Address string        `json:"address"`
	HTTP    string        `json:"http,omitempty"`
	Learner bool          `json:"learner,omitempty"`
	Leader  bool          `json:"leader,omitempty"`
	self
	Error string `json:"error,omitempty"` // why the status request failed
}

// self is the status that a member reports about itself.
type self struct {
	Applied  uint64 `json:"applied"`
	Snapshot uint64 `json:"snapshot"`
	First    uint64 `json:"first"` // first index in the log
	Keys     int    `json:"keys"`
}

// handleRequest serves requests that peers send with Request. Status is the only request type, so
// the body is ignored.
func (m *member) handleRequest(context.Context, raft.MemberID, []byte) ([]byte, error) {
	s := m.node.Status()
	info := self{Applied: s.Applied, First: s.First, Keys: m.state.Len()}
	if s.Snapshot != nil {
		info.Snapshot = s.Snapshot.Index
	}
	return json.Marshal(info)
}

// members lists the current configuration and queries each member's progress.
func (m *member) members(w http.ResponseWriter, r *http.Request) {
	// Use a short timeout, because a member may be down.
	ctx, cancel := context.WithTimeout(r.Context(), requestTimeout/5)
	defer cancel()
	s := m.node.Status()
	var list []*memberInfo
	var requests sync.WaitGroup
	for _, o := range activeConfiguration(&s).Members {
		info := &memberInfo{
			ID:      o.ID,
			Name:    o.Name,
			Address: o.Address,
			HTTP:    o.Metadata["http"],
			Learner: o.Learner,
			Leader:  o.ID == s.Leader,
		}
		list = append(list, info)
		requests.Go(func() {
			body, err := m.node.Request(ctx, o.ID, nil)
			if err == nil {
				err = json.Unmarshal(body, &info.self)
			}
			if err != nil {
				info.Error = err.Error()
			}
		})
	}
	requests.Wait()
	writeJSON(w, list)
}

// change returns a handler for a membership change. The handler responds once the change is
// committed.
func (m *member) change(action func(ctx context.Context, id raft.MemberID) error) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		ctx, cancel := context.WithTimeout(r.Context(), requestTimeout)
		defer cancel()
		id, err := strconv.ParseUint(r.PathValue("id"), 10, 64)
		if err != nil {
			http.Error(w, "invalid member ID: must be the member's port", http.StatusBadRequest)
			return
		}
		if err := action(ctx, raft.MemberID(id)); err != nil {
			failed(w, err)
		}
	}
}
