package service

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/pkg/raft"
	"github.com/coordd/coordd/pkg/raft/node"
)

func TestSnapshotCompactReachesMembersAndReportsFailures(t *testing.T) {
	t.Parallel()
	var (
		local   atomic.Int64
		rejects atomic.Bool // n2 responds like a release without the request
	)
	b := newBench(t, Limits{}, Timing{}, func(_ *fakeNode, c *Config) {
		c.Compact = func(context.Context) error { local.Add(1); return nil }
		c.RequestPeer = func(_ context.Context, to raft.MemberID, body []byte) ([]byte, error) {
			if string(body) != string(compactRequest) || rejects.Load() {
				return nil, errors.New("unknown peer request")
			}
			return proto.Marshal(&coorddv1.CompactedLog{Name: fmt.Sprintf("n%d", to), RemovedEntries: 7})
		}
	})
	b.node.config.Store(&raft.Configuration{Members: []raft.Member{{ID: 1, Name: "n1"}, {ID: 3, Name: "n3"}, {ID: 2, Name: "n2"}}})
	b.node.peers.Store(&[]node.PeerStatus{{ID: 2}, {ID: 3}})
	compact := func(body, want string, wantLocal int64) {
		t.Helper()
		o := b.admin("snapshot.compact", body)
		got := fmt.Sprint(o["error"])
		if logs, ok := o["logs"].([]any); ok {
			got = ""
			for _, l := range logs {
				got += fmt.Sprint(l.(map[string]any)["name"], "=", l.(map[string]any)["removed_entries"], " ")
			}
		}
		if !strings.Contains(got, want) || local.Load() != wantLocal {
			t.Errorf("%s: got %q after %d local compactions, want %q after %d", body, got, local.Load(), want, wantLocal)
		}
	}
	compact(`{}`, "n1=0 n2=7 n3=7 ", 1)
	compact(`{"member":"n3"}`, "n3=7 ", 1)
	compact(`{"member":"n9"}`, `member "n9" not found`, 1)

	rejects.Store(true)
	b.node.peers.Store(&[]node.PeerStatus{{ID: 2}, {ID: 3, LastContact: time.Hour}})
	compact(`{}`, "compaction failed on n2: unknown peer request; n3: member is unreachable; succeeded on n1", 2)

	body, err := b.s.HandlePeerRequest(t.Context(), 2, compactRequest)
	log := new(coorddv1.CompactedLog)
	if err := errors.Join(err, proto.Unmarshal(body, log)); err != nil || log.GetName() != "n1" || local.Load() != 3 {
		t.Errorf("peer request: got %v, %v after %d local compactions", log, err, local.Load())
	}
}
