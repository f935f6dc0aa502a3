package node_test

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/coordd/coordd/pkg/raft"
	"github.com/coordd/coordd/pkg/raft/node"
)

const pageBytes = 4096

// pageFile is a state machine whose state is a file. Each entry overwrites part of the next page.
// The benchmark never restarts the member, and applies no entry during a snapshot.
type pageFile struct {
	file       *os.File
	size       int64
	checkpoint []byte
}

func newPageFile(b *testing.B, size int64) *pageFile {
	file, err := os.Create(filepath.Join(b.TempDir(), "pages"))
	must(err)
	b.Cleanup(func() { must(file.Close()) })
	page := bytes.Repeat([]byte{1}, pageBytes)
	for range size / pageBytes {
		_, err := file.Write(page)
		must(err)
	}
	must(file.Sync())
	return &pageFile{file: file, size: size}
}

func (p *pageFile) Apply(e raft.Entry) (any, error) {
	return p.file.WriteAt(e.Data, int64(e.Index)*pageBytes%p.size)
}

func (p *pageFile) SaveCheckpoint(checkpoint []byte) error {
	if err := p.file.Sync(); err != nil {
		return err
	}
	p.checkpoint = checkpoint
	return replaceDurably(p.file.Name()+".checkpoint", checkpoint)
}

func (p *pageFile) Save(w io.Writer) error {
	_, err := io.Copy(w, io.NewSectionReader(p.file, 0, p.size))
	return err
}

func (p *pageFile) SyncedCheckpoint() ([]byte, error)    { return p.checkpoint, nil }
func (p *pageFile) LastApplied() uint64                  { return 0 }
func (p *pageFile) Snapshot() (node.SnapshotView, error) { return p, nil }
func (p *pageFile) Release()                             {}
func (p *pageFile) Restore(io.Reader) error              { return errors.ErrUnsupported }

// BenchmarkCompactionByStateSize measures the removal of 1,000 entries from a log on disk.
// ms/compaction includes the state machine's sync or snapshot; ns/op also includes the proposals.
func BenchmarkCompactionByStateSize(b *testing.B) {
	for _, method := range []struct {
		name string
		mode node.CompactionMode
	}{{"incremental", node.CompactionIncremental}, {"snapshot", node.CompactionBackground}} {
		for _, mib := range []int64{16, 160} {
			b.Run(fmt.Sprintf("%s/state=%dMiB", method.name, mib), func(b *testing.B) {
				n := startCompacting(b.TempDir(), newPageFile(b, mib<<20), method.mode)
				defer stop(n)
				measureCompaction(b, n)
			})
		}
	}
}

func measureCompaction(b *testing.B, n *node.Node) {
	const entries = 1000
	command := make([]byte, 128)
	results := make(chan error, entries)
	var elapsed time.Duration
	for b.Loop() {
		for range entries {
			n.Submit(command, func(_ node.Result, err error) { results <- err })
		}
		for range entries {
			must(<-results)
		}
		start := time.Now()
		must(n.Compact(b.Context()))
		elapsed += time.Since(start)
		if s := n.Status(); s.First != s.Last {
			b.Fatalf("Compact left entries %d to %d, want only the last entry", s.First, s.Last)
		}
	}
	b.ReportMetric(elapsed.Seconds()*1000/float64(b.N), "ms/compaction")
}
