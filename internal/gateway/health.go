package gateway

import (
	"encoding/json"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/coordd/coordd/internal/protocol/document"
)

// NodeHealth is a node's knowledge of the leader and of its own authentication settings.
type NodeHealth struct {
	HasLeader     bool
	HadLeader     bool          // at any time since the node started
	LeaderContact time.Duration // the time since the last contact, if HadLeader is set
	HasUsers      bool
	Stalled       bool // entries are waiting, and none has committed for a long time
}

// healthResponse is public, so it reveals no more about the cluster than /readyz does.
type healthResponse struct {
	State         string          `json:"state"`
	LeaderContact json.RawMessage `json:"leader_contact,omitempty"`
	Login         bool            `json:"login"`
}

// health responds from memory, so that a caller learns of an outage without waiting for a timeout.
func health(c *call) (err error) {
	h := NodeHealth{HasLeader: true}
	if c.g.cfg.Health != nil {
		h = c.g.cfg.Health()
	}
	response := healthResponse{State: "SERVING", Login: h.HasUsers || !c.g.tokens.Load().empty()}
	switch {
	case c.g.noQuorum():
		response.State = "NO_QUORUM"
	case !h.HasLeader:
		response.State = "ELECTING"
	case c.g.cfg.CutOff != nil && c.g.cfg.CutOff():
		response.State = "PARTITIONED"
	case h.Stalled:
		response.State = "STALLED"
	}
	if h.HadLeader {
		response.LeaderContact, err = document.From(durationpb.New(h.LeaderContact.Round(time.Millisecond)))
		if err != nil {
			return err
		}
	}
	return c.respond(response)
}
