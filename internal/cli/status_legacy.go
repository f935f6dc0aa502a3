package cli

import (
	"strings"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/protocol/health"
	"github.com/coordd/coordd/internal/raft/versioncheck"
)

// This file holds the matches on status texts that released nodes require. The texts must not change.

// handshakeFailed reports whether the peer accepted the connection but the handshake failed.
// Releases up to 0.3.0 report only the text.
func handshakeFailed(l *coorddv1.PeerLink) bool {
	return l.GetHandshakeFailed() ||
		strings.HasPrefix(l.GetError(), "peer refused") || strings.Contains(l.GetError(), "TLS handshake with ")
}

// bootstrapRejected reports whether n's bootstrap waits because of a rejected handshake with the
// named member. Releases up to 0.3.0 report only the text.
func bootstrapRejected(n *coorddv1.NodeStatus, member string) bool {
	l := health.LinkTo(n, member)
	return l.GetBootstrapRejected() || strings.Contains(n.GetFirstStart(), "; at "+l.GetAddress()+": ")
}

// bootstrapFlagsDiffer reports whether a handshake failed because --peers or --cluster differs. The
// released handshake format distinguishes this cause from a foreign certificate only by its text.
func bootstrapFlagsDiffer(n *coorddv1.NodeStatus) bool {
	return strings.Contains(n.GetFirstStart(), "(--")
}

// rejectedAsTooOld reports whether the leader rejected n because of its release. Such a node can
// only relay the leader's text.
func rejectedAsTooOld(n *coorddv1.NodeStatus) bool {
	return strings.Contains(n.GetJoining(), versioncheck.ErrTooOld.Error())
}
