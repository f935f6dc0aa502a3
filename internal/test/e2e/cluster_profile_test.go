//go:build e2e || disk || net || load || compose

package e2e

import (
	"context"
	"os/exec"
	"slices"

	"github.com/nats-io/nats.go"

	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/internal/test/testenv/natstest"
	"github.com/coordd/coordd/pkg/client"
)

// plainClusterName is the name of a cluster in the plain profile. Saved data directories and the
// certificates that some suites issue contain this name.
const plainClusterName = "e2e"

// connectApp opens a Go client as the profile's ordinary user.
func connectApp(ctx context.Context, p *testenv.Profile, urls string, opts ...client.Option) (*client.Client, error) {
	login := client.WithNATSOptions(natstest.Options(p, p.App)...)
	return client.Connect(ctx, urls, slices.Concat([]client.Option{login}, opts)...)
}

// connectApp opens a Go client of all nodes as the ordinary user.
func (c *cluster) connectApp(ctx context.Context, opts ...client.Option) (*client.Client, error) {
	return connectApp(ctx, c.Profile, c.NATSURLs(), opts...)
}

// connectOperator opens a bare NATS connection for a probe of the harness.
func connectOperator(p *testenv.Profile, urls string, opts ...nats.Option) (*nats.Conn, error) {
	return natstest.Connect(p, p.Operator, urls, opts...)
}

// withLogin makes coordd, or a program in testdata/clients, log in as u.
func withLogin(cmd *exec.Cmd, p *testenv.Profile, u testenv.User) *exec.Cmd {
	cmd.Env = append(cmd.Environ(), p.Env(u)...)
	return cmd
}
