package badgerlog

import (
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/coordd/coordd/pkg/raft"
	"github.com/coordd/coordd/pkg/raft/storage"
	"github.com/coordd/coordd/pkg/raft/storage/snapstore"
	"github.com/coordd/coordd/pkg/raft/storage/storagetest"
)

// benchLog opens a log under TMPDIR, which must be on a real disk for meaningful results.
func benchLog(b *testing.B) *Log {
	opt := testOptions(b, b.TempDir())
	opt.MemTableBytes = 0 // use the daemon's default
	return mustOpen(b, opt)
}

// feeder appends batches of 150-byte entries.
type feeder struct {
	*Log
	es   []raft.Entry
	last uint64
}

var payload [150]byte

// append appends one batch and returns its latency.
func (f *feeder) append(b *testing.B) time.Duration {
	for i := range f.es {
		f.es[i] = raft.Entry{Index: f.last + 1 + uint64(i), Term: 1, Kind: raft.EntryCommand, Data: payload[:]}
	}
	start := time.Now()
	if err := f.Append(storage.Batch{HardState: raft.HardState{Term: 1, Vote: 1, Commit: f.last}, TruncateAfter: f.last, Entries: f.es}); err != nil {
		b.Fatal(err)
	}
	f.last += uint64(len(f.es))
	return time.Since(start)
}

// reportLongest reports the maximum and tail latencies of the batches.
func reportLongest(b *testing.B, durations []time.Duration) {
	slices.Sort(durations)
	b.ReportMetric(durations[len(durations)-1].Seconds()*1e3, "ms-longest")
	b.ReportMetric(durations[len(durations)*999/1000].Seconds()*1e3, "ms-p99.9")
	b.ReportMetric(durations[len(durations)*99/100].Seconds()*1e3, "ms-p99")
}

func BenchmarkAppend(b *testing.B) {
	for _, n := range []int{1, 16, 256} {
		b.Run(fmt.Sprintf("batch=%d", n), func(b *testing.B) {
			f := feeder{Log: benchLog(b), es: make([]raft.Entry, n)}
			b.ReportAllocs()
			for b.Loop() {
				f.append(b)
			}
			b.ReportMetric(float64(f.last)/b.Elapsed().Seconds(), "entries/s")
		})
	}
}

// filled returns a log with n entries of 150 bytes.
func filled(b *testing.B, n uint64) *Log {
	f := feeder{Log: benchLog(b), es: make([]raft.Entry, 5000)}
	for f.last < n {
		f.append(b)
	}
	return f.Log
}

func BenchmarkOpen(b *testing.B) {
	const n = 200_000
	l := filled(b, n)
	l.Close()
	var spent time.Duration
	for b.Loop() {
		start := time.Now()
		l, err := Open(l.opt)
		if err != nil {
			b.Fatal(err)
		}
		spent += time.Since(start)
		l.Close()
	}
	b.ReportMetric(spent.Seconds()/float64(b.N)/n*1e6, "s/million-entries")
}

// BenchmarkEntries reads a log sequentially in 256 KiB chunks, as for a follower that is catching
// up.
func BenchmarkEntries(b *testing.B) {
	const n = 100_000
	l := filled(b, n)
	next, read := uint64(1), 0
	b.ReportAllocs()
	for b.Loop() {
		es, err := l.Entries(next, n+1, 256<<10)
		if err != nil {
			b.Fatal(err)
		}
		read += len(es)
		if next += uint64(len(es)); next > n {
			next = 1
		}
	}
	b.ReportMetric(float64(read)/b.Elapsed().Seconds(), "entries/s")
}

// BenchmarkCompact appends to a log that is concurrently compacted to 20,000 entries every 50,000
// entries. One operation is a batch of 256 entries of 150 bytes. The benchmark reports the maximum
// batch latency, which is how compaction affects clients, and the peak and idle disk usage.
//
//	go test -run=NONE -bench=Compact -benchtime=12000x ./pkg/raft/storage/badgerlog
func BenchmarkCompact(b *testing.B) {
	for _, compact := range []bool{false, true} {
		b.Run(fmt.Sprintf("compact=%v", compact), func(b *testing.B) {
			l := feeder{Log: benchLog(b), es: make([]raft.Entry, 256)}
			upTo, done := make(chan uint64, 1), make(chan error, 1)
			go func() {
				var err error
				for index := range upTo {
					err = errors.Join(err, l.Compact(index))
				}
				done <- err
			}()
			var durations []time.Duration
			var most int64
			compacted := uint64(0)
			for b.Loop() {
				durations = append(durations, l.append(b))
				if compact && l.last-compacted > 70_000 {
					select {
					case upTo <- l.last - 20_000:
						compacted = l.last - 20_000
					default: // the previous compaction is still running
					}
				}
				if len(durations)%100 == 0 {
					most = max(most, diskUse(b, l.Log))
				}
			}
			close(upTo)
			if err := <-done; err != nil {
				b.Fatal(err)
			}
			b.StopTimer()
			b.ReportMetric(float64(l.last)/b.Elapsed().Seconds(), "entries/s")
			reportLongest(b, durations)
			b.ReportMetric(float64(most)/1e6, "MB-most")
			if compact {
				b.ReportMetric(float64(atRest(b, l.Log))/1e6, "MB-rest")
			}
		})
	}
}

func diskUse(b testing.TB, l *Log) int64 {
	n, err := sizeOf(filepath.Join(l.opt.Dir, badgerDir))
	if err != nil {
		b.Fatal(err)
	}
	return n
}

// atRest returns the directory's disk usage once it has been stable for a few seconds.
func atRest(b testing.TB, l *Log) int64 {
	size, since := diskUse(b, l), time.Now()
	for time.Since(since) < 4*time.Second {
		time.Sleep(100 * time.Millisecond)
		if n := diskUse(b, l); n != size {
			size, since = n, time.Now()
		}
	}
	return size
}

// BenchmarkBesideSnapshot measures the tail latency of 16-entry batches while 256 MiB snapshots are
// continuously saved to the same disk.
func BenchmarkBesideSnapshot(b *testing.B) {
	for _, saving := range []bool{false, true} {
		b.Run(fmt.Sprintf("saving=%v", saving), func(b *testing.B) {
			l := feeder{Log: benchLog(b), es: make([]raft.Entry, 16)}
			s, err := snapstore.Open(snapstore.Options{Dir: filepath.Join(l.opt.Dir, "snapshots")})
			if err != nil {
				b.Fatal(err)
			}
			stop, done, saved := make(chan struct{}), make(chan error, 1), 0
			go func() {
				state := storagetest.State(256 << 20)
				for index := uint64(1); saving; index++ {
					select {
					case <-stop:
						done <- nil
						return
					default:
					}
					w, err := s.Create(storagetest.Meta(index, 1))
					if err == nil {
						_, err = w.Write(state)
					}
					if err == nil {
						_, err = w.Commit()
					}
					if err := errors.Join(err, s.Remove(index, 1)); err != nil {
						done <- err
						return
					}
					saved++
				}
				done <- nil
			}()
			var durations []time.Duration
			for b.Loop() {
				durations = append(durations, l.append(b))
			}
			close(stop)
			b.StopTimer()
			if err := <-done; err != nil {
				b.Fatal(err)
			}
			reportLongest(b, durations)
			b.ReportMetric(float64(saved), "snapshots")
		})
	}
}
