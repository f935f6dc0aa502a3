package service

import (
	"testing"

	"github.com/coordd/coordd/internal/machine"
)

func TestGuestDoesNotChangeEventFormat(t *testing.T) {
	t.Parallel()
	var f formats
	f.reset()
	f.learn(&call{cmds: []machine.Command{{Session: 1, Seq: machine.GuestSeq + 1}}, replies: make([]machine.Reply, 1)})
	if len(f.protobuf) > 0 {
		t.Error("a guest's protobuf command switched the owner's events from JSON")
	}
}
