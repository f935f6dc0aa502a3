package node

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/coordd/coordd/pkg/raft"
	"github.com/coordd/coordd/pkg/transport"
)

var (
	errServerFailure = &net.DNSError{Err: "server misbehaving", Name: "other", IsTemporary: true}
	errNoSuchHost    = &net.DNSError{Err: "no such host", Name: "other", IsNotFound: true}
)

// failingAnnouncer fails the join requests to one address with err, until fixed is set.
type failingAnnouncer struct {
	transport.Transport
	address string
	err     error
	fixed   atomic.Bool
}

func (f *failingAnnouncer) Announce(ctx context.Context, address string, body []byte) ([]byte, error) {
	if address == f.address && !f.fixed.Load() {
		return nil, fmt.Errorf("announce to %s: %w", address, f.err)
	}
	return f.Transport.Announce(ctx, address, body)
}

// expectBootstrap checks that a node has bootstrapped or, if reason is set, that it reports why not.
func expectBootstrap(t *testing.T, m *member, reason string) {
	t.Helper()
	time.Sleep(time.Minute) // virtual time
	s := m.Status()
	if got, want := !s.ClusterID.IsZero(), reason == ""; got != want {
		t.Fatalf("node bootstrapped: got %t, want %t; status %q", got, want, s.Joining)
	}
	if !strings.Contains(s.Joining, reason) || reason == "" && s.Joining != "" {
		t.Errorf("node reports %q, want %q", s.Joining, reason)
	}
}

func TestBootstrapWaitsForUnknownJoinResult(t *testing.T) {
	t.Parallel()
	dial := func(err error) error { return &net.OpError{Op: "dial", Net: "tcp", Err: err} }
	for name, test := range map[string]struct {
		address string
		err     error
		reason  string // empty if the node bootstraps
	}{
		"NXDOMAIN":              {"other", errNoSuchHost, ""},
		"refused":               {"other", dial(syscall.ECONNREFUSED), ""},
		"another cluster":       {"other", &transport.Refusal{Kind: transport.RejectCluster}, ""},
		"own address times out": {"host1", dial(os.ErrDeadlineExceeded), ""},
		"own address is silent": {"host1", context.DeadlineExceeded, "accepts connections but does not respond"},
		"SERVFAIL":              {"other", errServerFailure, "join request sent to other: lookup other: server misbehaving"},
		"lookup timeout":        {"other", &net.DNSError{Err: "i/o timeout", Name: "other", UnwrapErr: context.DeadlineExceeded}, "lookup other"},
		"name server refuses":   {"other", &net.DNSError{Err: "refused", Name: "other", UnwrapErr: syscall.ECONNREFUSED}, "lookup other"},
		"connect timeout":       {"other", dial(os.ErrDeadlineExceeded), "dial tcp: i/o timeout"},
		"no route":              {"other", dial(syscall.EHOSTUNREACH), "no route to host"},
		"reset":                 {"other", syscall.ECONNRESET, "reset"},
		"closed":                {"other", io.EOF, "EOF"},
		"TLS":                   {"other", &transport.Refusal{Kind: transport.RejectTLS, Text: "expired"}, "expired"},
		"another transport":     {"other", &transport.Refusal{Kind: transport.RejectTransport, Text: "udp"}, "udp"},
	} {
		t.Run(name, func(t *testing.T) {
			virtual(t, func(t *testing.T) {
				c, log := newCluster(t, 1), &logged{}
				link := &failingAnnouncer{address: test.address, err: test.err}
				c.change = func(cfg *Config) {
					link.Transport = cfg.Transport
					cfg.Transport = link
					cfg.Address = "host1"
					cfg.Join = []string{"host1", "other", "nowhere"}
					cfg.Logger = hclog.New(&hclog.LoggerOptions{Output: log})
				}
				one := c.startOne(1)
				expectBootstrap(t, one, test.reason)
				if got, want := log.count("waiting to bootstrap"), min(len(test.reason), 1); got != want {
					t.Errorf("node logged %d warnings, want %d", got, want)
				}
				link.fixed.Store(true)
				expectBootstrap(t, one, "")
			})
		})
	}
}

