package daemon

import (
	"context"
	"io"
	"time"

	"github.com/coordd/coordd/pkg/raft/storage/badgerlog"
)

// Progress is told how far long work is: what is done now, and bytes of about how many.
type Progress func(doing string, done, of int64)

// counter tells a Progress of bytes that go by.
type counter struct {
	progress    Progress
	phase       string
	done, total int64
}

func (c *counter) add(n int) {
	if c.done += int64(n); c.progress != nil {
		c.progress(c.phase, c.done, c.total)
	}
}

type countedReader struct {
	io.Reader
	counter
}

func (r *countedReader) Read(p []byte) (int, error) {
	n, err := r.Reader.Read(p)
	r.add(n)
	return n, err
}

type countedWriter struct {
	io.Writer
	counter
}

func (w *countedWriter) Write(p []byte) (int, error) {
	n, err := w.Writer.Write(p)
	w.add(n)
	return n, err
}

// ProbeWrites is how many writes ProbeDisk makes at most.
const ProbeWrites = badgerlog.ProbeWrites

// ProbeSpace is what should be free before ProbeDisk writes where a node may run: its reserve, and room for both.
const ProbeSpace = 3 * reserveBytes

// ProbeDisk measures the writes of a node's log: see badgerlog.Probe.
func ProbeDisk(ctx context.Context, dir string, limit time.Duration, took func(time.Duration)) error {
	return badgerlog.Probe(ctx, dir, limit, took)
}
