//go:build e2e

package e2e

import (
	"fmt"
	"os"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/pkg/client"
)

// scenarioStep is an action or an assertion.
type scenarioStep func(*scenarioRun, []*actor)

type actorFilter func(*actor) bool

func ofKind(kinds ...clientKind) actorFilter {
	return func(a *actor) bool { return slices.Contains(kinds, a.kind) }
}

func inForm(forms ...string) actorFilter {
	return func(a *actor) bool { return slices.Contains(forms, a.form) }
}

func except(excluded actorFilter, steps ...scenarioStep) scenarioStep {
	return func(s *scenarioRun, actors []*actor) {
		actors = slices.DeleteFunc(slices.Clone(actors), excluded)
		if len(actors) == 0 && s.clients.isExternal() {
			return
		}
		if len(actors) == 0 {
			s.t.Fatal("the filter selected no actor, want at least one")
		}
		for _, step := range steps {
			step(s, actors)
		}
	}
}

func only(included actorFilter, steps ...scenarioStep) scenarioStep {
	return except(func(a *actor) bool { return !included(a) }, steps...)
}

// eachActor builds a step. An actor that fails skips the later steps, and the others continue.
func eachActor(step func(*scenarioRun, *actor) error) scenarioStep {
	return func(s *scenarioRun, actors []*actor) {
		for _, a := range actors {
			if a.failed {
				continue
			}
			if err := step(s, a); err != nil {
				a.failed = true
				s.t.Errorf("%s: %v\n%s", a.name, err, a.output())
			}
		}
	}
}

// concurrently is like eachActor, for a step whose timing another actor must not disturb.
func concurrently(step func(*scenarioRun, *actor) error) scenarioStep {
	return func(s *scenarioRun, actors []*actor) {
		var steps sync.WaitGroup
		for _, a := range actors {
			steps.Go(func() { eachActor(step)(s, []*actor{a}) })
		}
		steps.Wait()
	}
}

// Actions.
var (
	startCall = eachActor(func(s *scenarioRun, a *actor) error {
		if a.kind == cliClient {
			s.launch(a)
			return nil
		}
		return a.send("call")
	})
	finishWork  = eachActor(func(_ *scenarioRun, a *actor) error { return a.send("finish") })
	closeTwice  = eachActor(func(_ *scenarioRun, a *actor) error { return a.send("close") })
	requestStop = eachActor(func(_ *scenarioRun, a *actor) error { return a.process.Signal(syscall.SIGTERM) })

	inheritLeadership = eachActor(func(_ *scenarioRun, a *actor) error { return a.send("resume") })

	forceLockRelease = eachActor(func(s *scenarioRun, a *actor) error {
		request := &coorddv1.LockForceReleaseRequest{Fence: a.fence, Now: true}
		_, err := s.operator.Operator().ForceRelease(s.t.Context(), a.lockName(), request)
		return err
	})
	rivalAcquires = eachActor(func(s *scenarioRun, a *actor) (err error) {
		a.rival, err = s.operator.Lock(s.t.Context(), a.lockName())
		return err
	})
	rivalReleases = eachActor(func(s *scenarioRun, a *actor) error {
		if terms := a.printed("working"); len(terms) > 0 {
			return fmt.Errorf("the function ran with fences %v under a rival's lock, want no run", terms)
		}
		return a.rival.Unlock(s.t.Context())
	})
)

func killAllNodes(s *scenarioRun, _ []*actor) {
	for _, m := range s.cluster.Members {
		m.Kill()
	}
}

func startAllNodes(s *scenarioRun, _ []*actor) { testenv.Must(s.t, s.cluster.Start()) }

func freezeFirstNode(s *scenarioRun, _ []*actor) {
	testenv.Must(s.t, s.cluster.Members[0].Pause())
}

func revokePassword(s *scenarioRun, _ []*actor) {
	password := s.cluster.Profile.App.Password
	s.replacePassword(password, "new-"+password)
}

