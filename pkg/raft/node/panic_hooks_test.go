package node

import (
	"context"
	"net"
	"sync/atomic"
	"testing"
	"time"

	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/pkg/raft"
	"github.com/coordd/coordd/pkg/raft/storage"
	"github.com/coordd/coordd/pkg/transport"
	"github.com/coordd/coordd/pkg/transport/tcp"
)

// panicOnce panics in the first connection attempt.
type panicOnce struct {
	panicked atomic.Bool
}

func (p *panicOnce) dial(ctx context.Context, network, address string) (net.Conn, error) {
	if !p.panicked.Swap(true) {
		panic("broken")
	}
	return new(net.Dialer).DialContext(ctx, network, address)
}

func TestClusterSurvivesPanicsInLogAndTransportHooks(t *testing.T) {
	t.Parallel()
	for _, kind := range []string{"TCP", "UDP", "HTTP"} {
		t.Run(kind, func(t *testing.T) {
			t.Parallel()
			c := &drawnCluster{t: t, kind: kind, dir: t.TempDir(), timeout: testenv.Timeout}
			c.base.Node = Config{ElectionTimeoutMin: 400 * time.Millisecond, AppendStallLimit: time.Minute}
			c.base.TCP = tcp.Config{ConnectTimeout: 10 * time.Second, IdleTimeout: 10 * time.Second}
			c.base.TCP.Dial = new(panicOnce).dial
			// Every method of a nil embedded interface panics.
			c.base.TCP.Observer = struct{ transport.Observer }{}
			c.base.Log.Observer = struct{ storage.Observer }{}
			for i, address := range testenv.Addresses(t, 3) {
				c.members = append(c.members, raft.Member{ID: raft.MemberID(i + 1), Name: "abc"[i : i+1], Address: address})
			}
			defer c.stop(0, 1, 2)
			c.start(0, 1, 2)
			c.commit()
			c.checkAgreement()
		})
	}
}
