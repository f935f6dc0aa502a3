package wire

import "fmt"

// ForeignError means that the first bytes received belong to another protocol, so the remote side
// is not a member.
type ForeignError struct {
	Protocol string // HTTP, NATS or TLS
	err      error
}

// Error returns a message that identifies the protocol.
func (e *ForeignError) Error() string {
	return fmt.Sprintf("remote side speaks %s (%v)", e.Protocol, e.err)
}

// Unwrap returns the underlying framing error.
func (e *ForeignError) Unwrap() error { return e.err }

// foreign wraps err in a ForeignError if the first frame's header looks like the start of another
// protocol.
func (r *Reader) foreign(err error) error {
	if r.sawValidFrame {
		return err
	}
	h := &r.header
	switch begin := string(h[:4]); {
	case begin == "HTTP", begin == "GET ", begin == "HEAD", begin == "POST", begin == "PUT ",
		begin == "OPTI", begin == "PRI ":
		return &ForeignError{"HTTP", err}
	case begin == "INFO", begin == "CONN", begin == "PING":
		return &ForeignError{"NATS", err}
	case (h[0] == 0x15 || h[0] == 0x16) && h[1] == 3 && h[2] <= 4 && h[3] == 0:
		// A TLS alert or handshake record.
		return &ForeignError{"TLS", err}
	}
	return err
}
