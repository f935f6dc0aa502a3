package service

import (
	"strings"
	"testing"

	"github.com/coordd/coordd/internal/machine"
)

// How to speak to a session is remembered as long as it lives, and not because somebody asks what became of it.
func TestTheFormatOfASessionThatIsOverIsForgotten(t *testing.T) {
	t.Parallel()
	m := machine.New()
	var f formats
	f.reset()
	ask := func(index uint64, c machine.Command) {
		t.Helper()
		data, err := machine.EncodeCommands([]machine.Command{c})
		check(t, err)
		r := m.Apply(machine.Entry{Index: index, Command: true, Data: data})
		if r.Err != nil || r.Replies[0].Code != machine.OK {
			t.Fatal(r.Err, r.Replies)
		}
		f.learn(&call{cmds: []machine.Command{c}, replies: r.Replies})
	}
	take := machine.Command{Kind: machine.KindLockTake, Namespace: "n", Name: "x", Secret: machine.SecretHash{1},
		Body: &machine.Take{TTL: machine.MinTTL, Nonce: []byte("n"), Remember: 1, Acquire: machine.Acquire{Mode: machine.Exclusive}}}
	ask(1, take)
	if len(f.protobuf) != 1 {
		t.Error("its format is not known")
	}
	ask(2, machine.Command{Kind: machine.KindSessionClose, Namespace: "n", Session: 1, Secret: take.Secret})
	ask(3, take)
	if len(f.protobuf) != 0 {
		t.Errorf("%d sessions are remembered, and there is none", len(f.protobuf))
	}
}

func TestATakeWaitsForTheEndOfARollingUpgrade(t *testing.T) {
	t.Parallel()
	b := newBench(t, Limits{}, Timing{})
	b.node.version.Store(4)
	if o := b.ask("lock.take.x", `{}`); o.Code() != "BUSY" || !strings.Contains(o.Object("error").Str("message"), "until all members of the cluster are upgraded") {
		t.Errorf("%v", o)
	}
}
