package node

import (
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/coordd/coordd/pkg/raft"
	"github.com/coordd/coordd/pkg/transport"
)

// logged collects the log output of nodes.
type logged struct {
	mu   sync.Mutex
	text strings.Builder
}

func (l *logged) Write(p []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.text.Write(p)
}

// count returns the number of lines that contain all of the texts.
func (l *logged) count(texts ...string) (n int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for line := range strings.Lines(l.text.String()) {
		if !slices.ContainsFunc(texts, func(text string) bool { return !strings.Contains(line, text) }) {
			n++
		}
	}
	return n
}

func awaits(m *member) string {
	s := m.Status()
	return s.FirstStart()
}

const everyMember = "bootstrap requires all members in node.Config.Members: "

func TestBootstrapNamesMissingMembers(t *testing.T) {
	virtual(t, func(t *testing.T) {
		var log logged
		c := newCluster(t, 3)
		c.change = func(cfg *Config) {
			if cfg.ID == 1 {
				cfg.Logger = hclog.New(&hclog.LoggerOptions{Output: &log, Level: hclog.Info})
			}
		}
		c.startOne(1)
		time.Sleep(bootstrapLogDelay + time.Second) // virtual time
		if got, want := awaits(c.nodes[1]), everyMember+"n2 and n3 are missing"; got != want {
			t.Errorf("%q, want %q", got, want)
		}
		c.startOne(2)
		time.Sleep(time.Minute) // virtual time
		for _, m := range c.running() {
			if got, want := awaits(m), everyMember+"n3 is missing"; got != want {
				t.Errorf("node %d: %q, want %q", m.id, got, want)
			}
		}
		c.startOne(3)
		c.leader()
		synctest.Wait()
		for _, m := range c.running() {
			c.barrier(m)
			if got := awaits(m); got != "" {
				t.Errorf("node %d with a leader: %q", m.id, got)
			}
		}
		for _, line := range []string{"[WARN]  " + everyMember + "n2 and n3 are missing", "[WARN]  " + everyMember + "n3 is missing", "[INFO]  no longer waiting for members to bootstrap"} {
			if n := log.count(line); n != 1 {
				t.Errorf("%d lines of %q, want 1", n, line)
			}
		}
	})
}

func TestBootstrapLogsNothingOnSuccess(t *testing.T) {
	virtual(t, func(t *testing.T) {
		var log logged
		c := newCluster(t, 3)
		c.change = func(cfg *Config) {
			cfg.Logger = hclog.New(&hclog.LoggerOptions{Output: &log, Level: hclog.Info})
		}
		c.start()
		c.leader()
		if log.count("bootstrap") != 0 {
			t.Error("a successful bootstrap was logged")
		}
	})
}

// The missing member is running with a different member list, or a different node is at its
// address.
func TestBootstrapExplainsRejectedMember(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct {
		change func(*Config)
		want   string
	}{
		"another list":         {func(cfg *Config) { cfg.ClusterHash = [16]byte{2} }, "at host3: member n3 (3) and member n1 (1) were started with different member lists (node.Config.Members)"},
		"another cluster name": {func(cfg *Config) { cfg.ClusterHash, cfg.NameHash = [16]byte{2}, [16]byte{3} }, "at host3: member n3 (3) and member n1 (1) were started with different cluster names (node.Config.NameHash)"},
		"another name": {func(cfg *Config) {
			cfg.ID, cfg.Name, cfg.ClusterHash = 33, "n33", [16]byte{2}
			cfg.Members = []raft.Member{{ID: 1, Name: "n1", Address: "host1"}, {ID: 2, Name: "n2", Address: "host2"}, {ID: 33, Name: "n33", Address: "host3"}}
		}, "at host3: member n33 (33) and member n1 (1) were started with different member lists (node.Config.Members)"},
	} {
		t.Run(name, func(t *testing.T) {
			virtual(t, func(t *testing.T) {
				c := newCluster(t, 3)
				c.change = func(cfg *Config) {
					cfg.ClusterHash, cfg.NameHash = [16]byte{1}, transport.NameHash("test")
					if cfg.ID == 3 {
						test.change(cfg)
					}
				}
				c.start()
				time.Sleep(10 * time.Second) // virtual time
				got, want := awaits(c.nodes[1]), everyMember+"n3 is missing; "+strings.ReplaceAll(strings.ReplaceAll(test.want, "(3)", "("+raft.MemberID(3).String()+")"), "(1)", "("+raft.MemberID(1).String()+")")
				got = strings.ReplaceAll(got, raft.MemberID(33).String(), "33")
				if got != want {
					t.Errorf("%q, want %q", got, want)
				}
			})
		})
	}
}

func TestBootstrapNamesRejectedMember(t *testing.T) {
	t.Parallel()
	var h rejectionLog
	awaited := []Awaited{{ID: 3, Name: "n3", Address: "host3"}}
	r := &transport.Refusal{Kind: transport.RejectCluster, Text: "different lists"}
	caller := transport.Identity{Member: 3, Name: "n3", Address: "host9"}
	h.recordInbound(caller, r, time.Second)
	members, unknown := h.explain(awaited, 2*time.Second)
	s := Status{Awaited: members, unknownPeers: unknown}
	if got, want := s.FirstStart(), everyMember+"n3 is missing; n3 connected from host9: different lists"; got != want {
		t.Errorf("%q, want %q", got, want)
	}
	if _, unknown := h.explain(awaited, time.Second+rejectionTTL); unknown != nil {
		t.Errorf("much later: %q", unknown)
	}
	// A caller with a cluster ID shows that the cluster already exists, so this member's data
	// directory is a replacement.
	caller.Cluster = raft.ClusterID{1}
	h.recordInbound(caller, r, time.Second)
	if members, _ := h.explain(awaited, 2*time.Second); members != nil {
		t.Errorf("still awaiting %+v, although the cluster exists", members)
	}
	// The same, reported by the peer that this node dials.
	h = rejectionLog{}
	began := transport.Admit(transport.Identity{Member: 3, Cluster: raft.ClusterID{1}, ClusterHash: [16]byte{1}}, transport.Identity{Member: 1, ClusterHash: [16]byte{2}}, 3, nil)
	h.recordOutbound(3, outboundRejection{Refusal: began, at: time.Second})
	if members, _ := h.explain(awaited, 2*time.Second); members != nil {
		t.Errorf("still awaiting %+v after %v", members, began)
	}
}

func TestLeaderlessMemberRevealsOnlyClusterID(t *testing.T) {
	t.Parallel()
	for _, id := range []raft.ClusterID{{}, {7}} {
		conf, err := decodeResult(encodeResult(raft.Configuration{ClusterID: id}, raft.ErrNotLeader))
		if got := provesClusterExists(&conf, err); got == id.IsZero() {
			t.Errorf("cluster ID %s: provesClusterExists returned %v", id, got)
		}
	}
}