func TestBootstrapWaitsForFailedDiscovery(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct {
		found  []string
		err    error
		reason string // empty if the node bootstraps
	}{
		"no addresses":   {nil, nil, ""},
		"NXDOMAIN":       {nil, errNoSuchHost, ""},
		"SERVFAIL":       {nil, errServerFailure, "join request not sent: lookup other: server misbehaving"},
		"partial result": {[]string{"host1"}, errors.Join(errNoSuchHost, errServerFailure), "server misbehaving"},
		"other error":    {nil, errors.New("registry is down"), "registry is down"},
	} {
		t.Run(name, func(t *testing.T) {
			virtual(t, func(t *testing.T) {
				c := newCluster(t, 1)
				c.change = func(cfg *Config) {
					cfg.Discover = func(context.Context) ([]string, error) { return test.found, test.err }
				}
				expectBootstrap(t, c.startOne(1), test.reason)
			})
		})
	}
}

func TestDiscoverTimeoutGrowsForSlowLookups(t *testing.T) {
	virtual(t, func(t *testing.T) {
		two, _ := startDiscovering(t, nil, func(ctx context.Context) ([]string, error) {
			select {
			case <-time.After(25 * time.Second):
				return []string{"host1"}, nil
			case <-ctx.Done():
				return nil, ctx.Err()
			}
		})
		time.Sleep(time.Minute) // virtual time
		expectReady(t, two)
	})
}

// expectRemoved checks that a removed member's process stays out, and that a new process joins.
func expectRemoved(t *testing.T, c *cluster, leader, gone *member) {
	t.Helper()
	must(t, leader.RemoveMember(c.ctx(), gone.id))
	time.Sleep(time.Minute) // virtual time: longer than any announcer backoff
	if m, listed := leader.Status().Active.Member(gone.id); listed {
		t.Fatalf("the configuration lists %+v after its removal, want no such member", m)
	}
	if got := gone.Status().Joining; !strings.Contains(got, "was removed from the cluster") {
		t.Errorf("the removed node reports %q, want its removal", got)
	}
	gone.kill()
	c.net.SetDrop(leader.id, gone.id, nil)
	expectReady(t, c.startOne(gone.id))
}

func TestMemberRemovedWhileAwaitingReplaceDoesNotRejoin(t *testing.T) {
	virtual(t, func(t *testing.T) {
		c, leader := grown(t, 4, 4)
		c.nodes[4].kill()
		wiped := c.startOne(4)
		time.Sleep(5 * time.Second) // virtual time: the leader rejects the directory
		expectRemoved(t, c, leader, wiped)
	})
}

func TestMemberRemovedBeforeCatchUpDoesNotRejoin(t *testing.T) {
	virtual(t, func(t *testing.T) {
		c, leader := grown(t, 4, 3)
		c.net.SetDrop(leader.id, 4, func(raft.Message) bool { return true })
		four := c.startOne(4)
		time.Sleep(time.Second) // virtual time: the leader adds the node
		expectRemoved(t, c, leader, four)
	})
}

// lossyAnnouncer delivers join requests, but loses the responses until fixed is set.
type lossyAnnouncer struct {
	transport.Transport
	fixed atomic.Bool
}

func (l *lossyAnnouncer) Announce(ctx context.Context, address string, body []byte) ([]byte, error) {
	response, err := l.Transport.Announce(ctx, address, body)
	if !l.fixed.Load() {
		return nil, io.EOF
	}
	return response, err
}

