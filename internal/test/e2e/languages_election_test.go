//go:build e2e

package e2e

import (
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"syscall"
	"testing"

	"github.com/coordd/coordd/internal/test/testenv"
)

// faultyCandidate is the owner name of a Go candidate that ignores the loss of its leadership.
const faultyCandidate = "faulty"

var errTwoLeaders = errors.New("two leaders")

// TestClientsElection runs one election with a candidate and an observer for each client. Nodes are
// killed, and leaders and waiting candidates are paused past their TTL.
func TestClientsElection(t *testing.T) {
	t.Parallel()
	c := newCluster(t, buildBinary(t), 3)
	c.start(c.Members...)
	e := runElection(c, allClientKinds)

	// The same check must detect a candidate that keeps leading after its pause.
	faulty := e.addCandidate(goClient, faultyCandidate)
	e.pauseLeader(faulty)
	e.await("the check to report two leaders", func() bool { return errors.Is(e.check(), errTwoLeaders) })
}

// runElection injects the faults and checks the history.
func runElection(c *cluster, kinds []clientKind) *mixedElection {
	e := &mixedElection{cluster: c, dir: c.t.TempDir(), terms: map[uint64]*leaderTerm{}}
	for _, kind := range kinds {
		e.addCandidate(kind, string(kind))
	}
	for i, p := range e.candidates {
		fence := e.pauseLeader(p)
		e.await(p.owner+" to stop leading", func() bool { return e.terms[fence].ended })
		if i%2 == 0 {
			c.changeLeader(true)
		}
	}
	e.pauseWaiters()
	c.restartNodes(c.Members...)
	for _, p := range e.candidates {
		e.rotateTo(p)
	}
	e.awaitObservers()

	e.mu.Lock()
	defer e.mu.Unlock()
	testenv.Must(c.t, e.check())
	for _, p := range e.candidates {
		c.t.Logf("%s led %d of %d terms and observed %d changes", p.owner, p.terms, len(e.terms), len(p.observed))
	}
	return e
}

// mixedElection collects the events that testdata/clients/candidate.py describes.
type mixedElection struct {
	*cluster
	dir        string
	candidates []*candidateProcess

	mu     sync.Mutex
	terms  map[uint64]*leaderTerm // by fencing token
	latest uint64                 // highest fencing token in terms
	errs   []error
}

type candidateProcess struct {
	*child
	owner    string
	terms    int
	observed []observedLeader
}

// leaderTerm is the interval, on the host's monotonic clock, in which a leadership was valid
// according to its client.
type leaderTerm struct {
	leader      *candidateProcess
	first, last int64
	ended       bool
}

type observedLeader struct {
	fence        uint64
	owner, value string
}

func (e *mixedElection) addCandidate(kind clientKind, owner string) *candidateProcess {
	k := task{Role: "client-candidate", Name: "scheduler", Owner: owner, File: e.dir}
	p := &candidateProcess{child: e.startProgram(kind, k, k.Name, k.Owner, k.File), owner: owner}
	e.candidates = append(e.candidates, p)
	go func() {
		for p.out.Scan() {
			e.record(p, p.out.Text())
		}
	}()
	return p
}

func (e *mixedElection) record(p *candidateProcess, line string) {
	e.mu.Lock()
	defer e.mu.Unlock()
	var (
		fence uint64
		at    int64
		seen  observedLeader
	)
	switch {
	case scans(line, "leading %d %d", &fence, &at):
		if e.terms[fence] == nil {
			e.terms[fence] = &leaderTerm{leader: p, first: at}
			e.latest = max(e.latest, fence)
			p.terms++
		}
		if other := e.terms[fence].leader; other != p {
			e.errs = append(e.errs, fmt.Errorf("%w: %s and %s share fence %d", errTwoLeaders, other.owner, p.owner, fence))
		}
		e.terms[fence].last = at
	case scans(line, "ended %d", &fence):
		if term := e.terms[fence]; term != nil {
			term.ended = true
		}
	case scans(line, "observed %d %s %s", &seen.fence, &seen.owner, &seen.value):
		p.observed = append(p.observed, seen)
	default:
		e.errs = append(e.errs, fmt.Errorf("unexpected output of %s: %s", p.owner, line))
	}
}

