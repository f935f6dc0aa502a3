package node

import (
	"bufio"
	"fmt"
	"io"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
)

// labeledMachine starts each snapshot with a line that Restore ignores. Members with different
// labels encode equal states differently, as members of different releases may.
type labeledMachine struct {
	*fakeMachine
	label *string
}

type labeledView struct {
	SnapshotView
	label string
}

func (m labeledMachine) Snapshot() (SnapshotView, error) {
	view, err := m.fakeMachine.Snapshot()
	return labeledView{view, *m.label}, err
}

func (m labeledMachine) Restore(r io.Reader) error {
	buffered := bufio.NewReader(r)
	if _, err := buffered.ReadString('\n'); err != nil {
		return err
	}
	return m.fakeMachine.Restore(buffered)
}

func (v labeledView) Save(w io.Writer) error {
	if _, err := fmt.Fprintln(w, v.label); err != nil {
		return err
	}
	return v.SnapshotView.Save(w)
}

// resumeCase describes the snapshot of the second leader. The first leader's label is "old".
type resumeCase struct {
	name         string
	label        string
	corruptions  int // number of chunks that are corrupted in transit
	wantRestart  bool
	wantWarnings int
}

func TestSnapshotTransferResumesAtAnotherLeader(t *testing.T) {
	t.Parallel()
	for _, tc := range []resumeCase{
		{name: "equal bytes", label: "old"},
		{name: "different size", label: "longer", wantRestart: true},
		{name: "equal size", label: "new", wantRestart: true},
		{name: "corrupt after the restart", label: "old", corruptions: 2, wantRestart: true, wantWarnings: 1},
	} {
		for _, crash := range []bool{false, true} {
			t.Run(fmt.Sprintf("%s/receiver crashes %t", tc.name, crash), func(t *testing.T) {
				virtual(t, func(t *testing.T) { tc.run(t, crash) })
			})
		}
	}
}

func (tc resumeCase) run(t *testing.T, crash bool) {
	const commands = 500 // about 1 MB
	var log logged
	var labels [4]string // by member ID
	c, first := newClusterWithLeader(t, 3, func(cfg *Config) {
		cfg.StateMachine = labeledMachine{cfg.StateMachine.(*fakeMachine), &labels[cfg.ID]}
		cfg.Logger = hclog.New(&hclog.LoggerOptions{Output: &log})
	})
	labels[first.id] = "old"
	away := c.behind(first, commands)
	second := c.others(first)[0]
	labels[second.id] = tc.label
	must(t, second.Compact(c.ctx()))
	started := c.stores[first.id].List()[0]
	resumed := c.stores[second.id].List()[0]
	if started.Meta.Mark() != resumed.Meta.Mark() {
		t.Fatalf("second snapshot is at %+v, want %+v", resumed.Meta.Mark(), started.Meta.Mark())
	}

	interrupted := make(chan struct{})
	interrupt := sync.OnceFunc(func() {
		c.net.Isolate(away.id)
		close(interrupted)
	})
	first.messenger.set(func(body []byte) []byte {
		if part, err := decodeChunk(body[1:]); err == nil && part.offset > started.Size/2 {
			interrupt()
		}
		return body
	})
	second.messenger.set(func(body []byte) []byte {
		if part, err := decodeChunk(body[1:]); err == nil && len(part.data) > 100 && tc.corruptions > 0 {
			tc.corruptions--
			body = slices.Clone(body)
			body[len(body)/2] ^= 1
		}
		return body
	})
	receiver := c.restart(away)
	select {
	case <-interrupted:
	case <-time.After(time.Minute): // virtual time
		t.Fatalf("first leader sent %d bytes, want more than %d", first.messenger.count(), started.Size/2)
	}
	first.kill()
	if crash {
		receiver.kill()
		receiver = c.restart(receiver)
	}
	c.net.Rejoin(away.id)
	c.leader(second)
	c.agree(commands)

	must(t, receiver.Err())
	must(t, second.Err())
	sent := second.messenger.count()
	if restarted := sent >= resumed.Size; restarted != tc.wantRestart {
		t.Errorf("second leader sent %d of %d bytes: restart is %t, want %t", sent, resumed.Size, restarted, tc.wantRestart)
	}
	if got := log.count("corrupt snapshot;"); got != tc.wantWarnings {
		t.Errorf("transfer logged %d corruption warnings, want %d", got, tc.wantWarnings)
	}
}
