package peers

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go"
	"google.golang.org/protobuf/proto"

	"github.com/coordd/coordd/internal/protocol/document"
	"github.com/coordd/coordd/pkg/raft"
)

const (
	// proxyQueueSize limits the cluster status requests waiting to be proxied. Further requests are
	// not proxied.
	proxyQueueSize = 64
	// proxyProbeTimeout is how long to wait for a member to respond to a NATS probe.
	proxyProbeTimeout = 100 * time.Millisecond
)

// ProxyStatus responds to a cluster status request on behalf of the members that are unreachable
// over NATS, querying them over the Raft transport. The members' NATS servers are not connected
// before the first election, so running nodes would otherwise appear to be down. It does not block.
func (m *Monitor) ProxyStatus(msg *nats.Msg) {
	if !m.cfg.ValidReplySubject(msg.Reply) {
		return
	}
	select {
	case m.proxyQueue <- msg:
	default:
	}
}

func (m *Monitor) runStatusProxy() {
	// allReachedAt is when every member last responded to a probe. Busy clients request the status
	// often, and share that result for proxyProbeTimeout.
	var allReachedAt time.Time
	for {
		select {
		case <-m.ctx.Done():
			return
		case msg := <-m.proxyQueue:
			// A member that is down prolongs each round, so one round serves all waiting requests.
			batch := []*nats.Msg{msg}
			for range len(m.proxyQueue) {
				batch = append(batch, <-m.proxyQueue)
			}
			began := time.Now()
			if began.Sub(allReachedAt) < proxyProbeTimeout {
				continue
			}
			if allReached := m.proxyBatch(batch); allReached {
				allReachedAt = began
			}
		}
	}
}

// proxyBatch queries all members concurrently, since most members that are unreachable over NATS are
// down.
func (m *Monitor) proxyBatch(batch []*nats.Msg) (allReached bool) {
	st := m.cfg.Node.Status()
	var missed atomic.Bool
	Parallel(EffectiveConfig(&st).Members, func(_ int, member raft.Member) {
		if member.ID == st.ID || m.respondsOverNATS(member.Name) {
			return // the member responds directly
		}
		missed.Store(true)
		ctx, cancel := context.WithTimeout(m.ctx, RequestTimeout)
		defer cancel()
		status, err := m.memberStatus(ctx, &member)
		if err != nil || status.GetName() == "" { // the client reports the member as unreachable
			return
		}
		status.ToldBy = m.cfg.Name
		for _, msg := range batch {
			m.PublishStatus(nats.NewMsg(msg.Reply), status, document.IsJSON(msg.Data))
		}
	})
	return !missed.Load()
}

// respondsOverNATS reports whether a node responds to a probe over NATS.
func (m *Monitor) respondsOverNATS(name string) bool {
	ctx, cancel := context.WithTimeout(m.ctx, proxyProbeTimeout)
	defer cancel()
	_, err := m.ProbeNode(ctx, name)
	return err == nil
}

// PublishStatus sends body, a status or an error, to a client.
func (m *Monitor) PublishStatus(response *nats.Msg, body proto.Message, asJSON bool) {
	data, err := document.Encode(body, asJSON)
	if err != nil {
		m.cfg.Logger.Error("failed to encode status", "error", err)
		return
	}
	response.Data = data
	_ = m.Link.Publish(m.cfg.InternalConn, response) // the caller reports a missing response
}