func restorePassword(s *scenarioRun, _ []*actor) {
	password := s.cluster.Profile.App.Password
	s.replacePassword("new-"+password, password)
}

func (s *scenarioRun) replacePassword(from, to string) {
	p := s.cluster.Profile
	users, err := os.ReadFile(p.UsersFile)
	testenv.Must(s.t, err)
	rotated := strings.Replace(string(users), from, to, 1)
	testenv.Must(s.t, os.WriteFile(p.UsersFile, []byte(rotated), 0o600))
	for _, m := range s.cluster.Members {
		testenv.Must(s.t, m.Signal(syscall.SIGHUP))
	}
}

// Assertions.
var (
	works      = worksInTerm(1)
	worksAgain = worksInTerm(2)

	lockIsFreeNow = eachActor(checkLockFree)
	lockIsFree    = eachActor(func(s *scenarioRun, a *actor) error {
		return testenv.Poll("the release", func() error { return checkLockFree(s, a) })
	})
	keepsInheritedFence = eachActor(func(_ *scenarioRun, a *actor) error {
		if inherited := a.printed("inherited"); !slices.Contains(inherited, fmt.Sprint(a.fence)) {
			return fmt.Errorf("the function ran with fence %d, want the inherited fence %v", a.fence, inherited)
		}
		return nil
	})
)

func checkLockFree(s *scenarioRun, a *actor) error {
	if info := s.lockInfo(a); len(info.Holders) > 0 {
		return fmt.Errorf("the lock has the holders %+v, want none", info.Holders)
	}
	return nil
}

func worksInTerm(term int) scenarioStep {
	return eachActor(func(_ *scenarioRun, a *actor) error {
		fence, err := a.await("working", term)
		if err != nil {
			return err
		}
		_, err = fmt.Sscan(fence, &a.fence)
		return err
	})
}

func prints(word string) scenarioStep {
	return eachActor(func(_ *scenarioRun, a *actor) error {
		_, err := a.await(word, 1)
		return err
	})
}

func mentions(text string) scenarioStep {
	return eachActor(func(_ *scenarioRun, a *actor) error {
		if !strings.Contains(a.output(), text) {
			return fmt.Errorf("the error omits the cause, want %q", text)
		}
		return nil
	})
}

func endsWith(results ...string) scenarioStep {
	return eachActor(func(_ *scenarioRun, a *actor) error {
		result, err := a.result()
		if err == nil && !slices.Contains(results, result) {
			return fmt.Errorf("the call ended with %q, want one of %q", result, results)
		}
		return err
	})
}

func queueHas(waiters int) scenarioStep {
	return eachActor(func(s *scenarioRun, a *actor) error {
		return testenv.Poll("the queue", func() error {
			if info := s.lockInfo(a); info.Waiting != waiters {
				return fmt.Errorf("the lock has %d waiters, want %d", info.Waiting, waiters)
			}
			return nil
		})
	})
}

// throughout repeats an assertion until one round has begun after d.
func throughout(d time.Duration, assertion scenarioStep) scenarioStep {
	return func(s *scenarioRun, actors []*actor) {
		for end := time.Now().Add(d); time.Now().Before(end); {
			time.Sleep(time.Second)
			assertion(s, actors)
		}
		assertion(s, actors)
	}
}

func keepsLockFor(d time.Duration) scenarioStep {
	return throughout(d, eachActor(func(s *scenarioRun, a *actor) error {
		holders := s.lockInfo(a).Holders
		if !slices.ContainsFunc(holders, func(h client.HolderInfo) bool { return h.Fence == a.fence }) {
			return fmt.Errorf("the lock has the holders %+v, want fence %d", holders, a.fence)
		}
		return nil
	}))
}

func keepsWaitingFor(d time.Duration) scenarioStep {
	return throughout(d, eachActor(func(_ *scenarioRun, a *actor) error {
		if a.ended() {
			return fmt.Errorf("the call ended during the outage, want a wait of at least %v", d)
		}
		return nil
	}))
}
