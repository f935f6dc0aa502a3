//go:build unix

package natstest

import (
	"encoding/json"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/coordd/coordd/internal/test/testenv"
)

// statusTimeout is short, so that a paused member does not delay the poll of the next one.
const statusTimeout = 500 * time.Millisecond

// Status decodes a member's status into the given value. Status queries the member as the operator,
// through the member's own NATS server, which needs no route to another node.
func Status(m *testenv.Member, into any) error {
	nc, err := Connect(m.Profile, m.Profile.Operator, m.NATSURL, nats.NoReconnect(), nats.Timeout(statusTimeout))
	if err != nil {
		return err
	}
	defer nc.Close()
	msg, err := nc.Request("coord.node.v1."+m.Name+".status", []byte("{}"), statusTimeout)
	if err != nil {
		return err
	}
	return json.Unmarshal(msg.Data, into)
}

// Leader returns the first member whose status reports it as leader, or nil.
func Leader(members testenv.Members) *testenv.Member {
	for _, m := range members {
		var status struct{ Role string }
		if err := Status(m, &status); err == nil && status.Role == "leader" {
			return m
		}
	}
	return nil
}

// WaitLeader waits until one of the members leads, and returns that member.
func WaitLeader(t testing.TB, members testenv.Members) (leader *testenv.Member) {
	t.Helper()
	testenv.Eventually(t, "a leader", func() bool {
		leader = Leader(members)
		return leader != nil
	})
	return leader
}
