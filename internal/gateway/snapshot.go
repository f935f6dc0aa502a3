package gateway

import (
	"cmp"
	"net/http"
	"strconv"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/protocol/callopt"
)

// saveSnapshot streams a snapshot from the leader. If the transfer fails midway, the server closes
// the connection before sending Content-Length bytes. HTTP/1.0, which nginx uses for upstreams by
// default, has no other way to signal a truncated body.
func saveSnapshot(c *call) error {
	request := new(coorddv1.SnapshotSaveRequest)
	if err := c.params.into(request); err != nil {
		return err
	}
	// A caller that states no format may be a backup job of an earlier release.
	ctx := callopt.With(c.ctx, func(o *callopt.Options) { o.SnapshotFormat = request.GetFormat() })
	d := &download{c: c}
	_, err := c.operator().SaveSnapshot(ctx, d, d.send)
	return cmp.Or(err, d.err)
}

// download forwards the parts of one snapshot to the caller. The client reports the total size only
// after it has written a part, so WriteAt keeps the part and send writes it.
type download struct {
	c    *call
	part []byte
	sent int64
	err  error // result of the last write to the caller
}

var errSnapshotRestarted = reject(coorddv1.CodeNotLeader, "the leader changed during the download: retry")

// WriteAt implements io.WriterAt.
func (d *download) WriteAt(b []byte, at int64) (int, error) {
	if d.err != nil {
		return 0, d.err
	}
	if at != d.sent { // never splice parts of two snapshots
		return 0, errSnapshotRestarted
	}
	d.part = append(d.part[:0], b...)
	return len(b), nil
}

// send writes the pending part of a snapshot of size bytes.
func (d *download) send(_, size int64) {
	if !d.c.wrote {
		h := d.c.w.Header()
		h.Set("Content-Type", "application/octet-stream")
		h.Set("Content-Disposition", `attachment; filename="coordd.snapshot"`)
		h.Set("Content-Length", strconv.FormatInt(size, 10))
		h.Set("Cache-Control", "no-store, no-transform") // compressing proxies drop Content-Length
		d.c.wrote = true
		d.c.w.WriteHeader(http.StatusOK)
	}
	_, d.err = d.c.w.Write(d.part)
	d.sent += int64(len(d.part))
}
