package client

import (
	"errors"
	"fmt"
	"sync"
	"testing"
	"time"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/machine"
	"github.com/coordd/coordd/internal/protocol/session"
	"github.com/coordd/coordd/internal/protocol/verb"
	"github.com/coordd/coordd/internal/protocol/version"
	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/internal/test/testenv/inproc"
	"github.com/coordd/coordd/pkg/raft/node"
)

// hostAt returns a session in a single-member cluster with the given command version.
func hostAt(t *testing.T, version uint32) (*Operator, *Session, SessionRef) {
	t.Helper()
	m := inproc.New(t, inproc.Config{NoListen: true, Node: func(c *node.Config) { c.Version = version }}).Members[0]
	testenv.Eventually(t, "a leader", func() bool { return m.Service.Serving() && m.Node.ClusterVersion() == version })
	c := connectTo(t, m.InProcess)
	s, err := c.NewSession(t.Context())
	check(t, err)
	return c.Operator(), s, SessionRef{Session: s.ID(), Secret: s.Token().Secret}
}

// countDownIn counts a latch down by one in a session and returns the remaining count.
func countDownIn(t *testing.T, o *Operator, in SessionRef) (uint64, error) {
	var r coorddv1.LatchReply
	err := o.ExecuteIn(t.Context(), in, "latch.count-down", "l", &coorddv1.LatchCountDownRequest{}, &r)
	return r.GetCount(), err
}

func TestExecuteInRunsEqualCommandsOnceEach(t *testing.T) {
	if session.GuestSeq != machine.GuestSeq {
		t.Error("the client and the machine disagree about GuestSeq")
	}
	const guests = 8
	// Without guest seqs, the owner must stay below the half of its window that the guests borrow.
	for limit, each := range map[uint32]uint64{version.V030: 160, version.V020: 12} {
		bubble(t, func(t *testing.T) {
			o, s, in := hostAt(t, limit)
			total := (guests + 1) * each
			check(t, s.execute(t.Context(), verb.LatchSet, "l", &coorddv1.LatchSetRequest{Count: total + 2}, new(coorddv1.LatchReply)))
			var wg sync.WaitGroup
			for range guests {
				wg.Go(func() {
					for range each {
						if _, err := countDownIn(t, o, in); err != nil {
							t.Errorf("version %d, guest: %v", limit, err)
							return
						}
					}
				})
			}
			for range each {
				if err := s.execute(t.Context(), verb.LatchCountDown, "l", &coorddv1.LatchCountDownRequest{}, new(coorddv1.LatchReply)); err != nil {
					t.Errorf("version %d, owner: %v", limit, err)
				}
			}
			wg.Wait()
			if left, err := countDownIn(t, o, in); err != nil || left != 1 {
				t.Errorf("version %d: the count is %d, want 1: %v", limit, left, err)
			}
		})
	}
}

func TestExecuteInNeverLosesAProclamation(t *testing.T) {
	for _, limit := range []uint32{version.V030, version.V020} {
		bubble(t, func(t *testing.T) {
			o, s, in := hostAt(t, limit)
			l, err := s.TryLock(t.Context(), "e")
			check(t, err)
			for i := range 600 {
				value := fmt.Sprint(i % 2)
				err := o.ExecuteIn(t.Context(), in, "election.proclaim", "e", &coorddv1.ElectionProclaimRequest{Fence: l.Fence(), Value: []byte(value)}, new(coorddv1.ElectionProclaimReply))
				if limit < version.V030 && i > 400 && errors.Is(err, ErrBusy) {
					return // the borrowed seqs are exhausted
				}
				check(t, err)
				var r coorddv1.ElectionObserveReply
				check(t, o.Ask(t.Context(), "election.observe", "e", &coorddv1.ElectionObserveRequest{}, &r))
				if got := string(r.GetLeader().GetValue()); got != value {
					t.Fatalf("version %d: after proclamation %d the value is %q", limit, i, got)
				}
			}
		})
	}
}

func TestExecuteInSurvivesLostAndLateResponses(t *testing.T) {
	bubble(t, func(t *testing.T) {
		r := newRig(t)
		c := r.connect(t, WithTimeout(defaultTimeout))
		s, err := c.NewSession(t.Context())
		check(t, err)
		check(t, s.execute(t.Context(), verb.LatchSet, "l", &coorddv1.LatchSetRequest{Count: 9}, new(coorddv1.LatchReply)))
		lost := Fate{DropReply: true}
		r.Script(inTurn("latch.count-down", lost, Fate{Twice: true}, lost, Fate{Delay: 2 * time.Second}, Fate{Twice: true}, Fate{}))
		for _, want := range []uint64{8, 7} {
			if left, err := countDownIn(t, c.Operator(), SessionRef{Session: s.ID(), Secret: s.Token().Secret}); err != nil || left != want {
				t.Errorf("the count is %d, want %d: %v", left, want, err)
			}
		}
	})
}
