package machine

import (
	"fmt"
	"strings"
	"testing"
	"time"
)

func TestEntryRepeatsFewLongLists(t *testing.T) {
	t.Parallel()
	const holds, keepalives = 1000, 1000
	r := newRig(t)
	large, other := r.open("large", time.Hour), r.open("other", time.Hour)
	var commands []Command
	for i := range holds {
		r.quiet(large.fill(acquireCommand(fmt.Sprint("a", i), 0)), other.fill(acquireCommand(fmt.Sprint("b", i), 0)))
	}
	for range keepalives {
		commands = append(commands, large.keepaliveCommand())
	}
	data, err := EncodeCommands(append(commands, other.keepaliveCommand()))
	if err != nil {
		t.Fatalf("failed to encode the keepalives: %v", err)
	}
	replies := r.m.Apply(Entry{Index: r.index + 1, Term: r.term, Command: true, Data: data, Audience: knowing(0)}).Replies
	listed := 0
	for i, reply := range replies {
		s := reply.Session
		listed += len(s.Holds)
		first := i == 0 || i == keepalives
		if s.Unlisted || s.Repeated != (len(s.Holds) == 0) || first && len(s.Holds) != holds {
			t.Fatalf("keepalive %d returned %d holds, Unlisted %t and Repeated %t; want all holds, or Repeated "+
				"after the session's first reply", i, len(s.Holds), s.Unlisted, s.Repeated)
		}
	}
	if most := 2*holds + repeatedListings; listed > most {
		t.Errorf("the entry listed %d holds, want at most %d", listed, most)
	}
}

// chain makes p hold the locks 0 to n, and wait for each lock under the previous one. It returns
// the fencing token of lock n.
func (p *peer) chain(n int) (last uint64) {
	for i := n; i >= 0; i-- {
		fence := p.r.quiet(p.fill(acquireCommand(fmt.Sprint(i), 0))).Replies[0].Lock.Fence
		if i == n {
			last = fence
			continue
		}
		p.r.quiet(p.fill(want{wait: noLimit, holding: []uint64{fence}}.of(fmt.Sprint(i + 1))))
	}
	return last
}

func TestDeadlockSearchesOfOneEntryShareABudget(t *testing.T) {
	t.Parallel()
	const length, requests = 400, 500
	r := newRig(t)
	r.apply(Command{Kind: KindFinishUpgrade})
	p, other := r.open("a", time.Hour), r.open("b", time.Hour)
	last := p.chain(length)
	long := want{wait: noLimit, holding: []uint64{last}}
	unrelated := want{wait: noLimit, holding: []uint64{p.lock("unrelated")}}
	own := want{wait: noLimit, holding: []uint64{other.lock("own")}}

	var commands []Command
	for range requests {
		commands = append(commands, p.fill(unrelated.of("0")))
	}
	commands = append(commands, p.fill(long.of(fmt.Sprint(length-3))), p.fill(long.of("1")), other.fill(own.of("own")))
	replies := r.entry(commands...).Replies
	for i, want := range map[int]Code{0: OK, requests: CodeDeadlock, requests + 1: OK, requests + 2: CodeDeadlock} {
		if got := replies[i].Code; got != want {
			t.Errorf("acquire %d of the entry returned %v, want %v", i, got, want)
		}
	}
	cycle := r.want(p.do(long.of("2")), CodeDeadlock).Detail.Cycle // the next entry has a new budget
	if size := len(strings.Join(cycle, "")); size > MaxCycleBytes+100 || !strings.HasSuffix(cycle[len(cycle)-1], " more") {
		t.Errorf("the cycle has %d bytes and ends with %q, want about %d and a count", size, cycle[len(cycle)-1], MaxCycleBytes)
	}
}

// A long queue spends no budget, because the search skips to its head.
func TestDeadlockIsFoundAfterManyNestedWaits(t *testing.T) {
	t.Parallel()
	const waiters = 900
	r := newRig(t)
	r.apply(Command{Kind: KindFinishUpgrade})
	a, b := r.open("a", time.Hour), r.open("b", time.Hour)
	outer, contested := a.lock("outer"), a.lock("contested")
	b.lock("hot")
	b.waits(want{wait: noLimit, holding: []uint64{b.lock("wanted")}}.of("contested"))
	var commands []Command
	for range waiters {
		commands = append(commands, a.fill(want{wait: noLimit, holding: []uint64{outer}}.of("hot")))
	}
	commands = append(commands, a.fill(want{wait: noLimit, holding: []uint64{contested}}.of("wanted")))
	r.want(r.entry(commands...).Replies[waiters], CodeDeadlock)
	if spent := MaxSearchSteps - r.m.entryWork.searches.Steps; spent > 4*waiters {
		t.Errorf("%d acquires took %d search steps, want at most 4 each", waiters, spent)
	}
}
