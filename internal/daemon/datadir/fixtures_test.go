package datadir_test

import (
	"crypto/sha256"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/coordd/coordd/internal/daemon/config"
	"github.com/coordd/coordd/internal/machine"
	"github.com/coordd/coordd/internal/test/testenv/nodetest"
	"github.com/coordd/coordd/pkg/raft"
	"github.com/coordd/coordd/pkg/raft/storage/snapstore"
)

// oldEntries returns the log of a cluster in domain 7 with two members, a held lock, and a sequence
// with ten allocated numbers.
func oldEntries(t *testing.T) (es []raft.Entry, secret []byte) {
	t.Helper()
	secret = []byte("0123456789abcdef")
	sum := sha256.Sum256(secret)
	var hash machine.SecretHash
	copy(hash[:], sum[:])
	// Use an older command version; the new cluster must start with the current one.
	cfg := raft.Configuration{ClusterID: raft.ClusterID{1, 2, 3}, Version: machine.CommandVersion - 1, Members: []raft.Member{
		{ID: config.MemberID("c", "n1"), Name: "n1", Address: "127.0.0.1:7001", Incarnation: raft.Incarnation{1}, Metadata: map[string]string{"zone": "a"}},
		{ID: config.MemberID("c", "n2"), Name: "n2", Address: nodetest.FreeAddr(t), Incarnation: raft.Incarnation{2}}}}
	if cfg.Members[0].ID > cfg.Members[1].ID {
		cfg.Members[0], cfg.Members[1] = cfg.Members[1], cfg.Members[0]
	}
	add := func(kind raft.EntryKind, data []byte) {
		es = append(es, raft.Entry{Index: uint64(len(es) + 1), Term: 3, Time: int64(len(es)+1) * int64(time.Second), Wall: 1e18, Kind: kind, Data: data})
	}
	commands := func(cs ...machine.Command) {
		data, err := machine.EncodeCommands(cs)
		if err != nil {
			t.Fatal(err)
		}
		add(raft.EntryCommand, data)
	}
	own := func(c machine.Command) machine.Command {
		c.Namespace, c.Session, c.Secret, c.Ack = "default", 1, hash, 1
		return c
	}
	add(raft.EntryConfig, cfg.Encode())
	commands(machine.Command{Kind: machine.KindInit, Body: &machine.Init{Domain: 7}}, machine.Command{Kind: machine.KindServing, Body: &machine.Serving{}},
		machine.Command{Kind: machine.KindSessionOpen, Namespace: "default", Secret: hash, Body: &machine.Open{TTL: int64(time.Hour)}})
	commands(own(machine.Command{Kind: machine.KindLockAcquire, Name: "l", Seq: 1, Body: &machine.Acquire{Mode: machine.Exclusive}}))
	commands(own(machine.Command{Kind: machine.KindSeqCreate, Name: "s", Seq: 2, Body: &machine.SeqCreate{}}),
		own(machine.Command{Kind: machine.KindSeqAlloc, Name: "s", Seq: 3, Body: &machine.SeqAlloc{Count: 10}}))
	return es, secret
}

// oldMachine returns the state after the first n entries.
func oldMachine(t *testing.T, es []raft.Entry, n int) machine.Replica {
	t.Helper()
	m := machine.NewReplica()
	for _, e := range es[:n] {
		if r := m.Apply(machine.Entry{Index: e.Index, Term: e.Term, Time: e.Time, Wall: e.Wall, Command: e.Kind == raft.EntryCommand, Data: e.Data}); r.Err != nil {
			t.Fatal(r.Err)
		}
	}
	return m
}

func metaOf(t *testing.T, es []raft.Entry, n int) raft.SnapshotMeta {
	t.Helper()
	config, err := raft.DecodeConfiguration(es[0].Data)
	if err != nil {
		t.Fatal(err)
	}
	e := es[n-1]
	return raft.SnapshotMeta{Index: e.Index, Term: e.Term, Time: e.Time, Hash: [16]byte{9}, ConfigIndex: 1, Config: config}
}

// oldSnapshot writes a snapshot of the whole log to a file.
func oldSnapshot(t *testing.T) string {
	t.Helper()
	es, _ := oldEntries(t)
	path := filepath.Join(t.TempDir(), "old.snap")
	w, err := snapstore.CreateFile(path, metaOf(t, es, len(es)))
	if err != nil {
		t.Fatal(err)
	}
	defer w.Abort()
	if err := oldMachine(t, es, len(es)).View().Save(w); err != nil {
		t.Fatal(err)
	}
	if _, err := w.Commit(); err != nil {
		t.Fatal(err)
	}
	return path
}

// tree lists the files under dir with their sizes, to detect changes.
func tree(t *testing.T, dir string) string {
	t.Helper()
	var out []string
	err := filepath.WalkDir(dir, func(path string, d fs.DirEntry, err error) error {
		if err != nil || d.IsDir() {
			return err
		}
		b, err := os.ReadFile(path)
		out = append(out, fmt.Sprintf("%s %x", path, sha256.Sum256(b)))
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return strings.Join(out, "\n")
}

// checkIDsAreNew checks that a restored cluster allocates UUIDs in its own domain from the sequence
// s, and no plain numbers.
func checkIDsAreNew(t *testing.T, d *nodetest.Node) {
	t.Helper()
	domain := nodetest.Status(t, "nats://"+d.Config().NATSListen, d.Config().Name).GetCluster().GetDomain()
	if ids := nodetest.Call(t, d, "coord.v1.default.id.alloc.s", `{"purpose":"UUID"}`); !strings.Contains(ids, `"lo":"11"`) || !strings.Contains(ids, fmt.Sprintf(`"domain":%d`, domain)) {
		t.Errorf("the next range for UUIDs: %s", ids)
	}
	if ids := nodetest.Call(t, d, "coord.v1.default.id.alloc.s", "{}"); !strings.Contains(ids, `"RESTORED"`) {
		t.Errorf("the next numbers: %s", ids)
	}
}

func TestMain(m *testing.M) { nodetest.Main(m) }
