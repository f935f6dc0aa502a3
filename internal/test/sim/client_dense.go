package sim

import (
	"slices"
	"time"

	replicated "github.com/coordd/coordd/internal/machine"
)

// denseNames are the names of the gapless sequences.
var denseNames = []string{"dense/0"}

// reservation is a number of a gapless sequence, reserved for as long as the session lives.
type reservation struct {
	replicated.NumberReply
	name string
}

// mostReserved is the maximum number of concurrent reservations per session.
const mostReserved = 4

// reserve reserves the lowest number of a gapless sequence, and later confirms, returns or abandons
// it.
func (s *clientSession) reserve(name string) {
	if len(s.reservations) >= mostReserved {
		s.settle(s.reservations[0], false)
		return
	}
	c := s.c
	cmd := replicated.Command{Kind: replicated.KindSeqReserve, Namespace: namespace, Name: name}
	s.execute("reserve", cmd, func(r *replicated.Reply) {
		if r.Code == replicated.CodeSeqNotFound {
			s.create(&denseSequence, false)
		}
		if r.Code != replicated.OK {
			return
		}
		x := &reservation{*r.Number, name}
		s.reservations = append(s.reservations, x)
		use := c.rnd.between(time.Millisecond, s.ttl/2)
		switch c.rnd.intn(8) {
		case 0: // abandoned: returned when the session ends
		case 1, 2:
			c.later(use, func() { s.settle(x, true) })
		default:
			c.later(use, func() { s.settle(x, false) })
		}
	})
}

// settle confirms or returns a number. The client stops treating the number as reserved.
func (s *clientSession) settle(x *reservation, giveBack bool) {
	i := slices.Index(s.reservations, x)
	if i < 0 || !s.alive() {
		return
	}
	s.reservations = slices.Delete(s.reservations, i, i+1)
	what := "confirm"
	if giveBack {
		what = "return a number"
	}
	c := s.c
	if c.w.faulty && c.rnd.chance(12) { // wrong fencing token
		s.execute(what, replicated.Command{Kind: replicated.KindSeqConfirm, Namespace: namespace, Name: x.name,
			Body: &replicated.SeqConfirm{Number: x.Number, Fence: x.Fence - 1, GiveBack: giveBack}}, func(*replicated.Reply) {})
	}
	s.execute(what, replicated.Command{Kind: replicated.KindSeqConfirm, Namespace: namespace, Name: x.name,
		Body: &replicated.SeqConfirm{Number: x.Number, Fence: x.Fence, GiveBack: giveBack}}, func(r *replicated.Reply) {
		if r.Code != replicated.OK || giveBack {
			return
		}
		c.w.seen.ids.useDense(c, &x.NumberReply)
	})
	if c.w.faulty && c.rnd.chance(10) { // as a new command, which finds no reservation
		s.execute(what, replicated.Command{Kind: replicated.KindSeqConfirm, Namespace: namespace, Name: x.name,
			Body: &replicated.SeqConfirm{Number: x.Number, Fence: x.Fence, GiveBack: !giveBack}}, func(*replicated.Reply) {})
	}
}
