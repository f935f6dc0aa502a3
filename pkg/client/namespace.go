package client

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/api/coordd/v1/subjects"
	"github.com/coordd/coordd/internal/protocol/natsconn"
	"github.com/coordd/coordd/internal/protocol/verb"
	"github.com/coordd/coordd/pkg/client/internal/clock"
)

// Namespace returns the client's namespace, which never changes. Without [WithNamespace], the first
// call that needs the namespace may request it from the connected node. That request needs no leader,
// unless the node has yet to learn which of several namespaces is the default.
func (c *Client) Namespace(ctx context.Context) (string, error) {
	cfg := c.cfg
	err := c.resolve(ctx, &cfg)
	return cfg.namespace, err
}

// resolve sets the namespace in cfg, a copy of the client's configuration, unless the program has set
// one. Every subject in a namespace is built from a resolved configuration.
func (c *Client) resolve(ctx context.Context, cfg *config) error {
	if cfg.namespace != "" {
		return nil
	}
	if c.conn.namespaces.Load() == nil {
		found, err := c.lookUpNamespaces(ctx, cfg)
		if err != nil {
			return fmt.Errorf("failed to look up the user's namespace: %w", err)
		}
		c.conn.namespaces.CompareAndSwap(nil, found) // concurrent calls all use the first result
		if c.cfg.onLookup != nil {
			c.cfg.onLookup(c.conn.namespaces.Load())
		}
	}
	cfg.namespace = c.conn.namespaces.Load().Default
	return nil
}

// resolve is like [Client.resolve] for a blocking call, which outlasts an outage.
func (w waiter) resolve(ctx context.Context, cfg *config) error {
	if cfg.namespace != "" || w.c.conn.namespaces.Load() != nil {
		return w.c.resolve(ctx, cfg)
	}
	defer w.recovered()
	return w.retryThroughOutages(ctx, func(ctx context.Context) error { return w.c.resolve(ctx, cfg) })
}

// withoutUsersFile is the result for a server that cannot look up a user's namespaces.
var withoutUsersFile = &natsconn.Namespaces{Default: natsconn.DefaultNamespace}

var errNoLookup = errors.New("the NATS server has no namespace lookup")

// lookUpNamespaces returns an error, never "default", while the result is unknown.
func (c *Client) lookUpNamespaces(ctx context.Context, cfg *config) (*natsconn.Namespaces, error) {
	cn := c.conn
	user := userOf(&cn.nc().Opts)
	bounded, cancel := clock.WithTimeout(ctx, c.clock, cfg.timeout, errCallTimeout)
	defer cancel()
	out, err := cn.do(bounded, &request{
		subject:          natsconn.NamespacesSubject(subjects.EncodeName(user)),
		anyNode:          true,
		noLeaderAffinity: true,
		body: func() ([]byte, error) { // each attempt may reach another server
			if interruptible(bounded, func() bool { return natsconn.LacksLookup(cn.nc()) }) {
				return nil, errNoLookup
			}
			return nil, nil
		},
	})
	switch {
	case errors.Is(err, errNoLookup):
		return withoutUsersFile, nil
	case permissionDenied(err) && !cn.isInboxDenied(): // the connection has just moved to such a server
		return withoutUsersFile, nil
	case err != nil && errors.Is(err, context.Cause(bounded)):
		return nil, cn.explain(out, contextError(ctx), false)
	case err != nil:
		return nil, err
	}
	found := new(natsconn.Namespaces)
	if err := json.Unmarshal(out.data, found); err != nil {
		return nil, fmt.Errorf("failed to decode the response: %w", err)
	}
	if err := subjects.CheckNamespace(found.Default); err != nil {
		return nil, fmt.Errorf("the namespace in the response %w", err)
	}
	return found, nil
}

// presumeNamespace settles the namespace if no lookup is possible, so that no call has to wait for it.
func (cn *conn) presumeNamespace() {
	if natsconn.LacksLookup(cn.nc()) || userOf(&cn.nc().Opts) == "" {
		cn.namespaces.Store(withoutUsersFile)
	}
}

// deniedError reports a denied action on subject.
func (cn *conn) deniedError(action, subject string) *Error {
	own := cn.namespaces.Load()
	if own == nil {
		own = withoutUsersFile
	}
	message := verb.Denial(action, subject, own.Permitted)
	if own.Default != natsconn.DefaultNamespace && verb.IsAdminInNamespace(subject) {
		message += fmt.Sprintf("; an admin must %s to use %q", verb.SetNamespace, own.Default)
	}
	return localError(coorddv1.CodeDenied, "%s", message)
}