func TestMemberRemovedBeforeAnyResponseDoesNotRejoin(t *testing.T) {
	virtual(t, func(t *testing.T) {
		c, leader := grown(t, 4, 3)
		c.net.SetDrop(leader.id, 4, func(raft.Message) bool { return true })
		link := &lossyAnnouncer{}
		joining := c.change
		c.change = func(cfg *Config) {
			joining(cfg)
			link.Transport = cfg.Transport
			cfg.Transport = link
		}
		four := c.startOne(4)
		c.change = joining
		time.Sleep(time.Second) // virtual time: the leader adds the node
		must(t, leader.RemoveMember(c.ctx(), four.id))
		link.fixed.Store(true)
		time.Sleep(time.Minute) // virtual time: longer than any announcer backoff
		if m, listed := leader.Status().Active.Member(four.id); listed {
			t.Fatalf("the configuration lists %+v after its removal, want no such member", m)
		}

		// The next leader has no record of the removal.
		leader.kill()
		leader = c.leader(c.nodes[2], c.nodes[3])
		time.Sleep(2 * time.Minute) // virtual time
		if m, listed := leader.Status().Active.Member(four.id); listed {
			t.Fatalf("the next leader lists %+v, want no such member", m)
		}
		four.kill()
		expectReady(t, c.startOne(four.id))
	})
}

func TestBootstrapWaitNamesSourceOfAddress(t *testing.T) {
	t.Parallel()
	for remedy, change := range map[string]func(*Config){
		"restart this node without the address in node.Config.Join": func(cfg *Config) { cfg.Join = []string{"other"} },
		"delete its SRV record": func(cfg *Config) {
			cfg.Discover = func(context.Context) ([]string, error) { return []string{"other"}, nil }
		},
	} {
		t.Run(remedy, func(t *testing.T) {
			virtual(t, func(t *testing.T) {
				c := newCluster(t, 1)
				c.change = func(cfg *Config) {
					cfg.Transport = &failingAnnouncer{Transport: cfg.Transport, address: "other", err: syscall.EHOSTUNREACH}
					change(cfg)
				}
				expectBootstrap(t, c.startOne(1), remedy)
			})
		})
	}
}

// silentAnnouncer lets the join requests to addresses with the prefix "silent" time out.
type silentAnnouncer struct{ transport.Transport }

func (s silentAnnouncer) Announce(ctx context.Context, address string, body []byte) ([]byte, error) {
	if !strings.HasPrefix(address, "silent") {
		return s.Transport.Announce(ctx, address, body)
	}
	<-ctx.Done()
	return nil, ctx.Err()
}

func TestPendingJoinRequestIsReported(t *testing.T) {
	t.Parallel()
	hang := func(ctx context.Context) ([]string, error) {
		<-ctx.Done()
		return nil, ctx.Err()
	}
	for name, test := range map[string]struct {
		change func(*Config)
		want   []string
		logs   bool
	}{
		"bootstrap": {func(cfg *Config) { cfg.Join = []string{"host1", "silent4", "silent5"} }, []string{"silent4", "silent5"}, true},
		"discovery": {func(cfg *Config) { cfg.Discover = hang }, []string{"join request not sent"}, true},
		"join":      {func(cfg *Config) { cfg.Members, cfg.Join = nil, []string{"silent4"} }, []string{"silent4"}, false},
	} {
		t.Run(name, func(t *testing.T) {
			virtual(t, func(t *testing.T) {
				c, log := newCluster(t, 3), &logged{}
				c.change = func(cfg *Config) {
					cfg.Transport = silentAnnouncer{cfg.Transport}
					cfg.Address = fmt.Sprintf("host%d", cfg.ID)
					if cfg.ID == 1 {
						cfg.Logger = hclog.New(&hclog.LoggerOptions{Output: log})
					}
					test.change(cfg)
				}
				c.start()
				began := time.Now()
				time.Sleep(2 * time.Second) // virtual time
				if got := log.count(append(test.want, "waiting to bootstrap")...); test.logs && got != 1 {
					t.Errorf("node logged %d warnings with %q after 2s, want 1", got, test.want)
				}
				for time.Since(began) < time.Minute {
					got := c.nodes[1].Status().Joining
					for _, want := range test.want {
						if !strings.Contains(got, want) {
							t.Fatalf("node reports %q after %v, want %q", got, time.Since(began), want)
						}
					}
					time.Sleep(50 * time.Millisecond) // virtual time
				}
				if got := log.count("waiting to bootstrap"); got > 2 {
					t.Errorf("node logged %d warnings in a minute, want at most 2", got)
				}
			})
		})
	}
}
