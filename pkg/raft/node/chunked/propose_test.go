package chunked

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"strings"
	"testing"
	"testing/iotest"
	"testing/synctest"

	"github.com/coordd/coordd/pkg/raft"
	"github.com/coordd/coordd/pkg/raft/node"
	"github.com/coordd/coordd/pkg/raft/storage"
	"github.com/coordd/coordd/pkg/transport/inmem"
)

const valueLimit = 3 * maxChunkBytes

type cluster struct {
	t                *testing.T
	net              *inmem.Network
	machines         map[*node.Node]*Machine
	leader, follower *node.Node
}

// withCluster runs test with three members, in virtual time.
func withCluster(t *testing.T, limits node.Limits, test func(t *testing.T, c *cluster)) {
	synctest.Test(t, func(t *testing.T) {
		c := &cluster{t: t, net: inmem.NewNetwork(), machines: map[*node.Node]*Machine{}}
		var members []raft.Member
		for i := 1; i <= 3; i++ {
			members = append(members, raft.Member{ID: raft.MemberID(i), Name: fmt.Sprint("n", i), Address: fmt.Sprint("host", i)})
		}
		for _, m := range members {
			machine := newMachine(t, Options{MaxValueBytes: valueLimit})
			n, err := node.Start(node.Config{ID: m.ID, Name: m.Name, Members: members, CheckQuorum: true, Limits: limits,
				Log: storage.NewMemory(), Transport: c.net.New(inmem.Config{Address: m.Address}), StateMachine: machine})
			must(t, err)
			t.Cleanup(func() { must(t, n.Stop(context.Background())) })
			c.machines[n] = machine
		}
		for n := range c.machines {
			<-n.Ready()
			synctest.Wait()
			if n.LeadershipContext().Err() == nil {
				c.leader = n
			} else {
				c.follower = n
			}
		}
		test(t, c)
	})
}

// check verifies that every member has applied want and holds no unfinished value.
func (c *cluster) check(want string) {
	c.t.Helper()
	c.net.HealAll()
	synctest.Wait()
	for n, m := range c.machines {
		must(c.t, n.EnsureConsistency(c.t.Context()))
		n.Inspect(func(uint64) {
			if applied(m) != want || len(m.pending) > 0 {
				c.t.Errorf("member has %d bytes and %d unfinished values, want the %d proposed bytes and none",
					len(applied(m)), len(m.pending), len(want))
			}
		})
	}
	synctest.Wait()
}

func (c *cluster) propose(n *node.Node, value string) {
	c.t.Helper()
	result, err := c.machines[n].Propose(c.t.Context(), n, iotest.DataErrReader(strings.NewReader(value)))
	if err != nil || result.Value != len(value) {
		c.t.Fatalf("Propose returned %v, %v; want %d", result.Value, err, len(value))
	}
}

func randomValue(size int) string {
	b := make([]byte, size)
	rand.NewChaCha8([32]byte{}).Read(b)
	return string(b)
}

func TestProposeReplicatesAnyLength(t *testing.T) {
	for _, entryLimit := range []int{0, 64 << 10} {
		withCluster(t, node.Limits{MaxMessageBytes: entryLimit}, func(t *testing.T, c *cluster) {
			want := magic
			c.propose(c.leader, magic)
			for _, size := range []int{0, 1, maxChunkBytes, maxChunkBytes + 1, valueLimit} {
				value := randomValue(size)
				c.propose(c.leader, value)
				c.propose(c.follower, value)
				want += value + value
			}
			c.check(want)
		})
	}
}

// trigger is an empty reader that runs a function.
type trigger func()

func (f trigger) Read([]byte) (int, error) {
	f()
	return 0, io.EOF
}

func TestProposeAppliesNothingAfterFailure(t *testing.T) {
	isolate := func(c *cluster, _ func()) { c.net.Isolate(c.leader.Status().ID) }
	resign := func(c *cluster, _ func()) { must(c.t, c.leader.Resign(c.t.Context())) }
	none := func(*cluster, func()) {}
	value := randomValue(maxChunkBytes + 1)
	for name, test := range map[string]struct {
		fault func(c *cluster, cancel func()) // runs after the first chunk
		rest  io.Reader
		want  error
	}{
		"leader failure":               {isolate, strings.NewReader(value), ErrInterrupted},
		"leader failure at last chunk": {isolate, strings.NewReader(""), raft.ErrLeadershipLost},
		"new term":                     {resign, strings.NewReader(value), ErrInterrupted},
		"new term at last chunk":       {resign, strings.NewReader(""), ErrInterrupted},
		"cancellation":                 {func(_ *cluster, cancel func()) { cancel() }, strings.NewReader(value), context.Canceled},
		"truncated source":             {none, iotest.ErrReader(io.ErrUnexpectedEOF), io.ErrUnexpectedEOF},
		"endless source":               {none, rand.NewChaCha8([32]byte{}), raft.ErrTooLarge},
	} {
		t.Run(name, func(t *testing.T) {
			withCluster(t, node.Limits{}, func(t *testing.T, c *cluster) {
				ctx, cancel := context.WithCancel(t.Context())
				defer cancel()
				source := io.MultiReader(strings.NewReader(value), trigger(func() { test.fault(c, cancel) }), test.rest)
				_, err := c.machines[c.follower].Propose(ctx, c.follower, source)
				if !errors.Is(err, test.want) {
					t.Errorf("Propose returned %v, want %v", err, test.want)
				}
				if errors.Is(err, ErrInterrupted) && errors.Is(err, raft.ErrLeadershipLost) {
					t.Errorf("Propose returned %v, want either a known or an unknown outcome", err)
				}
				c.check("")
				c.propose(c.follower, value)
				c.check(value)
			})
		})
	}
}
