package datadir

import (
	"io"
)

// Progress receives the current phase of a long operation and its approximate progress in bytes.
type Progress func(phase string, done, total int64)

// counter reports transferred bytes to a Progress.
type counter struct {
	progress    Progress
	phase       string
	done, total int64
}

func (c *counter) add(n int) {
	c.done += int64(n)
	if c.progress != nil && n > 0 {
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
