package client

import (
	"strconv"

	"github.com/nats-io/nats.go"

	"github.com/coordd/coordd/internal/protocol/verb"
)

func init() {
	verb.AnnouncedTo = func(operator any) uint32 { return operator.(*Operator).c.conn.versionLimit.Load() }
}

// hasVerb reports whether the cluster is known to have a verb, which then needs no probe.
func (c *Client) hasVerb(v *verb.Spec) bool { return c.conn.versionLimit.Load() >= v.Since }

// recordVersion keeps the version limit that a response announces. A request without a responder may
// have met an earlier release after a rollback, so the limit then becomes unknown.
func (cn *conn) recordVersion(m *nats.Msg) {
	text := m.Header.Get(verb.VersionHeader)
	if text == "" && !noResponders(m) {
		return
	}
	limit, err := strconv.ParseUint(text, 10, 32)
	if err != nil {
		limit = 0
	}
	cn.versionLimit.Store(uint32(limit))
}
