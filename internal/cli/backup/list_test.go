package backup

import (
	"bytes"
	"encoding/binary"
	"hash/crc32"
	"io"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/coordd/coordd/internal/daemon/datadir"
	"github.com/coordd/coordd/internal/machine"
	"github.com/coordd/coordd/internal/test/testenv"
)

func TestListReportsStatus(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	data := snapshot(t, 1, 1)
	const metadata = 14 // offset of the metadata, which follows its length
	laterHeader := flipped(data, metadata)
	end := metadata + binary.BigEndian.Uint32(data[metadata-4:])
	binary.BigEndian.PutUint32(laterHeader[end:], crc32.Checksum(laterHeader[:end], crc32.MakeTable(crc32.Castagnoli)))
	listed := map[string][]byte{
		"valid": data, "foreign-text": []byte("notes"),
		"damaged-empty": nil, "damaged-zeros": make([]byte, 99), "damaged-header": flipped(data, metadata),
		"unsupported-file": flipped(data, 9), "unsupported-header": laterHeader, "unsupported-state": laterState(t),
		"newer": newer(t, 1, 1), "damaged-newer": flipped(newer(t, 1, 1), -1),
		"unsupported-block":    fileOf(t, 1, 1, flipped(newerState(), 25)),
		"unsupported-trailing": fileOf(t, 1, 1, append(newerState(), 0)),
	}
	for name, data := range listed {
		write(t, dir, name, data)
	}
	write(t, dir, "b~1.partial", nil)
	testenv.Must(t, os.Mkdir(filepath.Join(dir, "lost+found"), 0o700))
	testenv.Must(t, syscall.Mkfifo(filepath.Join(dir, "foreign-pipe"), 0o600))
	testenv.Must(t, os.Symlink("unreadable", filepath.Join(dir, "unreadable")))
	list, err := List(t.Context(), dir)
	if want := len(listed) + 2; err != nil || len(list) != want {
		t.Fatalf("List returned %v, %v, want %d files", list, err, want)
	}
	for _, file := range list {
		if want, _, _ := strings.Cut(filepath.Base(file.Path), "-"); string(file.Status) != want {
			t.Errorf("List returned %+v, want status %s", file, want)
		}
	}
}

func TestVerifyDetectsDamageAtEveryOffset(t *testing.T) {
	t.Parallel()
	for _, data := range [][]byte{snapshot(t, 1, 1), newer(t, 1, 1)} {
		for i := range data {
			for name, damaged := range map[string][]byte{"flipped": flipped(data, i), "truncated": data[:i], "extended": append(bytes.Clone(data), data[i:]...)} {
				if _, err := datadir.Verify(t.Context(), bytes.NewReader(damaged), name); err == nil {
					t.Errorf("Verify of a file %s at offset %d returned nil, want an error", name, i)
				}
			}
		}
	}
}

func TestFlippedStateVersionIsDamageAndNoNewerFormat(t *testing.T) {
	t.Parallel()
	const magic = "coordSM\n"
	dir := t.TempDir()
	for _, data := range [][]byte{snapshot(t, 1, 1), newer(t, 1, 1)} {
		version := bytes.Index(data, []byte(magic)) + len(magic)
		for bit := range 16 {
			damaged := bytes.Clone(data)
			damaged[version+bit/8] ^= 1 << (bit % 8)
			if file, _ := Check(t.Context(), write(t, dir, "b", damaged)); file.Status != Damaged {
				t.Errorf("Check with version bit %d flipped returned status %s, want %s", bit, file.Status, Damaged)
			}
		}
	}
}

// heapProbe records the highest live heap size during a copy.
type heapProbe struct{ peak uint64 }

func (p *heapProbe) Write(b []byte) (int, error) {
	runtime.GC()
	var stats runtime.MemStats
	runtime.ReadMemStats(&stats)
	p.peak = max(p.peak, stats.HeapAlloc)
	return len(b), nil
}

func TestVerifyRetainsNoState(t *testing.T) {
	const sessions = 10000
	m := machine.NewReplica()
	commands := []machine.Command{{Kind: machine.KindInit, Body: &machine.Init{Domain: 7}}, {Kind: machine.KindServing, Body: &machine.Serving{}}}
	for i := range uint64(sessions) {
		commands = append(commands, machine.Command{Kind: machine.KindSessionOpen, Namespace: "default", Secret: machine.SecretHash{1}, Body: &machine.Open{TTL: int64(time.Hour)}})
		data, err := machine.EncodeCommands(commands)
		testenv.Must(t, err)
		testenv.Must(t, m.Apply(machine.Entry{Index: i + 1, Term: 1, Command: true, Data: data}).Err)
		commands = nil
	}
	data := snapshotOf(t, 1, sessions, m.Live().Save)
	var probe heapProbe
	_, err := probe.Write(nil)
	testenv.Must(t, err)
	before := probe.peak
	s, err := datadir.Verify(t.Context(), io.TeeReader(bytes.NewReader(data), &probe), "large")
	if err != nil || s.Sessions != sessions {
		t.Fatalf("Verify returned %+v, %v, want %d sessions", s, err, sessions)
	}
	if used := probe.peak - before; used > 1<<20 {
		t.Errorf("Verify retained %d bytes, want at most 1 MiB", used)
	}
}