// scans reports whether line matches format, and stores the fields.
func scans(line, format string, fields ...any) bool {
	_, err := fmt.Sscanf(line, format, fields...)
	return err == nil
}

// await polls cond with the mutex held. The test fails if a candidate exits.
func (e *mixedElection) await(what string, cond func() bool) {
	e.t.Helper()
	testenv.Eventually(e.t, what, func() bool {
		for _, p := range e.candidates {
			if !p.proc.Running() {
				e.t.Fatalf("%s exited: %v\n%s", p.owner, p.wait(), p.err)
			}
		}
		e.mu.Lock()
		defer e.mu.Unlock()
		return cond()
	})
}

func (e *mixedElection) resign(fence uint64) {
	testenv.Must(e.t, os.WriteFile(filepath.Join(e.dir, fmt.Sprint(fence)), nil, 0o600))
}

// rotateTo makes leaders resign until p starts a new term, and returns that term's fencing token.
func (e *mixedElection) rotateTo(p *candidateProcess) (fence uint64) {
	e.t.Helper()
	e.mu.Lock()
	before := e.latest
	e.mu.Unlock()
	e.await(p.owner+" to lead", func() bool {
		if fence = e.latest; fence > before && e.terms[fence].leader == p {
			return true
		}
		e.resign(fence)
		return false
	})
	return fence
}

// awaitObservers waits until every observer has reported the value that the leader proclaimed.
func (e *mixedElection) awaitObservers() {
	e.t.Helper()
	for _, p := range e.candidates {
		e.await(p.owner+" to observe the leader", func() bool {
			return slices.Contains(p.observed, observedLeader{e.latest, e.terms[e.latest].leader.owner, "proclaimed"})
		})
	}
}

// pauseLeader makes p the leader and pauses it until another candidate leads. It returns the
// fencing token of the interrupted term.
func (e *mixedElection) pauseLeader(p *candidateProcess) (fence uint64) {
	e.t.Helper()
	for leads := false; !leads; { // on a busy host a lease can expire without a pause
		fence = e.rotateTo(p)
		e.awaitObservers()
		e.mu.Lock()
		leads = e.latest == fence
		e.mu.Unlock()
	}
	testenv.Must(e.t, p.proc.Signal(syscall.SIGSTOP))
	e.await("a successor of "+p.owner, func() bool { return e.terms[e.latest].leader != p })
	testenv.Must(e.t, p.proc.Signal(syscall.SIGCONT))
	return fence
}

// pauseWaiters pauses all candidates but one until that one leads again. The others then resume
// with grants that have expired.
func (e *mixedElection) pauseWaiters() {
	e.t.Helper()
	running, paused := e.candidates[0], e.candidates[1:]
	e.rotateTo(running)
	for _, p := range paused {
		testenv.Must(e.t, p.proc.Signal(syscall.SIGSTOP))
	}
	e.rotateTo(running)
	for _, p := range paused {
		testenv.Must(e.t, p.proc.Signal(syscall.SIGCONT))
	}
	e.awaitObservers()
}

// check verifies that terms follow each other in fencing token order without overlap, and that
// observers reported leaders and values in that order. The caller must hold the mutex.
func (e *mixedElection) check() error {
	errs := slices.Clone(e.errs)
	fences := slices.Sorted(maps.Keys(e.terms))
	for i := 1; i < len(fences); i++ {
		if a, b := e.terms[fences[i-1]], e.terms[fences[i]]; a.last >= b.first {
			errs = append(errs, fmt.Errorf("%w: %s led with fencing token %d until %d, and %s with fencing token %d from %d",
				errTwoLeaders, a.leader.owner, fences[i-1], a.last, b.leader.owner, fences[i], b.first))
		}
	}
	for _, p := range e.candidates {
		var previous observedLeader
		for _, seen := range p.observed {
			proclaimed := seen.fence == previous.fence && previous.value == "elected" && seen.value == "proclaimed"
			if seen.fence <= previous.fence && !proclaimed {
				errs = append(errs, fmt.Errorf("%s observed %v after %v", p.owner, seen, previous))
			}
			if term := e.terms[seen.fence]; term != nil && term.leader.owner != seen.owner {
				errs = append(errs, fmt.Errorf("%s observed %v, but %s had that fence", p.owner, seen, term.leader.owner))
			}
			previous = seen
		}
	}
	return errors.Join(errs...)
}
