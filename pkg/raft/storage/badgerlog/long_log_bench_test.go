package badgerlog

import (
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"runtime"
	"syscall"
	"testing"
	"time"

	"github.com/coordd/coordd/pkg/raft/storage/storagetest"
)

// BenchmarkLongLog measures a log that is never compacted. Entries of 60 bytes stay in the tables,
// which gives the most tables.
//
//	go test -run=NONE -bench=LongLog -benchtime=1x ./pkg/raft/storage/badgerlog
func BenchmarkLongLog(b *testing.B) {
	for _, n := range []uint64{1_000_000, 10_000_000} {
		b.Run(fmt.Sprintf("entries=%d", n), func(b *testing.B) {
			for b.Loop() {
				measureLongLog(b, n)
			}
		})
	}
}

func measureLongLog(b *testing.B, n uint64) {
	measure := func(unit string, f func()) {
		start := time.Now()
		f()
		b.ReportMetric(time.Since(start).Seconds(), unit)
	}
	cpu := cpuSeconds(b)
	l := benchLog(b)
	measure("s-append", func() {
		for last := uint64(0); last < n; last += 1000 {
			storagetest.Append(b, l, hs(1, 1, last), storagetest.Entries(last+1, last+1000, 1, 60)...)
		}
		must(b, l.Close())
	})
	measure("s-open", func() { l = mustOpen(b, l.opt) })
	measure("s-read-all", func() {
		for next := uint64(1); next <= n; {
			es, err := l.Entries(next, n+1, 256<<10)
			must(b, err)
			next += uint64(len(es))
		}
	})
	measure("ms-read-one", func() {
		for range 1000 {
			_, err := l.Position(1 + rand.Uint64N(n))
			must(b, err)
		}
	})
	b.ReportMetric(cpuSeconds(b)-cpu, "s-CPU")
	runtime.GC()
	var memory runtime.MemStats
	runtime.ReadMemStats(&memory)
	b.ReportMetric(float64(memory.HeapAlloc)/1e6, "MB-heap")
	b.ReportMetric(float64(diskUse(b, l))/1e6, "MB-disk")
	b.ReportMetric(float64(len(globFiles(b, filepath.Join(l.opt.Dir, badgerDir), "*"))), "files")
	must(b, l.Close())
}

func cpuSeconds(b *testing.B) float64 {
	var usage syscall.Rusage
	must(b, syscall.Getrusage(syscall.RUSAGE_SELF, &usage))
	return time.Duration(usage.Utime.Nano() + usage.Stime.Nano()).Seconds()
}
