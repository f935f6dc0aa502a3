package natsserver

import (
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
