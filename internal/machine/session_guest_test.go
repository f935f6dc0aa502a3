package machine

import (
	"bytes"
	"errors"
	"reflect"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/coordd/coordd/internal/protocol/version"
)

// guestSeq allocates a guest seq in the peer's session.
func (p *peer) guestSeq() uint64 {
	p.r.t.Helper()
	c := p.withSeq(GuestSeq, Command{})
	detail := p.r.want(p.r.apply(c.GuestRequest()), CodeWindowFull).Detail
	text := detail.Text // released clients parse the text
	seq, err := strconv.ParseUint(text[strings.LastIndexByte(text, ' ')+1:], 10, 64)
	if err != nil || seq <= GuestSeq {
		p.r.t.Fatalf("no guest seq in %q", text)
	}
	if detail.Seq != seq {
		p.r.t.Fatalf("guest request: Detail.Seq = %d, want %d", detail.Seq, seq)
	}
	return seq
}

func (p *peer) session() *session {
	s, _ := p.r.m.sessions.Get(p.id)
	return s
}

func TestSessionGuestCommandsExecuteOnce(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	p := r.open("a", time.Hour)
	r.want(p.do(Command{Kind: KindSeqCreate, Name: "n", Body: &SeqCreate{}}), OK)
	draw := allocCommand("n", 1, 0)
	var sent []Command
	var got []Reply
	for i := range Window + 10 {
		c := p.withSeq(p.guestSeq(), draw)
		sent, got = append(sent, c), append(got, r.want(r.apply(c), OK))
		if lo := got[i].Range.Lo; lo != int64(i+1) {
			t.Fatalf("guest %d got number %d", i, lo)
		}
	}
	for i, c := range sent {
		if again := r.apply(c); i < 10 {
			r.want(again, CodeRequestStale)
		} else if !reflect.DeepEqual(again, got[i]) {
			t.Fatalf("the retry of guest %d got %+v, want %+v", i, again, got[i])
		}
	}
	if n := p.session().guestReplies.len(); n != Window {
		t.Errorf("%d guest replies are stored", n)
	}
	p.ack = 1
	r.want(r.apply(p.withSeq(GuestSeq+Window+11, draw)), CodeWindowFull) // not allocated
}

func TestSessionGuestsLeaveOwnerWindowUnchanged(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	p := r.open("a", time.Hour)
	fence := p.lock("x")
	p.ack = 0 // for an owner's command, ack 0 would acknowledge all lower seqs
	r.want(r.apply(p.withSeq(p.guestSeq(), releaseCommand("x", fence))), OK)
	r.want(r.apply(p.withSeq(p.guestSeq(), cancelCommand("x", p.guestSeq()))), OK)
	if s := p.session(); s.floor != 1 || s.highest != 1 || s.replies.len() != 0 {
		t.Errorf("floor %d, highest %d, %d replies", s.floor, s.highest, s.replies.len())
	}
	p.release("y", p.lock("y"))
	if _, kept := r.m.ticket(p.id, 1); kept {
		t.Error("the ticket that a guest ended outlives the owner's next commands")
	}
}

func TestSessionGuestTicketsAreForgotten(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	p := r.open("a", time.Hour)
	acquire := p.withSeq(p.guestSeq(), acquireCommand("x", 0))
	fence := r.want(r.apply(acquire), OK).Lock.Fence
	r.want(r.apply(p.withSeq(p.guestSeq(), releaseCommand("x", fence))), OK)
	r.want(r.apply(acquire), CodeNotHeld)
	for range Window {
		p.guestSeq()
	}
	r.want(r.apply(acquire), CodeRequestStale)
}

func TestSessionGuestsRequireNewFormats(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	p := r.open("a", time.Hour)
	p.ack = 1
	c := p.withSeq(GuestSeq, releaseCommand("x", 1))
	if text := r.want(r.apply(c), CodeWindowFull).Detail.Text; !c.RequestsGuestSeq() || !strings.HasSuffix(text, " 1") || r.m.snapshotVersion() != defaultSnapshotVersion {
		t.Errorf("in an old entry: %q, snapshot version %d", text, r.m.snapshotVersion())
	}
	if _, err := EncodeCommandsAs(version.V020, []Command{c.GuestRequest()}); !errors.Is(err, ErrVersion) {
		t.Errorf("encoded for old members: %v", err)
	}
	r.want(r.apply(p.withSeq(p.guestSeq(), releaseCommand("x", 1))), CodeNotHeld)
	var b bytes.Buffer
	if err := r.m.Live().Save(&b); err != nil {
		t.Fatal(err)
	}
	restored, err := Restore(&b)
	if err != nil {
		t.Fatal(err)
	}
	s, _ := restored.sessions.Get(p.id)
	if r.m.snapshotVersion() != 6 || s.guests != 1 || !reflect.DeepEqual(s.guestReplies.all(), p.session().guestReplies.all()) {
		t.Errorf("snapshot version %d restores %d guests and %d replies", r.m.snapshotVersion(), s.guests, s.guestReplies.len())
	}
}
