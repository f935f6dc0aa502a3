package datadir

import (
	"io"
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
