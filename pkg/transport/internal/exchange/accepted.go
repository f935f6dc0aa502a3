package exchange

import (
	"github.com/coordd/coordd/pkg/raft"
	"github.com/coordd/coordd/pkg/transport"
)

// ReportAccepted notifies a handler that a peer has accepted this node's handshake, so that the
// handler can forget that peer's earlier rejection. The method is optional for handlers.
func ReportAccepted(h transport.Handler, by raft.MemberID) {
	if h, ok := h.(interface{ Accepted(by raft.MemberID) }); ok {
		h.Accepted(by)
	}
}
