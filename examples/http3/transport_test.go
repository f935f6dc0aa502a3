package http3

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"strings"
	"testing"

	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/pkg/raft"
	"github.com/coordd/coordd/pkg/raft/node"
	"github.com/coordd/coordd/pkg/raft/storage"
	"github.com/coordd/coordd/pkg/transport"
	"github.com/coordd/coordd/pkg/transport/credentials/credentialstest"
	peerhttp "github.com/coordd/coordd/pkg/transport/http"
	"github.com/coordd/coordd/pkg/transport/tcp"
	"github.com/coordd/coordd/pkg/transport/transporttest"
)

func TestClusterReplicatesAndFailsOver(t *testing.T) {
	authority := credentialstest.New(t, "test")
	var sockets []*net.UDPConn
	var members []raft.Member
	for id := raft.MemberID(1); id <= 3; id++ {
		socket := listen(t, "127.0.0.1:0")
		sockets = append(sockets, socket)
		members = append(members, raft.Member{ID: id, Name: fmt.Sprintf("n%d", id),
			Address: fmt.Sprint("localhost:", socket.LocalAddr().(*net.UDPAddr).Port)})
	}
	nodes := map[raft.MemberID]*node.Node{}
	for i, m := range members {
		socket, credentials := sockets[i], authority.Member(t, m.Name)
		peers, err := New(socket, peerhttp.Config{TCP: tcp.Config{Advertise: m.Address, Credentials: credentials}})
		transporttest.Must(t, err)
		n, err := node.Start(node.Config{ID: m.ID, Name: m.Name, Members: members, Transport: peers,
			Log: storage.NewMemory(), StateMachine: node.ConsensusOnly{}, CheckQuorum: true})
		transporttest.Must(t, err)
		t.Cleanup(func() { n.Stop(context.Background()) })
		nodes[m.ID] = n
	}
	for range 2 {
		var leader raft.MemberID
		var index uint64
		transporttest.Must(t, testenv.Poll("a commit", func() (all error) {
			for id, n := range nodes {
				result, err := n.Propose(t.Context(), make([]byte, 32<<10))
				if err == nil {
					leader, index = id, result.Index
					return nil
				}
				all = errors.Join(all, err)
			}
			return all
		}))
		for _, n := range nodes {
			transporttest.Await(t, "replication", func() bool { return n.Status().Applied >= index })
		}
		transporttest.Must(t, nodes[leader].Stop(t.Context()))
		delete(nodes, leader)
	}
}

func TestBootstrapProceedsWithoutListener(t *testing.T) {
	socket := listen(t, "127.0.0.1:0")
	peers, err := New(socket, peerhttp.Config{TCP: tcp.Config{Credentials: credentialstest.New(t, "test").Member(t, "n1")}})
	transporttest.Must(t, err)
	n, err := node.Start(node.Config{ID: 1, Name: "n1", Members: []raft.Member{{ID: 1, Name: "n1", Address: socket.LocalAddr().String()}},
		Join: testenv.Addresses(t, 1), Transport: peers, Log: storage.NewMemory(), StateMachine: node.ConsensusOnly{}, CheckQuorum: true})
	transporttest.Must(t, err)
	t.Cleanup(func() { n.Stop(context.Background()) })
	transporttest.Must(t, testenv.Poll("the bootstrap", func() error {
		if s := n.Status(); s.ClusterID.IsZero() {
			return fmt.Errorf("the node reports %q", s.Joining)
		}
		return nil
	}))
}

func TestNewRejectsInvalidConfig(t *testing.T) {
	credentials := credentialstest.New(t, "test").Member(t, "n1")
	socket := listen(t, "127.0.0.1:0")
	for _, test := range []struct {
		want string
		edit func(*peerhttp.Config)
	}{
		{"requires TLS", func(c *peerhttp.Config) { c.TCP.Credentials = nil }},
		{"requires TLS", func(c *peerhttp.Config) { c.TCP.Plaintext = true }},
		{"must not be set", func(c *peerhttp.Config) { c.TCP.Listen = "127.0.0.1:0" }},
		{"must not be set", func(c *peerhttp.Config) { c.RoundTripper = http.DefaultTransport }},
		{"must not be set", func(c *peerhttp.Config) { c.Version = peerhttp.Version2 }},
		{"invalid path", func(c *peerhttp.Config) { c.Path = "peer" }},
	} {
		cfg := peerhttp.Config{TCP: tcp.Config{Credentials: credentials}}
		test.edit(&cfg)
		if _, err := New(socket, cfg); err == nil || !strings.Contains(err.Error(), test.want) {
			t.Errorf("got %v, want %q", err, test.want)
		}
	}
	for want, address := range map[string]net.Addr{"set TCP.Advertise": &net.UDPAddr{IP: net.IPv6zero}, "must be a UDP address": &net.UnixAddr{}} {
		_, err := New(socketAt{socket, address}, peerhttp.Config{TCP: tcp.Config{Credentials: credentials}})
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
}

// socketAt reports another local address.
type socketAt struct {
	net.PacketConn
	address net.Addr
}

func (s socketAt) LocalAddr() net.Addr { return s.address }

func TestTransportRejectsOtherAuthorityAndPath(t *testing.T) {
	ours, theirs := credentialstest.New(t, "test"), credentialstest.New(t, "test")
	start := func(id raft.MemberID, authority credentialstest.Authority, path string) *Transport {
		name := fmt.Sprintf("n%d", id)
		// Every member trusts our CA, so only the listener can reject a certificate.
		tr, err := New(listen(t, "127.0.0.1:0"), peerhttp.Config{Path: path, TCP: tcp.Config{Credentials: authority.Member(t, name, ours)}})
		transporttest.Must(t, err)
		t.Cleanup(func() { tr.Close(context.Background()) })
		transporttest.Must(t, tr.Start(transporttest.NewRecorder(transport.Identity{Member: id, Name: name})))
		return tr
	}
	listener := start(1, ours, "")
	for want, caller := range map[string]*Transport{"bad certificate": start(2, theirs, ""), "status 404": start(3, ours, "/other")} {
		caller.SetPeers([]transport.Peer{{ID: 1, Name: "n1", Address: listener.Addr()}})
		transporttest.Await(t, want, func() bool { return strings.Contains(caller.Stats()[1].LastError, want) })
	}
}
