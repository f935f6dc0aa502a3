//go:build unix

package testenv

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/coordd/coordd/internal/ports"
)

// PortsPerNode is the number of ports that [Loopback] assigns to each node.
const PortsPerNode = 4

// restartDelay is how long [Cluster.Supervise] leaves a node down, as `coordd dev` does.
const restartDelay = 2 * time.Second

// divergence begins the warnings of a member whose state differs from another member's.
const divergence = "this node's state differs from"

// Cluster is a set of `coordd serve` processes in one profile.
type Cluster struct {
	Profile *Profile
	Members

	endSupervision func() error // nil without supervision
}

// StartCluster runs size nodes until the test ends, and waits until they are ready.
func StartCluster(t testing.TB, binary string, p *Profile, size int, flags ...string) *Cluster {
	t.Helper()
	c, err := NewCluster(binary, p, t.TempDir(), size, flags...)
	Must(t, err)
	c.EndWith(t)
	Must(t, c.Start())
	return c
}

// NewCluster configures size nodes with their data and logs in dir. The caller must call
// [Cluster.Kill] or [Cluster.EndWith].
func NewCluster(binary string, p *Profile, dir string, size int, flags ...string) (*Cluster, error) {
	free, err := ports.Free(PortsPerNode * size)
	if err != nil {
		return nil, err
	}
	c := &Cluster{Profile: p}
	for _, n := range Loopback(dir, free) {
		m, err := NewMember(binary, p, n, filepath.Join(dir, n.Name+".log"))
		if err != nil {
			return nil, err
		}
		c.Members = append(c.Members, m)
	}
	c.Configure("--peers", c.Peers(), "--nats-routes", c.Routes(""))
	c.Configure(flags...)
	return c, nil
}

// Loopback returns the nodes n1, n2 and so on, which listen on the given ports and have their data
// below dir.
func Loopback(dir string, ports []int) (nodes []Node) {
	for own := range slices.Chunk(ports, PortsPerNode) {
		name := fmt.Sprint("n", len(nodes)+1)
		at := func(i int) string { return fmt.Sprint("127.0.0.1:", own[i]) }
		nodes = append(nodes, Node{
			Name: name, DataDir: filepath.Join(dir, name), Peer: at(0), Route: at(1), NATS: at(2), HTTP: at(3),
		})
	}
	return nodes
}

// EndWith kills the members when the test ends, including those that the test removes from c. A
// divergence fails the test unless a member has MayDiverge set. A failed test shows the end of each log.
func (c *Cluster) EndWith(t testing.TB) {
	all := slices.Clone(c.Members)
	t.Cleanup(func() {
		if err := c.Kill(); err != nil {
			t.Error(err)
		}
		expected := slices.ContainsFunc(all, func(m *Member) bool { return m.MayDiverge })
		for _, m := range all {
			m.Kill()
			log, err := os.ReadFile(m.Log)
			if err != nil && !errors.Is(err, os.ErrNotExist) { // a member that never started has no log
				t.Error(err)
			}
			if !expected && strings.Contains(string(log), divergence) {
				t.Errorf("%s logged %q, want equal states", m.Name, divergence)
			}
			if err == nil && t.Failed() {
				t.Logf("log of %s, last lines:\n%s", m.Name, tail(string(log)))
			}
		}
	})
}

// Supervise restarts each member that exits, as a service manager does. Call it once, after
// [Members.Start].
func (c *Cluster) Supervise() {
	ctx, cancel := context.WithCancel(context.Background())
	var supervisors sync.WaitGroup
	failures := make([]error, len(c.Members))
	for i, m := range c.Members {
		supervisors.Go(func() { failures[i] = m.supervise(ctx) })
	}
	c.endSupervision = func() error {
		cancel()
		supervisors.Wait()
		return errors.Join(failures...)
	}
}

func (m *Member) supervise(ctx context.Context) error {
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-m.Process().Done():
		}
		select {
		case <-ctx.Done():
			return nil
		case <-time.After(restartDelay):
		}
		if err := m.Launch(); err != nil {
			return err
		}
	}
}

// Kill ends the supervision and kills all members. It returns the errors of failed restarts.
func (c *Cluster) Kill() (err error) {
	if c.endSupervision != nil {
		err = c.endSupervision()
	}
	for _, m := range c.Members {
		m.Kill()
	}
	return err
}

// Members is all or some of a cluster's members.
type Members []*Member

// Configure adds flags to each member; see [Member.Configure].
func (ms Members) Configure(flags ...string) {
	for _, m := range ms {
		m.Configure(flags...)
	}
}

// Start launches the members that are not running, and waits until all are ready.
func (ms Members) Start() error {
	for _, m := range ms {
		if err := m.Launch(); err != nil {
			return err
		}
	}
	return ms.WaitReady()
}

// WaitReady waits until all members are ready.
func (ms Members) WaitReady() error {
	for _, m := range ms {
		if err := m.WaitReady(); err != nil {
			return err
		}
	}
	return nil
}

// Others returns all members except the given one.
func (ms Members) Others(than *Member) Members {
	return slices.DeleteFunc(slices.Clone(ms), func(m *Member) bool { return m == than })
}

// Peers returns the value of --peers with which the members bootstrap a cluster.
func (ms Members) Peers() string {
	return ms.list(func(m *Member) string { return m.Name + "=" + m.PeerAddress() })
}

// Routes returns the value of --nats-routes, with prefix before each address.
func (ms Members) Routes(prefix string) string {
	return ms.list(func(m *Member) string { return prefix + m.Profile.Address(m.Route) })
}

// NATSURLs returns the members' NATS URLs, separated by commas.
func (ms Members) NATSURLs() string { return ms.list(func(m *Member) string { return m.NATSURL }) }

// HTTPURLs returns the members' HTTP URLs, separated by commas.
func (ms Members) HTTPURLs() string { return ms.list(func(m *Member) string { return m.HTTPURL }) }

func (ms Members) list(item func(*Member) string) string {
	var items []string
	for _, m := range ms {
		items = append(items, item(m))
	}
	return strings.Join(items, ",")
}
