package natsserver

import (
	"testing"

	"github.com/nats-io/nats.go"

	"github.com/coordd/coordd/internal/protocol/natsconn"
	"github.com/coordd/coordd/internal/test/testenv"
)

func TestLookupRespondsOnlyToOwnInbox(t *testing.T) {
	t.Parallel()
	s, err := Start(Config{Name: "n1", ClusterName: "c", Listen: "127.0.0.1:0", Access: &Access{Users: []User{
		{Name: "a", Password: "secret", Subscribe: []string{InboxPrefix("a") + ".>"}}}}})
	testenv.Must(t, err)
	defer func() { testenv.Must(t, s.Stop(t.Context())) }()
	node, err := s.Connect(ConnOptions{})
	testenv.Must(t, err)
	defer node.Close()
	responses, err := node.SubscribeSync("*.*.response")
	testenv.Must(t, err)
	testenv.Must(t, node.Flush())
	nc, err := nats.Connect(s.ClientURL(), nats.UserInfo("a", "secret"), nats.Timeout(testenv.Timeout))
	testenv.Must(t, err)
	defer nc.Close()
	const own = "_INBOX.a.response"
	for _, reply := range []string{"coord.v1.response", "_INBOX.ab.response", own} {
		testenv.Must(t, nc.PublishRequest(natsconn.NamespacesSubject("a"), reply, nil))
	}
	first, err := responses.NextMsg(testenv.Timeout)
	testenv.Must(t, err)
	if first.Subject != own {
		t.Errorf("the first response went to %s, want %s", first.Subject, own)
	}
}
