package service

import (
	"context"
	"sync"
	"time"

	"github.com/nats-io/nats.go"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/document"
)

const (
	// relayWaiting is how many questions for the cluster's status wait for the answers of members that NATS does not
	// reach; beyond that these are left out.
	relayWaiting = 8
	// relayProbe is how long a member may take to show that NATS reaches it.
	relayProbe = 100 * time.Millisecond
)

// relay answers for members that run and that NATS does not reach from here, when the cluster's status is asked for: it
// asks them the way that Raft goes. [Before there is a leader the members' NATS servers are not connected, and a node that
// ran was shown as one that is down.]
type relay struct {
	s     *Service
	asked chan *nats.Msg
}

func newRelay(s *Service) *relay { return &relay{s: s, asked: make(chan *nats.Msg, relayWaiting)} }

// put takes a question that this node has answered for itself. It does not wait.
func (r *relay) put(msg *nats.Msg) {
	if r.s.cfg.AskPeer == nil || !r.s.mayAnswer(msg.Reply) {
		return
	}
	select {
	case r.asked <- msg:
	default:
	}
}

func (r *relay) run() {
	for {
		select {
		case <-r.s.ctx.Done():
			return
		case msg := <-r.asked:
			r.answer(msg)
		}
	}
}

// answer asks all at once, since most of those that NATS does not reach are down.
func (r *relay) answer(msg *nats.Msg) {
	st := r.s.node.Status()
	var all sync.WaitGroup
	for _, m := range configOf(&st).Members {
		if m.ID == st.ID {
			continue
		}
		all.Go(func() {
			if r.reached(m.Name) {
				return // it has answered
			}
			told := new(coorddv1.NodeStatus)
			if !r.s.askPeer(r.s.ctx, m.ID, statusQuestion, told) || told.GetName() == "" {
				return
			}
			told.ToldBy = r.s.cfg.Name
			if body, err := document.Encode(told, document.IsJSON(document.Normalize(msg.Data))); err == nil {
				_ = r.s.own.Publish(msg.Reply, body) // fails on a closed connection only
			}
		})
	}
	all.Wait()
}

// reached reports whether NATS carries a question to a node, and its answer back.
func (r *relay) reached(name string) bool {
	ctx, cancel := context.WithTimeout(r.s.ctx, relayProbe)
	defer cancel()
	_, err := r.s.probeNode(ctx, name)
	return err == nil
}
