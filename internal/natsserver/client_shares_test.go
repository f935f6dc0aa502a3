package natsserver

import (
	"net"
	"sync/atomic"
	"testing"

	"github.com/nats-io/nats.go"

	"github.com/coordd/coordd/internal/test/testenv"
)

func TestUserCannotUseAllClientConnections(t *testing.T) {
	t.Parallel()
	const limit = 16
	user := func(name string) User {
		return User{Name: name, Password: "secret", Subscribe: []string{">"}, Reads: ReadAccess{Namespaces: []string{name}}}
	}
	s, err := Start(Config{Name: "n1", ClusterName: "c", Listen: "127.0.0.1:0", MaxClients: limit,
		Access: &Access{Users: []User{user("a"), user("b")}}})
	testenv.Must(t, err)
	defer s.Wait()
	defer func() { _ = s.Stop(t.Context()) }()
	connect := func(name string) *nats.Conn {
		nc, err := nats.Connect(s.ClientURL(), nats.UserInfo(name, "secret"), nats.NoReconnect(), nats.Timeout(testenv.Timeout))
		if err != nil {
			return nil
		}
		t.Cleanup(nc.Close)
		testenv.Eventually(t, "the excess to be closed", func() bool { return s.srv.NumClients() <= limit })
		return nc
	}
	oldest := connect("a")
	for range limit {
		connect("a")
	}
	testenv.Eventually(t, "the excess to be closed", func() bool { return s.srv.NumClients() == limit })
	kept := []*nats.Conn{oldest}
	for range limit / 2 {
		kept = append(kept, connect("b"))
	}
	for i, nc := range kept {
		if nc == nil || nc.FlushTimeout(testenv.Timeout) != nil {
			t.Errorf("connection %d is closed, want the oldest of user a and all of user b open", i)
		}
	}
}

func TestClientThatLeavesTooMuchUnreadIsClosed(t *testing.T) {
	t.Parallel()
	var closed atomic.Int64
	// The heap always exceeds this memory limit.
	s, err := Start(Config{Name: "n1", ClusterName: "c", Listen: "127.0.0.1:0", MemoryLimit: 1 << 20,
		Overloaded: func(string) { closed.Add(1) }})
	testenv.Must(t, err)
	defer s.Wait()
	defer func() { _ = s.Stop(t.Context()) }()
	slow, err := net.Dial("tcp", s.srv.Addr().String())
	testenv.Must(t, err)
	defer slow.Close()
	_, err = slow.Write([]byte("CONNECT {}\r\nSUB out 1\r\n"))
	testenv.Must(t, err)
	node, err := s.Connect(ConnOptions{})
	testenv.Must(t, err)
	defer node.Close()
	testenv.Eventually(t, "the subscription", func() bool { return s.Interest("out") })
	for range 64 { // less than the server's own limit for one client
		testenv.Must(t, node.Publish("out", make([]byte, maxPayloadBytes/2)))
	}
	testenv.Eventually(t, "the slow client to be closed", func() bool { return closed.Load() > 0 })
	if err := node.FlushTimeout(testenv.Timeout); err != nil {
		t.Errorf("Flush of the node's connection returned %v, want success", err)
	}
}
