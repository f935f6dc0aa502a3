package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"path"
	"strconv"
	"strings"
	"time"

	"github.com/coordd/coordd/pkg/raft"
	"github.com/coordd/coordd/pkg/raft/node"
	"github.com/coordd/coordd/pkg/raft/redirect"
)

const (
	requestTimeout = 5 * time.Second // per request
	maxValueBytes  = 64 << 10
)

// onLeader lists the leader-only routes.
var onLeader = []string{"PUT /map/", "DELETE /map/", "POST /members/", "DELETE /members/"}

// handler returns the member's HTTP API, which redirects leader-only routes to the leader.
func (m *member) handler() http.Handler {
	return redirect.RedirectToLeader(cleanPathsOnly(m.routes()), onLeader, redirect.SourceFunc(m.leader))
}

func (m *member) routes() *http.ServeMux {
	mux := http.NewServeMux()
	mux.HandleFunc("GET /map/{key...}", m.get)
	mux.HandleFunc("PUT /map/{key...}", m.put)
	mux.HandleFunc("DELETE /map/{key...}", m.delete)
	mux.HandleFunc("GET /members", m.members)
	mux.HandleFunc("POST /members/{id}/replace", m.change(func(ctx context.Context, id raft.MemberID) error {
		return m.node.ReplaceMember(ctx, id, "")
	}))
	mux.HandleFunc("DELETE /members/{id}", m.change(m.node.RemoveMember))
	mux.HandleFunc("POST /resign", m.do((*node.Node).Resign))
	mux.HandleFunc("POST /snapshot", m.do((*node.Node).Compact))
	mux.HandleFunc("GET /ready", m.ready)
	return mux
}

// cleanPathsOnly rejects paths that a ServeMux would redirect, because the redirect would change
// the key.
func cleanPathsOnly(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if p := r.URL.EscapedPath(); p != "/" && path.Clean(p) != strings.TrimSuffix(p, "/") {
			http.Error(w, "invalid path: must not contain an empty or dot segment", http.StatusBadRequest)
			return
		}
		next.ServeHTTP(w, r)
	})
}

// leader returns the leader's URL from its member metadata in the Raft configuration.
func (m *member) leader() (redirect.Leader, bool) {
	s := m.node.Status()
	leader, _ := activeConfiguration(&s).Member(s.Leader)
	return redirect.Leader{Self: s.Leader == s.ID, URL: leader.Metadata["http"]}, s.Leader != 0
}

func activeConfiguration(s *node.Status) raft.Configuration {
	if s.Proposed != nil {
		return *s.Proposed
	}
	return s.Active
}

// readModes maps the values of the "read" query parameter to read modes.
var readModes = map[string]node.ReadMode{"": node.Linearizable, "lease": node.Lease, "stale": node.Stale}

// get serves a read from the local state, on the leader or a follower. By default the read is
// linearizable: it reflects every write committed before the request. With ?read=lease, a leader
// that holds a lease skips the quorum round trip. With ?read=stale, the member returns its current
// state and reports the maximum staleness.
func (m *member) get(w http.ResponseWriter, r *http.Request) {
	ctx, cancel := context.WithTimeout(r.Context(), requestTimeout)
	defer cancel()
	mode, ok := readModes[r.URL.Query().Get("read")]
	if !ok {
		http.Error(w, "invalid read parameter: must be lease, stale or empty", http.StatusBadRequest)
		return
	}
	seen, err := m.node.Read(ctx, mode) // wait until the local state is safe to read
	if err != nil {
		writeUnavailable(w, err) // reads are always safe to retry
		return
	}
	value, ok := m.state.Get(r.PathValue("key"))
	w.Header().Set("Index", strconv.FormatUint(seen.Index, 10))
	w.Header().Set("Older-By", seen.Age.String())
	if !ok {
		http.Error(w, "no such key", http.StatusNotFound)
		return
	}
	w.Write(value)
}

func (m *member) put(w http.ResponseWriter, r *http.Request) {
	value, err := io.ReadAll(http.MaxBytesReader(w, r.Body, maxValueBytes))
	if err != nil {
		http.Error(w, err.Error(), http.StatusRequestEntityTooLarge)
		return
	}
	write(w, r, func(ctx context.Context, id writeID) (outcome, uint64, error) {
		return m.state.put.Propose(ctx, m.node, putCommand{Key: r.PathValue("key"), Value: value, writeID: id})
	})
}

func (m *member) delete(w http.ResponseWriter, r *http.Request) {
	write(w, r, func(ctx context.Context, id writeID) (outcome, uint64, error) {
		return m.state.delete.Propose(ctx, m.node, deleteCommand{Key: r.PathValue("key"), writeID: id})
	})
}

// write proposes a command and responds with its result.
func write(w http.ResponseWriter, r *http.Request, propose func(context.Context, writeID) (outcome, uint64, error)) {
	ctx, cancel := context.WithTimeout(r.Context(), requestTimeout)
	defer cancel()
	id := writeID{Client: r.Header.Get("Client")}
	if id.Client != "" {
		var err error
		if id.Sequence, err = strconv.ParseUint(r.Header.Get("Sequence"), 10, 64); err != nil {
			http.Error(w, "the Client header requires a Sequence header: a number that increases with each write",
				http.StatusBadRequest)
			return
		}
	}
	o, _, err := propose(ctx, id)
	if err != nil {
		failed(w, err)
		return
	}
	if o.Stale {
		http.Error(w, "stale Sequence: this Client has already written with a higher Sequence", http.StatusConflict)
		return
	}
	writeJSON(w, o)
}

// failed maps a proposal error to a status code. A command that was definitely not applied is safe
// to retry. A command with an unknown outcome may be retried only with the same Client and
// Sequence.
func failed(w http.ResponseWriter, err error) {
	switch {
	case errors.Is(err, raft.ErrNotLeader), errors.Is(err, raft.ErrBusy), errors.Is(err, node.ErrStopped):
		writeUnavailable(w, err)
	case errors.Is(err, raft.ErrLeadershipLost), errors.Is(err, context.DeadlineExceeded),
		errors.Is(err, context.Canceled):
		http.Error(w, err.Error(), http.StatusGatewayTimeout)
	default:
		http.Error(w, err.Error(), http.StatusConflict)
	}
}

func writeUnavailable(w http.ResponseWriter, err error) {
	w.Header().Set("Retry-After", "1")
	http.Error(w, err.Error(), http.StatusServiceUnavailable)
}

func writeJSON(w http.ResponseWriter, v any) {
	w.Header().Set("Content-Type", "application/json")
	json.NewEncoder(w).Encode(v)
}

func (m *member) ready(w http.ResponseWriter, r *http.Request) {
	select {
	case <-m.node.Ready():
		fmt.Fprintln(w, "ready")
	default:
		writeUnavailable(w, errors.New("not ready"))
	}
}

// do returns a handler that runs a node operation and responds when the operation completes.
func (m *member) do(action func(*node.Node, context.Context) error) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		ctx, cancel := context.WithTimeout(r.Context(), requestTimeout)
		defer cancel()
		if err := action(m.node, ctx); err != nil {
			failed(w, err)
		}
	}
}
