package handler

import (
	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/machine"
	"github.com/coordd/coordd/internal/protocol/verb"
)

func init() {
	bindCommand(verb.ElectionCampaign, machine.KindLockAcquire, buildCampaign, replyAcquire)
	bindCommand(verb.ElectionProclaim, machine.KindElectionProclaim, buildProclaim, replyProclaim)
	bindCommand(verb.ElectionResign, machine.KindLockRelease, buildRelease, replyRelease)
	bindCommand(verb.ElectionHandOver, machine.KindLockHandOver, buildHandOver, replyHandOver)
	bindRead(verb.ElectionObserve, readObserve)
}

// buildCampaign converts a campaign to an acquire: an election is a lock whose holder has a value.
func buildCampaign(_ operation, m *coorddv1.ElectionCampaignRequest) (machine.Body, *coorddv1.Error) {
	body := &machine.Acquire{Mode: machine.Exclusive, Value: m.Value}
	return body, fillTerms(body, m, body.Check)
}

func buildProclaim(_ operation, m *coorddv1.ElectionProclaimRequest) (machine.Body, *coorddv1.Error) {
	if m.Fence == 0 {
		return nil, BadRequest("fence is required; use the fencing token from the grant")
	}
	return &machine.Proclaim{Fence: m.Fence, Value: m.Value}, checkFailure(machine.CodeTooLarge,
		machine.CheckValue(m.Value))
}

func replyProclaim(_ operation, r *machine.Reply) *coorddv1.ElectionProclaimReply {
	return &coorddv1.ElectionProclaimReply{Index: r.Index}
}

// readObserve returns an election's leader. It ignores a holder in lock-delay, which has already
// lost leadership.
func readObserve(
	op operation, v machine.Reader, _ *coorddv1.ElectionObserveRequest,
) (*coorddv1.ElectionObserveReply, *coorddv1.Error) {
	l, _ := v.LockRef(op.ns, op.name)
	m := &coorddv1.ElectionObserveReply{Index: v.Index(), Campaigning: uint64(l.Waiting())}
	for _, h := range l.Holders() {
		if !h.Delayed {
			m.Leader = &coorddv1.ElectionLeader{
				Session:  h.Session,
				Owner:    h.Owner,
				Value:    h.Value,
				Fence:    h.Fence,
				Since:    h.Since,
				Metadata: h.Metadata,
			}
			break
		}
	}
	return m, nil
}
