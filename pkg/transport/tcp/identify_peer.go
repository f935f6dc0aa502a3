package tcp

import (
	"context"
	"errors"
	"fmt"
	"net"

	"github.com/coordd/coordd/pkg/transport"
	"github.com/coordd/coordd/pkg/transport/wire"
)

// ErrNobody means that no member responded at an address.
var ErrNobody = errors.New("tcp: no member responded")

// Ask returns the identity of the member that listens at address, for use by non-members. The
// result is unauthenticated: use it for diagnostics, never for access control. If the member
// rejects the request, because it requires authentication or uses an incompatible protocol version,
// Ask returns an empty Identity.
func Ask(ctx context.Context, address string) (transport.Identity, error) {
	var dialer net.Dialer
	conn, err := dialer.DialContext(ctx, "tcp", address)
	if err != nil {
		return transport.Identity{}, fmt.Errorf("%w: %w", ErrNobody, err)
	}
	defer conn.Close()
	defer context.AfterFunc(ctx, func() { conn.Close() })()
	request := wire.AppendAnnounce(nil, &wire.Announce{
		MinVersion: wire.MinVersionOf(transport.Messages),
		MaxVersion: wire.MaxVersion,
		Address:    address,
	})
	if _, err := conn.Write(request); err != nil {
		return transport.Identity{}, fmt.Errorf("%w: %w", ErrNobody, err)
	}
	frame, err := wire.NewReader(conn, wire.AnnouncedLimit).Next()
	if err != nil {
		return transport.Identity{}, fmt.Errorf("%w: %w", ErrNobody, err)
	}
	if frame.Kind == wire.KindRefuse {
		if _, err := wire.DecodeRefuse(frame.Body); err != nil {
			return transport.Identity{}, fmt.Errorf("%w: %w", ErrNobody, err)
		}
		return transport.Identity{}, nil
	}
	response, err := wire.DecodeAnnounced(frame.Body)
	if frame.Kind != wire.KindAnnounced || err != nil {
		return transport.Identity{}, fmt.Errorf("%w: unexpected response", ErrNobody)
	}
	return response.Self, nil
}
