package client

import (
	"context"
	"errors"
	"fmt"
	"math"

	"google.golang.org/protobuf/proto"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/protocol/callopt"
	"github.com/coordd/coordd/internal/protocol/verb"
)

// Ping is a readiness check. It returns nil if the cluster accepts the login, the user may use the
// client's namespace, and a leader with a quorum responds. Ping retries an outage until ctx is done or
// the client timeout expires. It opens no session, and rate limits and quotas do not apply to it.
func (c *Client) Ping(ctx context.Context) error {
	if err := c.ping(callopt.With(ctx, func(o *callopt.Options) { o.Upkeep = true })); err != nil {
		return fmt.Errorf("ping failed: %w", err)
	}
	return nil
}

// ping reads the namespace's totals. A user with `names` may not, and nodes before 0.3.0 lack that
// verb. ping then renews a session that cannot exist, which every holder of locks may try.
func (c *Client) ping(ctx context.Context) error {
	cfg := c.cfg
	began := c.clock.Now().Mono
	if err := c.resolve(ctx, &cfg); err != nil {
		return err
	}
	send := func(v *verb.Spec, req proto.Message, hasFallback bool) error {
		left := cfg.timeout - (c.clock.Now().Mono - began)
		q := requestOptions{subject: cfg.subject(v, ""), limit: left, hasFallback: hasFallback}
		_, err := c.roundTrip(ctx, q, req, proto.Clone(v.Reply))
		return err
	}
	totals := &coorddv1.TotalsRequest{Cluster: c.clusterID()}
	if !c.totalsDenied.Load() {
		err := send(verb.NamespaceTotals, totals, true)
		if !permissionDenied(err) && !errors.Is(err, errNoResponders) {
			return err
		}
		c.totalsDenied.Store(permissionDenied(err))
	}
	renewal := &coorddv1.SessionKeepaliveRequest{Session: math.MaxInt64, Cluster: c.clusterID()}
	err := send(verb.SessionKeepalive, renewal, false)
	switch {
	case sessionGone(err):
		return nil
	case permissionDenied(err): // the user may be read-only
		c.totalsDenied.Store(false)
		return send(verb.NamespaceTotals, totals, false)
	}
	return err
}
