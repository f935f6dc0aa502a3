package clusterprobe

import (
	"context"

	"github.com/coordd/coordd/pkg/raft"
	"github.com/coordd/coordd/pkg/transport"
)

// Probe holds the result of one call of Announce.
type Probe struct {
	// Other is the identity of the node that responded, if that node belongs to another cluster.
	Other transport.Identity

	own raft.ClusterID
}

type contextKey struct{}

// New returns a context that makes Announce a probe on behalf of a member of the given cluster.
func New(ctx context.Context, own raft.ClusterID) (context.Context, *Probe) {
	p := &Probe{own: own}
	return context.WithValue(ctx, contextKey{}, p), p
}

// Sender returns the identity that an announcement presents. A probe keeps only the name, which
// must match the certificate.
func Sender(ctx context.Context, own transport.Identity) transport.Identity {
	if From(ctx) == nil {
		return own
	}
	return transport.Identity{Name: own.Name}
}

// From returns the probe of a context, or nil for an ordinary announcement.
func From(ctx context.Context) *Probe {
	p, _ := ctx.Value(contextKey{}).(*Probe)
	return p
}

// Record replaces Handler.Seen, which must not receive a node of another cluster.
func (p *Probe) Record(responder transport.Identity) {
	if !responder.Cluster.IsZero() && responder.Cluster != p.own {
		p.Other = responder
	}
}
