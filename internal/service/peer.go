package service

import (
	"context"
	"fmt"
	"time"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/document"
	"github.com/coordd/coordd/pkg/raft"
	"google.golang.org/protobuf/proto"
)

// askPeerTimeout bounds a question to one member.
const askPeerTimeout = 300 * time.Millisecond

// Members ask each other two things besides NATS, over the transport that carries Raft: whether NATS reaches them and they have
// caught up, and their status. A question is its version and its kind; a node of an older version refuses what it does not know.
var healthQuestion, statusQuestion = []byte{1, 'h'}, []byte{1, 's'}

// AnswerPeer answers a message of another member: the node's OnRequest.
func (s *Service) AnswerPeer(_ context.Context, _ raft.MemberID, body []byte) ([]byte, error) {
	switch string(body) {
	case string(healthQuestion):
		says := &coorddv1.ProbeReply{Name: s.cfg.Name, Healthy: s.prober.healthy()}
		if st := s.node.Status(); !st.Ready || st.Recovering {
			says.CatchingUp = proto.Bool(true)
		}
		return document.Encode(says, false)
	case string(statusQuestion):
		return document.Encode(s.Status(), false)
	}
	return nil, fmt.Errorf("service: %s does not know this request of %d bytes", s.cfg.Name, len(body))
}

// askPeer asks a member a question; false: there is no answer.
func (s *Service) askPeer(ctx context.Context, id raft.MemberID, question []byte, answer proto.Message) bool {
	if s.cfg.AskPeer == nil {
		return false
	}
	ctx, cancel := context.WithTimeout(ctx, askPeerTimeout)
	defer cancel()
	body, err := s.cfg.AskPeer(ctx, id, question)
	return err == nil && proto.Unmarshal(body, answer) == nil // a newer member may say more
}
