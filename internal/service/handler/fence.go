package handler

import (
	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/machine"
	"github.com/coordd/coordd/internal/protocol/verb"
)

func init() {
	bindCommand(verb.FenceAdvance, machine.KindFenceAdvance, buildFenceAdvance, replyFenceAdvance).withView()
}

func buildFenceAdvance(_ operation, m *coorddv1.FenceAdvanceRequest) (machine.Body, *coorddv1.Error) {
	if m.Above == 0 {
		return nil, BadRequest("above is required; pass a value that exceeds the tokens of the old lock service")
	}
	clock, bad := parseCallerClock(m.Clock)
	if bad != nil {
		return nil, bad
	}
	return &machine.FenceAdvance{Above: m.Above, Clock: clock, Confirm: m.Confirm}, nil
}

func replyFenceAdvance(op operation, r *machine.Reply) *coorddv1.FenceAdvanceReply {
	return &coorddv1.FenceAdvanceReply{Index: r.Index, Fence: op.view.Fence()}
}
