package node

import (
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/coordd/coordd/pkg/raft"
)

// TestRemovedMembersRestartWithLastMember removes two of three members before either learns that
// its removal is committed. The last member accepts both at startup, until it is the leader again.
func TestRemovedMembersRestartWithLastMember(t *testing.T) {
	virtual(t, func(t *testing.T) {
		c, last := newClusterWithLeader(t, 3)
		c.ready()
		gone := c.others(last)
		for _, m := range gone {
			removal := last.Status().Last + 1
			c.net.SetDrop(last.id, m.id, func(msg raft.Message) bool { return msg.Commit >= removal })
			must(t, last.RemoveMember(c.ctx(), m.id))
			time.Sleep(time.Second) // virtual time: the member stores its removal
			m.kill()
		}
		last.kill()
		log := &logged{}
		c.change = func(cfg *Config) {
			if cfg.ID == gone[0].id {
				cfg.Logger = hclog.New(&hclog.LoggerOptions{Output: log})
			}
		}
		for _, m := range append(gone, last) {
			c.restart(m)
		}
		time.Sleep(time.Minute) // virtual time
		for _, m := range gone {
			s := c.nodes[m.id].Status()
			if !strings.Contains(strings.Join(s.RefusedBy, ""), "it was removed") {
				t.Errorf("%s reports the rejections %q after its restart, want its removal", s.Name, s.RefusedBy)
			}
		}
		if got := log.count("role changed"); got > 3 {
			t.Errorf("the removed node logged %d role changes in a minute, want at most 3", got)
		}
	})
}
