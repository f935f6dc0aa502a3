package node

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/coordd/coordd/pkg/raft"
)

type panickingMachine struct{}

func (panickingMachine) Apply(e raft.Entry) (any, error) {
	if e.Kind == raft.EntryCommand {
		panic("broken")
	}
	return nil, nil
}

func wantPanicAsFailure(t *testing.T, m *member) {
	t.Helper()
	<-m.Done()
	if err := m.Alive(t.Context()); err == nil || !strings.Contains(err.Error(), "panic: broken") {
		t.Errorf("Alive returned %v, want the panic", err)
	}
}

func TestStateMachinePanicStopsOnlyTheNode(t *testing.T) {
	virtual(t, func(t *testing.T) {
		c, l := newClusterWithLeader(t, 1, func(cfg *Config) { cfg.StateMachine = panickingMachine{} })
		if _, err := l.Propose(c.ctx(), []byte("x")); !errors.Is(err, errAbandoned) {
			t.Errorf("Propose returned %v, want an unknown outcome", err)
		}
		wantPanicAsFailure(t, l)
	})
}

func TestLoopPanicStopsOnlyTheNode(t *testing.T) {
	virtual(t, func(t *testing.T) {
		c, l := newClusterWithLeader(t, 3)
		result := make(chan error, 1)
		l.in.call(func(time.Duration) { // the next turn receives both inputs
			l.Submit([]byte("x"), func(_ Result, err error) { result <- err })
			l.in.call(func(time.Duration) { panic("broken") })
		})
		if err := <-result; !errors.Is(err, errAbandoned) {
			t.Errorf("Submit returned %v, want an unknown outcome", err)
		}
		wantPanicAsFailure(t, l)
		c.propose(c.leader(c.others(l)...), "after")
	})
}
