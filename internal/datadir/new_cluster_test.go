package daemon

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/coordd/coordd/internal/machine"
	"github.com/coordd/coordd/pkg/raft"
	"github.com/coordd/coordd/pkg/raft/storage"
	"github.com/coordd/coordd/pkg/raft/storage/badgerlog"
	"github.com/coordd/coordd/pkg/raft/storage/snapstore"
)

// oldEntries are the log of a cluster that has two members, a lock that is held, and a sequence of which ten numbers
// are gone. Domain 7.
func oldEntries(t *testing.T) (es []raft.Entry, secret []byte) {
	t.Helper()
	secret = []byte("0123456789abcdef")
	sum := sha256.Sum256(secret)
	var hash machine.SecretHash
	copy(hash[:], sum[:])
	// Of an earlier version: what is made of it begins with this one.
	config := raft.Configuration{ClusterID: raft.ClusterID{1, 2, 3}, Version: machine.CommandVersion - 1, Members: []raft.Member{
		{ID: MemberID("c", "n1"), Name: "n1", Address: "127.0.0.1:7001", Incarnation: raft.Incarnation{1}, Metadata: map[string]string{"zone": "a"}},
		{ID: MemberID("c", "n2"), Name: "n2", Address: FreeAddr(t), Incarnation: raft.Incarnation{2}}}}
	if config.Members[0].ID > config.Members[1].ID {
		config.Members[0], config.Members[1] = config.Members[1], config.Members[0]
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
	add(raft.EntryConfig, config.Encode())
	commands(machine.Command{Kind: machine.KindInit, Body: &machine.Init{Domain: 7}}, machine.Command{Kind: machine.KindServing, Body: &machine.Serving{}},
		machine.Command{Kind: machine.KindSessionOpen, Namespace: "default", Secret: hash, Body: &machine.Open{TTL: int64(time.Hour)}})
	commands(own(machine.Command{Kind: machine.KindLockAcquire, Name: "l", Seq: 1, Body: &machine.Acquire{Mode: machine.Exclusive}}))
	commands(own(machine.Command{Kind: machine.KindSeqCreate, Name: "s", Seq: 2, Body: &machine.SeqCreate{}}),
		own(machine.Command{Kind: machine.KindSeqAlloc, Name: "s", Seq: 3, Body: &machine.SeqAlloc{Count: 10}}))
	return es, secret
}

// oldMachine is the state after the first n of the entries.
func oldMachine(t *testing.T, es []raft.Entry, n int) *machine.Machine {
	t.Helper()
	m := machine.New()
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

// tree lists the files below a directory with their sizes, to see that nothing was changed.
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

// serves starts a node and checks that it is what it should be.
func (r *NewCluster) serves(t *testing.T) *Node {
	t.Helper()
	d := r.start(t)
	st := Status(t, "nats://"+d.d.cfg.NATSListen, r.Name)
	if c := st.GetCluster(); c.GetId() != r.ClusterID || c.GetDomain() != uint32(r.Domain) || c.GetFence() != r.Fence || st.GetTerm() <= r.Term ||
		fmt.Sprint(st.GetActive()) != "["+r.Name+"]" {
		t.Errorf("made %+v, it serves %v in term %d, active %v", r, c, st.GetTerm(), st.GetActive())
	}
	return d
}

// checkIDsAreNew checks what a restored cluster gives of the sequence s: UUIDs of its own domain, and no bare
// numbers.
func (d *Node) checkIDsAreNew(t *testing.T) {
	t.Helper()
	domain := Status(t, "nats://"+d.d.cfg.NATSListen, d.d.cfg.Name).GetCluster().GetDomain()
	if ids := Call(t, d, "coord.v1.default.id.alloc.s", `{"purpose":"UUID"}`); !strings.Contains(ids, `"lo":"11"`) || !strings.Contains(ids, fmt.Sprintf(`"domain":%d`, domain)) {
		t.Errorf("the next range for UUIDs: %s", ids)
	}
	if ids := Call(t, d, "coord.v1.default.id.alloc.s", "{}"); !strings.Contains(ids, `"RESTORED"`) {
		t.Errorf("the next numbers: %s", ids)
	}
}

// A domain is drawn above the old one and above those of new clusters, while there are any.
func TestDomainsOfRecoveriesGrow(t *testing.T) {
	t.Parallel()
	for range 50 {
		n := 0
		for old := uint16(n + 1); ; n++ {
			next := drawDomain(old)
			if next == 0 {
				if old != 1<<16-1 {
					t.Fatalf("no domain after %d", old)
				}
				break
			}
			if next <= old || next < 1<<15 {
				t.Fatalf("domain %d after %d", next, old)
			}
			old = next
		}
		if n < 30 {
			t.Fatalf("%d recoveries one after the other, and all domains are gone", n)
		}
	}
}

// One file is restored twice: both serve, keep what was held, and give out nothing that the other one or the old
// cluster gave.
func TestABackupRestoredTwiceServesAndRepeatsNothing(t *testing.T) {
	t.Parallel()
	file := oldSnapshot(t)
	told := make(map[string]int64)
	progress := func(doing string, done, of int64) {
		if done <= told[doing] || of <= 0 {
			t.Errorf("%s: %d of %d bytes, after %d", doing, done, of, told[doing])
		}
		told[doing] = done
	}
	s, err := Inspect(file, progress)
	if err != nil {
		t.Fatal(err)
	}
	if s.Index != 4 || s.Term != 3 || s.Domain != 7 || s.Fence != 1 || s.Sessions != 1 || s.Locks != 1 || s.Sequences != 1 || len(s.Members) != 2 ||
		s.ClusterID != (raft.ClusterID{1, 2, 3}).String() || s.Wall != "2001-09-09T01:46:40Z" {
		t.Errorf("summary %+v", s)
	}
	before := tree(t, filepath.Dir(file))
	seen := map[string]bool{}
	for i, name := range []string{"n1", "n9"} {
		clear(told)
		r, err := Restore(t.Context(), RestoreOptions{File: file, DataDir: filepath.Join(t.TempDir(), "data"), Name: name, Cluster: "c", Domain: uint16(8 + i), Progress: progress})
		if err != nil {
			t.Fatal(err)
		}
		if r.Index != 4 || r.Fence < 1<<20 || r.Domain != uint16(8+i) {
			t.Errorf("restored %+v", r)
		}
		d := r.serves(t)
		held := Call(t, d, "coord.v1.default.lock.get.l", "{}")
		if !strings.Contains(held, `"state":"HELD"`) || !strings.Contains(held, `"fence":"1"`) {
			t.Errorf("the lock: %s", held)
		}
		d.checkIDsAreNew(t)
		for _, x := range []string{r.ClusterID, fmt.Sprint(r.Fence), fmt.Sprint(r.Domain)} {
			if seen[x] {
				t.Errorf("%s comes twice", x)
			}
			seen[x] = true
		}
		d.Stop()
		if again := r.start(t); again.d.node.Status().ClusterID.String() != r.ClusterID {
			t.Error("another cluster after a restart")
		}
	}
	if tree(t, filepath.Dir(file)) != before {
		t.Error("the file was changed")
	}
}

// start runs a node on a directory that was restored or recovered, and waits until it is ready.
func (r *NewCluster) start(t *testing.T) *Node {
	t.Helper()
	cfg := SingleConfig(t, r.Name)
	cfg.DataDir, cfg.Cluster = r.DataDir, r.Cluster
	d := Start(t, cfg)
	d.WaitReady()
	return d
}

func TestARestoreIsRefusedAndLeavesNothingBehind(t *testing.T) {
	t.Parallel()
	file := oldSnapshot(t)
	good, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	damaged := func(change func(b []byte) []byte) string {
		t.Helper()
		path := filepath.Join(t.TempDir(), "bad.snap")
		if err := os.WriteFile(path, change(append([]byte(nil), good...)), 0o600); err != nil {
			t.Fatal(err)
		}
		return path
	}
	full := t.TempDir()
	if err := os.WriteFile(filepath.Join(full, "notes"), []byte("mine"), 0o600); err != nil {
		t.Fatal(err)
	}
	for name, c := range map[string]struct {
		o    RestoreOptions
		want error
		text string
	}{
		"a directory with something in it": {RestoreOptions{DataDir: full}, nil, "is not empty (notes is in it)"},
		"the same domain":                  {RestoreOptions{Domain: 7}, machine.ErrDomainNotGreater, "--domain"},
		"a lower domain":                   {RestoreOptions{Domain: 6}, machine.ErrDomainNotGreater, "--domain"},
		"a name that is none":              {RestoreOptions{Name: "n 1"}, nil, "--name"},
		"an address that is none":          {RestoreOptions{Address: "here"}, nil, "--peer-advertise"},
		"no file":                          {RestoreOptions{File: file + "x"}, fs.ErrNotExist, "no such file"},
		"a file that is cut":               {RestoreOptions{File: damaged(func(b []byte) []byte { return b[:len(b)-7] })}, storage.ErrSnapshotDamaged, ""},
		"a file with a flipped bit": {RestoreOptions{File: damaged(func(b []byte) []byte { b[len(b)/2] ^= 4; return b })},
			storage.ErrSnapshotDamaged, ""},
		"a file with more behind it": {RestoreOptions{File: damaged(func(b []byte) []byte { return append(b, 0) })}, storage.ErrSnapshotDamaged, ""},
		"an empty file":              {RestoreOptions{File: damaged(func([]byte) []byte { return nil })}, storage.ErrSnapshotDamaged, ""},
		"something else":             {RestoreOptions{File: damaged(func([]byte) []byte { return []byte(strings.Repeat("text ", 100)) })}, storage.ErrSnapshotDamaged, ""},
		"a file of another version":  {RestoreOptions{File: damaged(func(b []byte) []byte { b[9]++; return b })}, storage.ErrSnapshotVersion, ""},
		"a file that is a directory": {RestoreOptions{File: full}, nil, full},
		"a data directory in a file": {RestoreOptions{DataDir: filepath.Join(file, "data")}, nil, "not a directory"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			o := c.o
			parent := t.TempDir()
			orDefault(&o.File, file)
			orDefault(&o.DataDir, filepath.Join(parent, "data"))
			orDefault(&o.Name, "n1")
			orDefault(&o.Domain, 8)
			before := tree(t, full)
			_, err := Restore(t.Context(), o)
			if err == nil || c.want != nil && !errors.Is(err, c.want) || !strings.Contains(err.Error(), c.text) {
				t.Errorf("got %v, want %v with %q", err, c.want, c.text)
			}
			if err != nil && (strings.Count(err.Error(), o.File) > 1 || c.want != nil && strings.Count(err.Error(), c.want.Error()) > 1 || strings.Contains(err.Error(), "\n")) {
				t.Errorf("something is said twice, or in two lines: %v", err)
			}
			if left := tree(t, parent); left != "" {
				t.Errorf("left behind:\n%s", left)
			}
			if tree(t, full) != before {
				t.Error("a directory that was refused was changed")
			}
		})
	}
	// Ended in the middle, it takes away what it made and leaves an empty directory of the caller's.
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	empty := t.TempDir()
	if _, err := Restore(ctx, RestoreOptions{File: file, DataDir: empty, Name: "n1", Domain: 8}); !errors.Is(err, context.Canceled) {
		t.Errorf("got %v", err)
	}
	if list, err := os.ReadDir(empty); err != nil || len(list) > 0 {
		t.Errorf("left behind: %v %v", list, err)
	}
}

// member makes the directory of a stopped member: a snapshot of the first entries, if any, and the log behind it.
func member(t *testing.T, inSnapshot int) string {
	t.Helper()
	es, _ := oldEntries(t)
	dir := filepath.Join(t.TempDir(), "n1")
	log, err := badgerlog.Open(badgerlog.Options{Dir: dir, ClusterName: "c", Member: MemberID("c", "n1"), MemberName: "n1"})
	if err != nil {
		t.Fatal(err)
	}
	defer log.Close()
	batch := storage.Batch{HardState: raft.HardState{Term: 3, Commit: uint64(inSnapshot)}, TruncateAfter: uint64(inSnapshot), Entries: es[inSnapshot:]}
	if inSnapshot > 0 {
		snaps, err := snapstore.Open(snapstore.Options{Dir: filepath.Join(dir, SnapshotsDir)})
		if err != nil {
			t.Fatal(err)
		}
		meta := metaOf(t, es, inSnapshot)
		w, err := snaps.Create(meta)
		if err != nil {
			t.Fatal(err)
		}
		if err := oldMachine(t, es, inSnapshot).View().Save(w); err != nil {
			t.Fatal(err)
		}
		if _, err := w.Commit(); err != nil {
			t.Fatal(err)
		}
		if err := snaps.Close(); err != nil {
			t.Fatal(err)
		}
		mark := meta.Mark()
		batch.Base, batch.ClusterID = &mark, meta.Config.ClusterID
	}
	if err := log.Append(batch); err != nil {
		t.Fatal(err)
	}
	if err := log.Close(); err != nil {
		t.Fatal(err)
	}
	return dir
}

// A member that is left alone goes on with all that it has, committed or not, from log and snapshot alike.
func TestRecoverGoesOnAloneWithEverything(t *testing.T) {
	t.Parallel()
	var wg sync.WaitGroup
	defer wg.Wait()
	for _, inSnapshot := range []int{0, 2, 4} {
		Overlap(t, &wg, fmt.Sprint(inSnapshot, " entries in the snapshot"), func(t *testing.T) {
			dir := member(t, inSnapshot)
			if _, err := Recover(t.Context(), RecoverOptions{DataDir: dir}); !errors.Is(err, ErrLossNotAccepted) {
				t.Fatalf("without consent: %v", err)
			}
			r, err := Recover(t.Context(), RecoverOptions{DataDir: dir, AcceptLoss: true})
			if err != nil {
				t.Fatal(err)
			}
			if r.Index != 4 || r.Term != 3 || r.Name != "n1" || r.Cluster != "c" || r.Address != "127.0.0.1:7001" || r.Domain <= 32767 || r.Fence < 1<<20 {
				t.Errorf("recovered %+v", r)
			}
			if _, err := os.Stat(filepath.Join(r.Backup, sidecarFile)); err != nil {
				t.Errorf("the backup: %v", err)
			}
			// Its only member knows all commands. With a lower version it would for a moment take requests for UUIDs as those
			// for numbers, which wait.
			if v := configVersion(t, dir); v != machine.CommandVersion {
				t.Errorf("the new cluster begins with version %d of commands", v)
			}
			d := r.serves(t)
			if held := Call(t, d, "coord.v1.default.lock.get.l", "{}"); !strings.Contains(held, `"fence":"1"`) {
				t.Errorf("the lock: %s", held)
			}
			d.checkIDsAreNew(t)
		})
	}
}

// configVersion returns the version of commands that the newest snapshot in a data directory allows.
func configVersion(t *testing.T, dir string) uint32 {
	t.Helper()
	snaps, err := snapstore.Open(snapstore.Options{Dir: filepath.Join(dir, SnapshotsDir)})
	if err != nil {
		t.Fatal(err)
	}
	defer snaps.Close()
	return snaps.List()[0].Meta.Config.Version
}

// A crash at any move leaves a directory that no node starts on, and that the next call brings to its end.
func TestAnInterruptedRecoveryIsTakenUpAgain(t *testing.T) {
	t.Parallel()
	var wg sync.WaitGroup
	defer wg.Wait()
	for _, at := range []string{"before anything moved", "half of the old moved out", "all of the old moved out", "half of the new moved in"} {
		Overlap(t, &wg, at, func(t *testing.T) {
			dir := member(t, 2)
			work := filepath.Join(dir, unfinishedRecover)
			first, err := beginRecovery(t.Context(), RecoverOptions{AcceptLoss: true}, dir, work)
			if err != nil {
				t.Fatal(err)
			}
			must := func(err error) {
				t.Helper()
				if err != nil {
					t.Fatal(err)
				}
			}
			if at != "before anything moved" {
				must(os.Mkdir(first.Backup, 0o700))
				must(os.Rename(filepath.Join(dir, sidecarFile), filepath.Join(first.Backup, sidecarFile)))
			}
			if strings.HasPrefix(at, "all") || strings.HasSuffix(at, "moved in") {
				must(moveOut(dir, first.Backup))
				must(writeDurably(filepath.Join(work, recoverCleared), nil))
			}
			if strings.HasSuffix(at, "moved in") {
				must(os.Rename(filepath.Join(work, recoverMade, "badger"), filepath.Join(dir, "badger")))
			}
			cfg := SingleConfig(t, "n1")
			cfg.DataDir, cfg.Cluster = dir, "c"
			must(cfg.Complete())
			var refused *Error
			if err := New(cfg, &LogBuffer{}).Run(t.Context()); !errors.As(err, &refused) || !strings.Contains(err.Error(), "run it again") {
				t.Fatalf("a node on half a recovery: %v", err)
			}
			r, err := Recover(t.Context(), RecoverOptions{DataDir: dir, AcceptLoss: true})
			if err != nil {
				t.Fatal(err)
			}
			if *r != *first {
				t.Errorf("begun %+v, ended %+v", first, r)
			}
			r.serves(t)
		})
	}
}

func TestRecoverRefusesWhatIsNoMembers(t *testing.T) {
	t.Parallel()
	try := func(dir string) error {
		t.Helper()
		before := tree(t, dir)
		_, err := Recover(t.Context(), RecoverOptions{DataDir: dir, AcceptLoss: true})
		if after := tree(t, dir); after != before {
			t.Errorf("changed:\n%s\n\n%s", before, after)
		}
		return err
	}
	if err := try(t.TempDir()); !errors.Is(err, badgerlog.ErrNoDirectory) {
		t.Errorf("an empty directory: %v", err)
	}
	dir := member(t, 0)
	if _, err := Recover(t.Context(), RecoverOptions{DataDir: dir, AcceptLoss: true, Domain: 7}); !errors.Is(err, machine.ErrDomainNotGreater) {
		t.Errorf("the same domain: %v", err)
	}
	if _, err := os.Stat(filepath.Join(dir, unfinishedRecover)); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("left behind: %v", err)
	}
	log, err := badgerlog.Open(badgerlog.Options{Dir: dir, ClusterName: "c", Member: MemberID("c", "n1"), MemberName: "n1"})
	if err != nil {
		t.Fatal(err)
	}
	defer log.Close()
	if _, err := Recover(t.Context(), RecoverOptions{DataDir: dir, AcceptLoss: true}); err == nil || !strings.Contains(err.Error(), fmt.Sprint(os.Getpid())) {
		t.Errorf("a directory in use: %v", err)
	}
	cut := member(t, 2)
	if err := os.RemoveAll(filepath.Join(cut, SnapshotsDir)); err != nil {
		t.Fatal(err)
	}
	if _, err := Recover(t.Context(), RecoverOptions{DataDir: cut, AcceptLoss: true}); err == nil || !strings.Contains(err.Error(), "begins behind entry 2") {
		t.Errorf("a log without its snapshot: %v", err)
	}
}
