package client

import (
	"testing"

	"github.com/nats-io/nats.go"

	"github.com/coordd/coordd/internal/protocol/verb"
)

func TestAnnouncedVersionEndsAtASignOfRollback(t *testing.T) {
	t.Parallel()
	c := &Client{conn: &conn{reconnectCh: make(chan struct{})}}
	receive := func(key, value string) { c.conn.recordVersion(&nats.Msg{Header: nats.Header{key: {value}}}) }
	for name, test := range map[string]struct {
		event func()
		want  bool
	}{
		"another response": {func() { c.conn.recordVersion(new(nats.Msg)) }, true},
		"a lower limit":    {func() { receive(verb.VersionHeader, "7") }, false},
		"an invalid limit": {func() { receive(verb.VersionHeader, "99999999999") }, false},
		"no responders":    {func() { receive("Status", "503") }, false},
		"a reconnect":      {c.conn.resendAll, false},
	} {
		receive(verb.VersionHeader, "11")
		test.event()
		if got := c.hasVerb(verb.JobGet); got != test.want {
			t.Errorf("hasVerb after %s returned %t, want %t", name, got, test.want)
		}
	}
}
