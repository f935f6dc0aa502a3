package node

import (
	"context"
	"fmt"
	"testing"

	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/pkg/raft"
	"github.com/coordd/coordd/pkg/raft/storage"
	"github.com/coordd/coordd/pkg/transport"
	peerhttp "github.com/coordd/coordd/pkg/transport/http"
	"github.com/coordd/coordd/pkg/transport/inmem"
	"github.com/coordd/coordd/pkg/transport/tcp"
	"github.com/coordd/coordd/pkg/transport/transporttest"
	"github.com/coordd/coordd/pkg/transport/udp"
)

// A member rejects a new member until it has received the configuration that lists both.
func TestAcceptedHandshakeEndsRejection(t *testing.T) {
	t.Parallel()
	network := inmem.NewNetwork()
	for name, open := range map[string]func(tcp.Config) (transport.Transport, error){
		"tcp":  func(cfg tcp.Config) (transport.Transport, error) { return tcp.New(cfg) },
		"udp":  func(cfg tcp.Config) (transport.Transport, error) { return udp.New(udp.Config{TCP: cfg}) },
		"http": func(cfg tcp.Config) (transport.Transport, error) { return peerhttp.New(peerhttp.Config{TCP: cfg}) },
		"inmem": func(cfg tcp.Config) (transport.Transport, error) {
			return network.New(inmem.Config{Address: cfg.Listen}), nil
		},
	} {
		t.Run(name, func(t *testing.T) {
			addresses := testenv.Addresses(t, 3)
			peer, err := open(tcp.Config{Listen: addresses[1]})
			must(t, err)
			must(t, peer.Start(transporttest.NewRecorder(transport.Identity{Member: 2, Name: "n2", Incarnation: raft.Incarnation{2}})))
			t.Cleanup(func() { peer.Close(context.Background()) })
			peer.SetPeers([]transport.Peer{{ID: 3, Name: "n3", Address: addresses[2]}})

			link, err := open(tcp.Config{Listen: addresses[0]})
			must(t, err)
			n, err := Start(Config{ID: 1, Name: "n1", Transport: link, Log: storage.NewMemory(), StateMachine: ConsensusOnly{},
				Members: []raft.Member{{ID: 1, Name: "n1", Address: addresses[0]}, {ID: 2, Name: "n2", Address: addresses[1]}}})
			must(t, err)
			t.Cleanup(func() { n.Stop(context.Background()) })
			awaitRejections := func(want int) {
				t.Helper()
				must(t, testenv.Poll(fmt.Sprintf("%d rejections", want), func() error {
					// At time 0, no rejection has expired.
					if got := n.rejections.rejectedBy(0); len(got) != want {
						return fmt.Errorf("rejectedBy returned %q", got)
					}
					return nil
				}))
			}
			awaitRejections(1)
			peer.SetPeers([]transport.Peer{{ID: 1, Name: "n1", Address: addresses[0]}})
			awaitRejections(0)
		})
	}
}
