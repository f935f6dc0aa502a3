package daemon

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/coordd/coordd/internal/base/dialerr"
	"github.com/coordd/coordd/internal/raft/remedy"
	"github.com/coordd/coordd/pkg/transport"
)

// addressProbeTimeout equals the timeout of the liveness probe, which runs concurrently.
const addressProbeTimeout = time.Second

// handshakeFailures are the rejections that a running member with wrong settings causes.
var handshakeFailures = []transport.Rejection{transport.RejectTLS, transport.RejectTransport, transport.RejectProtocol}

// checkPeerAddress returns an error that would hide a member running at address. A timeout is not
// such an error, because a lost machine times out forever.
func (d *Daemon) checkPeerAddress(ctx context.Context, address string) error {
	ctx, cancel := context.WithTimeout(ctx, addressProbeTimeout)
	defer cancel()
	_, err := d.peers.Announce(ctx, address, nil) // a node ignores an empty announcement
	var rejection *transport.Refusal
	if dialerr.Local(err) || errors.As(err, &rejection) && slices.Contains(handshakeFailures, rejection.Kind) {
		return remedy.DaemonError(err)
	}
	return nil
}
