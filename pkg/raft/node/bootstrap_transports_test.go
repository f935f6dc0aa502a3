package node

import (
	"context"
	"fmt"
	"net/http/httptest"
	"testing"

	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/pkg/raft"
	"github.com/coordd/coordd/pkg/raft/storage"
	"github.com/coordd/coordd/pkg/transport"
	peerhttp "github.com/coordd/coordd/pkg/transport/http"
	"github.com/coordd/coordd/pkg/transport/tcp"
	"github.com/coordd/coordd/pkg/transport/udp"
)

func TestBootstrapProceedsWithoutListenerOnEveryTransport(t *testing.T) {
	t.Parallel()
	overHTTP := func(cfg tcp.Config) (transport.Transport, error) { return peerhttp.New(peerhttp.Config{TCP: cfg}) }
	unused := func(t *testing.T) string { return testenv.Addresses(t, 1)[0] }
	for name, test := range map[string]struct {
		open func(tcp.Config) (transport.Transport, error)
		join func(*testing.T) string
	}{
		"tcp":  {func(cfg tcp.Config) (transport.Transport, error) { return tcp.New(cfg) }, unused},
		"udp":  {func(cfg tcp.Config) (transport.Transport, error) { return udp.New(udp.Config{TCP: cfg}) }, unused},
		"http": {overHTTP, unused},
		"mounted http": {overHTTP, func(t *testing.T) string {
			idle, err := peerhttp.New(peerhttp.Config{TCP: tcp.Config{Advertise: "127.0.0.1:1"}})
			must(t, err)
			t.Cleanup(func() { idle.Close(context.Background()) })
			application := httptest.NewServer(idle)
			t.Cleanup(application.Close)
			return application.Listener.Addr().String()
		}},
	} {
		t.Run(name, func(t *testing.T) {
			address := unused(t)
			link, err := test.open(tcp.Config{Listen: address})
			must(t, err)
			n, err := Start(Config{ID: 1, Name: "n1", Members: []raft.Member{{ID: 1, Name: "n1", Address: address}}, Join: []string{test.join(t)},
				Transport: link, Log: storage.NewMemory(), StateMachine: ConsensusOnly{}, CheckQuorum: true})
			must(t, err)
			t.Cleanup(func() { n.Stop(context.Background()) })
			// On a busy machine, the first probe can time out.
			must(t, testenv.Poll("a bootstrap", func() error {
				if s := n.Status(); s.ClusterID.IsZero() {
					return fmt.Errorf("the node reports %q", s.Joining)
				}
				return nil
			}))
		})
	}
}
