package datadir_test

import (
	"bytes"
	"context"
	"errors"
	"io"
	"os"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"github.com/coordd/coordd/internal/daemon/datadir"
	"github.com/coordd/coordd/internal/machine"
	"github.com/coordd/coordd/internal/protocol/version"
	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/pkg/raft"
	"github.com/coordd/coordd/pkg/raft/storage"
	"github.com/coordd/coordd/pkg/raft/storage/snapstore"
)

// largeState returns a saved state of several blocks.
func largeState(t *testing.T, finished bool) []byte {
	t.Helper()
	commands := []machine.Command{{Kind: machine.KindInit, Body: &machine.Init{Domain: 7}}}
	if finished {
		commands = append(commands, machine.Command{Kind: machine.KindFinishUpgrade})
	}
	m := machine.NewReplica()
	for i := range uint64(3000) {
		commands = append(commands, machine.Command{
			Kind: machine.KindSessionOpen, Namespace: "default", Secret: machine.SecretHash{1},
			Body: &machine.Open{TTL: int64(time.Hour)},
		})
		encoded, err := machine.EncodeCommands(commands)
		testenv.Must(t, err)
		testenv.Must(t, m.Apply(machine.Entry{Index: i + 1, Term: 3, Command: true, Data: encoded}).Err)
		commands = nil
	}
	var state bytes.Buffer
	testenv.Must(t, m.Live().Save(&state))
	if state.Len() < 2*snapstore.BlockBytes {
		t.Fatalf("Save wrote %d bytes, want several blocks", state.Len())
	}
	return state.Bytes()
}

// fileWithState writes a snapshot file with package snapstore.
func fileWithState(t *testing.T, state []byte) (path string, data []byte) {
	t.Helper()
	member := raft.Member{ID: 1, Name: "n1", Address: "n1:8410", Incarnation: raft.Incarnation{1}, Version: 12}
	path = filepath.Join(t.TempDir(), "snapshot")
	w, err := snapstore.CreateFile(path, raft.SnapshotMeta{
		Index: 3000, Term: 3, Hash: [16]byte{1}, ConfigIndex: 1,
		Config: raft.Configuration{ClusterID: raft.ClusterID{1}, Version: 12, Members: []raft.Member{member}},
	})
	testenv.Must(t, err)
	_, err = w.Write(state)
	testenv.Must(t, err)
	_, err = w.Commit()
	testenv.Must(t, err)
	data, err = os.ReadFile(path)
	testenv.Must(t, err)
	return path, data
}

func openSnapshot(t *testing.T, path string) storage.SnapshotReader {
	t.Helper()
	r, err := snapstore.OpenFile(path)
	testenv.Must(t, err)
	t.Cleanup(func() { _ = r.Close() })
	return r
}

func TestDowngradeChangesOnlyTheState(t *testing.T) {
	t.Parallel()
	state := largeState(t, true)
	var converted, out bytes.Buffer
	testenv.Must(t, machine.Downgrade(&converted, func() (io.Reader, error) { return bytes.NewReader(state), nil }, version.V040))
	_, want := fileWithState(t, converted.Bytes())
	path, _ := fileWithState(t, state)
	if err := datadir.Downgrade(t.Context(), &out, openSnapshot(t, path), version.V040, nil); err != nil || !bytes.Equal(out.Bytes(), want) {
		t.Errorf("Downgrade returned %v after %d bytes, want the %d bytes that snapstore writes", err, out.Len(), len(want))
	}
}

func TestDowngradeLeavesUnfinishedSnapshotUnchanged(t *testing.T) {
	t.Parallel()
	path, want := fileWithState(t, largeState(t, false))
	var out bytes.Buffer
	if err := datadir.Downgrade(t.Context(), &out, openSnapshot(t, path), version.V040, nil); err != nil || !bytes.Equal(out.Bytes(), want) {
		t.Errorf("Downgrade returned %v after %d bytes, want a copy of the %d bytes", err, out.Len(), len(want))
	}
}

// fullDisk accepts a number of bytes.
type fullDisk struct{ free int }

func (d *fullDisk) Write(p []byte) (int, error) {
	d.free -= len(p)
	if d.free < 0 {
		return 0, syscall.ENOSPC
	}
	return len(p), nil
}

func TestDowngradeReportsFailures(t *testing.T) {
	t.Parallel()
	path, data := fileWithState(t, largeState(t, true))
	for _, free := range []int{0, len(data) / 2, len(data) - 1} {
		err := datadir.Downgrade(t.Context(), &fullDisk{free}, openSnapshot(t, path), version.V040, nil)
		if !errors.Is(err, syscall.ENOSPC) || errors.Is(err, machine.ErrSnapshot) {
			t.Errorf("Downgrade with %d bytes free returned %v, want only ENOSPC", free, err)
		}
	}
	canceled, cancel := context.WithCancel(t.Context())
	cancel()
	if err := datadir.Downgrade(canceled, new(bytes.Buffer), openSnapshot(t, path), version.V040, nil); !errors.Is(err, context.Canceled) {
		t.Errorf("Downgrade with a canceled context returned %v, want context.Canceled", err)
	}
	opened := openSnapshot(t, path)
	data[len(data)-10] ^= 1 // in the trailer's SHA-256
	testenv.Must(t, os.WriteFile(path, data, 0o600))
	if err := datadir.Downgrade(t.Context(), new(bytes.Buffer), opened, version.V040, nil); !errors.Is(err, storage.ErrSnapshotDamaged) {
		t.Errorf("Downgrade of a damaged file returned %v, want ErrSnapshotDamaged", err)
	}
}
