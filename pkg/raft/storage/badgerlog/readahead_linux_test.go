package badgerlog

import (
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/coordd/coordd/pkg/raft/storage/storagetest"
)

// writtenBytes returns the bytes that this process has sent to the storage layer.
func writtenBytes(t *testing.T) (n int) {
	t.Helper()
	counters, err := os.ReadFile("/proc/self/io")
	if err != nil {
		t.Skip("the kernel has no I/O accounting:", err)
	}
	_, rest, _ := strings.Cut(string(counters), "\nwrite_bytes:")
	_, err = fmt.Sscan(rest, &n)
	must(t, err)
	return n
}

// This test must not be parallel, because it counts the writes of the whole process.
func TestSmallTransactionsWriteLittle(t *testing.T) {
	const transactions, dataBytes = 200, 30_000
	opt := testOptions(t, t.TempDir())
	opt.MemTableBytes = defaultMemTableBytes
	l := mustOpen(t, opt)
	before := writtenBytes(t)
	for i := uint64(1); i <= transactions; i++ {
		storagetest.Append(t, l, hs(1, 1, 0), storagetest.Entries(i, i, 1, dataBytes)...)
		drained(t, l)
	}
	if got, most := (writtenBytes(t)-before)/transactions, 2*dataBytes+16*os.Getpagesize(); got > most {
		t.Errorf("a transaction of %d bytes wrote %d bytes, want at most %d", dataBytes, got, most)
	}
}
