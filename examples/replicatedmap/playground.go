package main

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/coordd/coordd/pkg/raft"
	"github.com/coordd/coordd/pkg/raft/node"
)

const (
	// counterKey is the key that the leader increments.
	counterKey = "playground/counter"
	// reportInterval is the interval between checks for missing members.
	reportInterval = 500 * time.Millisecond
)

// startPlayground starts the goroutines that make the cluster easy to watch and to restart. A real
// service needs none of them.
func (m *member) startPlayground(s *settings) {
	ctx, cancel := context.WithCancel(context.Background())
	m.cancel = cancel
	m.background.Go(func() { m.reportProblems(ctx) })
	if s.writeInterval > 0 {
		m.background.Go(func() { every(ctx, s.writeInterval, func() { m.incrementCounter(ctx) }) })
	}
	if s.autoReplace {
		m.background.Go(func() { m.replaceRestarted(ctx) })
	}
}

// every calls f at each interval until ctx is canceled.
func every(ctx context.Context, interval time.Duration, f func()) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-time.After(interval):
			f()
		}
	}
}

// incrementCounter writes the counter's next value if this member is the leader, so that every
// terminal shows replication. A leader has applied all earlier terms, so its local value is current.
func (m *member) incrementCounter(ctx context.Context) {
	if m.node.LeadershipContext().Err() != nil {
		return
	}
	value, _ := m.state.Get(counterKey)
	count, _ := strconv.Atoi(string(value)) // a missing or invalid value restarts the count
	next := putCommand{Key: counterKey, Value: []byte(strconv.Itoa(count + 1))}
	if _, _, err := m.state.put.Propose(ctx, m.node, next); err != nil && ctx.Err() == nil {
		m.printer.printf("failed to write %s: %v", counterKey, err)
	}
}

// reportProblems prints each problem that lasts for two checks, once.
func (m *member) reportProblems(ctx context.Context) {
	var previous, printed string
	every(ctx, reportInterval, func() {
		problem := m.problem(ctx)
		if problem == previous && problem != printed && ctx.Err() == nil {
			printed = problem
			if problem != "" {
				m.printer.printf("%s", problem)
			}
		}
		previous = problem
	})
}

// problem describes what keeps the cluster from being complete, or returns "".
func (m *member) problem(ctx context.Context) string {
	s := m.node.Status()
	members := activeConfiguration(&s).Members
	switch {
	case len(s.Awaited) > 0:
		return describeBootstrap(s.Awaited)
	case s.Blank && len(members) > 0:
		return "this member's log is empty, but the cluster already exists: waiting for the leader to replace this member. " +
			"If the other members have no quorum, restart all members without their state"
	case s.Leader == 0 && len(s.RefusedBy) > 0:
		return "rejected by " + s.RefusedBy[0]
	case s.Blank || s.Removed:
		return s.Joining
	}
	missing := m.unreachable(ctx, members)
	if len(missing) == 0 {
		return ""
	}
	return fmt.Sprintf("%d of %d members are reachable; missing: %s",
		len(members)-len(missing), len(members), namesOf(missing))
}

func describeBootstrap(awaited []node.Awaited) string {
	var missing []string
	for _, a := range awaited {
		if a.Refusal != "" {
			a.Name += " (" + a.Refusal + ")"
		}
		missing = append(missing, a.Name)
	}
	return "a new cluster needs all members for its first election; missing: " + strings.Join(missing, ", ")
}

// unreachable probes the members concurrently and returns those that do not respond.
func (m *member) unreachable(ctx context.Context, members []raft.Member) []raft.Member {
	missing := make([]raft.Member, len(members))
	var probes sync.WaitGroup
	for i, o := range members {
		probes.Go(func() {
			if !m.node.Answers(ctx, o.ID) {
				missing[i] = o
			}
		})
	}
	probes.Wait()
	return slices.DeleteFunc(missing, func(o raft.Member) bool { return o.ID == 0 })
}
