//go:build unix

package testenv

import (
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/coordd/coordd/internal/ports"
)

// restartDelay is how long [Cluster.Supervise] leaves a node down, as `coordd dev` does.
const restartDelay = 2 * time.Second

// Cluster is a set of `coordd serve` processes in one profile.
type Cluster struct {
	Profile *Profile
	Members []*Member

	stopping    chan struct{}
	supervisors sync.WaitGroup
	mu          sync.Mutex
	failures    []error // of the supervisors
}

// Member is a node of a [Cluster].
type Member struct {
	Node
	NATSURL, HTTPURL string // for clients

	binary string
	flags  []string
	log    string

	mu      sync.Mutex
	process *Process
}

// StartCluster runs size nodes until the test ends, and waits until they are ready. A failed test
// shows the end of their output.
func StartCluster(t testing.TB, binary string, p *Profile, size int, flags ...string) *Cluster {
	t.Helper()
	c, err := NewCluster(binary, p, t.TempDir(), size, flags...)
	Must(t, err)
	t.Cleanup(func() {
		if err := c.Kill(); err != nil {
			t.Error(err)
		}
		for _, m := range c.Members {
			if p := m.Process(); p != nil && t.Failed() {
				t.Logf("output of %s:\n%s", m.Name, p.Tail())
			}
		}
	})
	Must(t, c.Start())
	return c
}

// NewCluster configures size nodes with their data and logs in dir. The caller must call
// [Cluster.Kill] after [Cluster.Start].
func NewCluster(binary string, p *Profile, dir string, size int, flags ...string) (*Cluster, error) {
	c := &Cluster{Profile: p, stopping: make(chan struct{})}
	var peers, routes []string
	for i := range size {
		addrs, err := ports.Addresses(4)
		if err != nil {
			return nil, err
		}
		name := fmt.Sprint("n", i+1)
		n := Node{Name: name, DataDir: filepath.Join(dir, name), Peer: addrs[0], NATS: addrs[1], HTTP: addrs[2]}
		own, err := p.Flags(n)
		if err != nil {
			return nil, err
		}
		c.Members = append(c.Members, &Member{
			Node:    n,
			NATSURL: p.NATSURL(n.NATS),
			HTTPURL: p.HTTPURL(n.HTTP),
			binary:  binary,
			flags:   append(own, "--nats-cluster-listen", addrs[3]),
			log:     filepath.Join(dir, name+".log"),
		})
		peers = append(peers, name+"="+p.Address(n.Peer))
		routes = append(routes, p.Address(addrs[3]))
	}
	common := []string{"--peers", strings.Join(peers, ","), "--nats-routes", strings.Join(routes, ",")}
	for _, m := range c.Members {
		m.flags = slices.Concat(m.flags, common, flags)
	}
	return c, nil
}

// NATSURLs returns the NATS URLs of all members, separated by commas.
func (c *Cluster) NATSURLs() string {
	var urls []string
	for _, m := range c.Members {
		urls = append(urls, m.NATSURL)
	}
	return strings.Join(urls, ",")
}

// Start launches the members that are not running, and waits until all are ready.
func (c *Cluster) Start() error {
	for _, m := range c.Members {
		if err := m.Launch(); err != nil {
			return err
		}
	}
	return c.WaitReady()
}

// WaitReady waits until all members are ready.
func (c *Cluster) WaitReady() error {
	for _, m := range c.Members {
		if err := WaitReady(m.HTTP, m.Process()); err != nil {
			return err
		}
	}
	return nil
}

// Supervise restarts each member that exits, as a service manager does. Call it after
// [Cluster.Start].
func (c *Cluster) Supervise() {
	for _, m := range c.Members {
		c.supervisors.Go(func() {
			err := c.supervise(m)
			c.mu.Lock()
			defer c.mu.Unlock()
			c.failures = append(c.failures, err)
		})
	}
}

func (c *Cluster) supervise(m *Member) error {
	for {
		select {
		case <-c.stopping:
			return nil
		case <-m.Process().Done():
		}
		select {
		case <-c.stopping:
			return nil
		case <-time.After(restartDelay):
		}
		if err := m.Launch(); err != nil {
			return fmt.Errorf("restart %s: %w", m.Name, err)
		}
	}
}

// Kill ends the supervision and kills all members. It returns the errors of failed restarts.
func (c *Cluster) Kill() error {
	close(c.stopping)
	c.supervisors.Wait()
	for _, m := range c.Members {
		if p := m.Process(); p != nil {
			p.Kill()
		}
	}
	return errors.Join(c.failures...)
}

// Launch starts the member unless it is running.
func (m *Member) Launch() error {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.process != nil && m.process.Running() {
		return nil
	}
	p, err := Launch(m.Command(m.binary, m.flags...), m.log)
	if err != nil {
		return err
	}
	m.process = p
	return nil
}

// Configure adds flags for the member's next starts. A later flag overrides an earlier one.
func (m *Member) Configure(flags ...string) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.flags = slices.Concat(m.flags, flags)
}

// Process returns the member's latest process, or nil before its first start.
func (m *Member) Process() *Process {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.process
}
