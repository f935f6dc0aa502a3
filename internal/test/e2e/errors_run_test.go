//go:build e2e

package e2e

import (
	"cmp"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/test/testenv"
)

const (
	// casePatience bounds the wait for an actor's next step.
	casePatience = 45 * time.Second
	// logPatience bounds the wait for a warning. It includes stalls, because a late password must
	// return within 30 s.
	logPatience = 20 * time.Second
)

// faultRun runs the cases of one fault.
type faultRun struct {
	*scenarioRun
	*errorSuite
	fault  clientFault
	actors []*caseActor
	began  time.Time // of the fault

	// The remaining fields belong to some faults.
	fronts   []*frontAddress
	tap      func(caller string, up bool, data []byte) // of the fronts
	rejected map[string]float64                        // by namespace, before the calls
	endsAt   time.Time                                 // if the fault ends by itself
}

// caseActor is the actor of a case.
type caseActor struct {
	*actor
	*cellCase
	called        time.Time
	exited        atomic.Pointer[time.Time] // of the CLI
	earlierOutput int                       // bytes before the fault
	connects      int                       // the number of connect commands
}

func (suite *errorSuite) newFaultRun(t *testing.T, fault clientFault, settings faultSettings, cases []*cellCase) *faultRun {
	scenario := fault.cluster
	scenario.timeout = fromSeconds(settings.Timeout)
	scenario.ttl = fromSeconds(settings.TTL)
	r := &faultRun{scenarioRun: newScenarioRun(t, scenario), errorSuite: suite, fault: fault}
	r.scenarioRun.python = suite.python
	for i, c := range cases {
		a := &actor{kind: c.kind, form: c.form, name: fmt.Sprint("case", i), wait: fromSeconds(c.cell.Wait)}
		a.env = []string{"COORDD_COMPAT=" + c.cell.Compat, "COORDD_OUTPUT=json"}
		r.actors = append(r.actors, &caseActor{actor: a, cellCase: c})
	}
	return r
}

func (r *faultRun) runCases() {
	r.fault.prepare.run(r)
	r.errorSuite.launch(r.scenarioRun, plainActors(r.actors))
	r.reachStates()

	for _, a := range r.actors {
		a.earlierOutput = len(a.output())
	}
	r.began = time.Now()
	r.fault.begin.run(r)
	r.each(r.inState(stateNew, stateConnected), r.call)
	r.await(r.inState(stateWorking), casePatience, stopFunction)
	r.awaitSuccess(r.expecting(outcomeSucceeds))
	retrying := r.expecting(outcomeRetries)
	r.awaitWarnings(retrying)
	warned := time.Now()
	r.awaitFailures(r.expecting(outcomeFails))
	if len(retrying) > 0 {
		// A client that gives up, or that logs each attempt, does so within a timeout.
		pause(r.t.Context(), min(r.timeout, 4*time.Second)+time.Second-time.Since(warned))
		r.each(retrying, r.checkRetrying)
	}

	r.fault.end.run(r)
	r.awaitSuccess(retrying)
	r.awaitRecovery(r.selectActors(func(a *caseActor) bool { return a.want.Recovers }))
	for _, a := range r.actors {
		a.ran = true
	}
}

func plainActors(actors []*caseActor) (plain []*actor) {
	for _, a := range actors {
		plain = append(plain, a.actor)
	}
	return plain
}

func (r *faultRun) selectActors(selected func(*caseActor) bool) []*caseActor {
	return slices.DeleteFunc(slices.Clone(r.actors), func(a *caseActor) bool { return !selected(a) })
}

func (r *faultRun) inState(states ...string) []*caseActor {
	return r.selectActors(func(a *caseActor) bool { return slices.Contains(states, a.cell.State) })
}

func (r *faultRun) expecting(outcome string) []*caseActor {
	return r.selectActors(func(a *caseActor) bool { return a.want.Outcome == outcome })
}

func (r *faultRun) fail(a *caseActor, err error) {
	a.failed = true
	a.ran = true
	output := ""
	if a.process != nil {
		output = a.process.Tail()
	}
	r.t.Errorf("%v: %v\n%.2000s", a.cellCase, err, output)
}

// each runs a step for the actors that have not failed.
func (r *faultRun) each(actors []*caseActor, step func(*caseActor) error) {
	for _, a := range actors {
		if a.failed {
			continue
		}
		if err := step(a); err != nil {
			r.fail(a, err)
		}
	}
}

// pending is the result of a check that may still pass.
type pending string

func (p pending) Error() string { return string(p) }

// await repeats a check for all actors together, so that one failure does not delay the others.
func (r *faultRun) await(actors []*caseActor, patience time.Duration, check func(*caseActor) error) {
	for began := time.Now(); len(actors) > 0; time.Sleep(100 * time.Millisecond) {
		overdue := r.stalls.since(began) > patience || time.Since(began) > testenv.Timeout
		var remaining []*caseActor
		r.each(actors, func(a *caseActor) error {
			err := check(a)
			if _, ok := errors.AsType[pending](err); ok && !overdue {
				remaining = append(remaining, a)
				return nil
			}
			return err
		})
		actors = remaining
	}
}

// reachStates brings each actor to the state of its cell.
func (r *faultRun) reachStates() {
	r.connectUntil(r.inState(stateConnected, stateQueued, stateWorking), func(code string) bool { return code == codeOK })
	queued := r.inState(stateQueued)
	r.each(queued, r.acquireAsRival)
	r.each(r.inState(stateQueued, stateWorking), r.call)
	r.await(queued, casePatience, r.checkQueued)
	r.await(r.inState(stateWorking), casePatience, func(a *caseActor) error { return a.checkWorking(1) })
}

// connectUntil repeats the connect command until its code is accepted.
func (r *faultRun) connectUntil(actors []*caseActor, accepted func(code string) bool) {
	actors = slices.DeleteFunc(slices.Clone(actors), func(a *caseActor) bool { return a.isCLI() })
	connect := func(a *caseActor) error {
		a.connects++
		return a.send("connect")
	}
	r.each(actors, connect)
	r.await(actors, casePatience, func(a *caseActor) error {
		codes := a.printed("connected")
		switch {
		case len(codes) < a.connects:
			return pending("the connect command is still running, want a result")
		case accepted(codes[len(codes)-1]):
			return nil
		}
		return cmp.Or[error](connect(a), pending("the connect command has an unexpected result"))
	})
}

func (a *caseActor) isCLI() bool      { return a.actor.kind == cliClient }
func (a *caseActor) isObserver() bool { return a.actor.form == observerForm }

func (r *faultRun) acquireAsRival(a *caseActor) (err error) {
	a.rival, err = r.operator.Lock(r.t.Context(), a.lockName())
	return err
}

// calls returns the number of concurrent calls.
func (a *caseActor) calls() int {
	if a.isCLI() {
		return 1
	}
	return max(1, a.cell.Calls)
}

func (r *faultRun) call(a *caseActor) error {
	a.called = time.Now()
	if !a.isCLI() {
		return a.send(strings.TrimSpace(strings.Repeat("call\n", a.calls())))
	}
	r.scenarioRun.launch(a.actor)
	a.exited.Store(nil)
	go func(done <-chan struct{}) {
		<-done
		now := time.Now()
		a.exited.Store(&now)
	}(a.process.Done())
	return nil
}

// callEnd is the end of a call.
type callEnd struct {
	code    string
	elapsed time.Duration
}

// ends returns the calls of a library's actor that have ended.
func (a *actor) ends() (ends []callEnd) {
	for _, line := range a.printed("ended") {
		end := callEnd{code: line}
		var seconds float64
		_, _ = fmt.Sscan(line, &end.code, &seconds) // a malformed line matches no expected code
		end.elapsed = fromSeconds(seconds)
		ends = append(ends, end)
	}
	return ends
}

var codeInJSON = regexp.MustCompile(`"code": ?"(\w+)"`)

func (a *caseActor) ends() []callEnd {
	if !a.isCLI() {
		return a.actor.ends()
	}
	exited := a.exited.Load()
	if exited == nil {
		return nil
	}
	exit := a.process.ExitCode()
	code := map[int]string{0: codeOK, 2: "INVALID", 4: coorddv1.CodeNotHeld}[exit]
	if match := codeInJSON.FindStringSubmatch(a.output()); code == "" && match != nil {
		code = match[1]
	}
	return []callEnd{{cmp.Or(code, fmt.Sprint("exit code ", exit)), exited.Sub(a.called)}}
}

// unless returns why the actor has ended, or else the pending reason.
func (a *caseActor) unless(want string) error {
	if ends := a.ends(); len(ends) > 0 {
		return fmt.Errorf("the call ended with %s, want %s", ends[0].code, want)
	}
	return pending("the call is still waiting, want " + want)
}

func (r *faultRun) checkQueued(a *caseActor) error {
	if a.isObserver() {
		return a.checkObserved()
	}
	if r.lockInfo(a.actor).Waiting == 0 {
		return a.unless("a place in the queue")
	}
	return nil
}

// checkObserved checks that an observer has reported its rival, or any state if it has no rival.
func (a *caseActor) checkObserved() error {
	fence := `\d+`
	if a.rival != nil {
		fence = fmt.Sprint(a.rival.Fence())
	}
	report := `observed ` + fence + `\n|"fence": ?"` + fence + `"`
	if a.rival == nil {
		report += `|"leader": ?null`
	}
	if !regexp.MustCompile(report).MatchString(a.output()) {
		return a.unless("a report of the current leader")
	}
	return nil
}

func (a *caseActor) checkWorking(term int) error {
	fences := a.printed("working")
	if len(fences) < term {
		return a.unless(fmt.Sprint("run ", term, " of the function"))
	}
	_, err := fmt.Sscan(fences[term-1], &a.fence)
	return err
}

// successfulTerm returns which run of the function shows that the operation has succeeded.
func (a *caseActor) successfulTerm() int {
	if a.cell.State == stateWorking {
		return 2
	}
	return 1
}

// stopFunction lets the function return once it has been signaled. The CLI kills its command.
func stopFunction(a *caseActor) error {
	switch {
	case a.isCLI():
		return nil
	case len(a.printed("notified")) == 0:
		return a.unless("a signal to the function")
	}
	return a.send("finish")
}

func (r *faultRun) awaitSuccess(actors []*caseActor) {
	r.await(actors, casePatience, func(a *caseActor) error {
		if a.rival == nil {
			return nil
		}
		if err := r.checkQueued(a); err != nil {
			return err
		}
		if err := a.rival.Unlock(r.t.Context()); err != nil || !a.isObserver() {
			return err
		}
		return r.acquireAsRival(a)
	})
	r.await(actors, casePatience, func(a *caseActor) error {
		switch {
		case a.isObserver():
			return a.checkObserved()
		case a.cell.Column == "calls":
			return a.checkCallsSucceeded(0)
		}
		return a.checkWorking(a.successfulTerm())
	})
}

// checkCallsSucceeded ignores the earlier calls.
func (a *caseActor) checkCallsSucceeded(earlier int) error {
	ends := a.ends()
	if len(ends) < earlier+a.calls() {
		return pending("the call is still running, want success")
	}
	for _, end := range ends[earlier:] {
		if end.code != codeOK {
			return fmt.Errorf("the call ended with %s after %v, want success", end.code, end.elapsed)
		}
	}
	return nil
}

// awaitRecovery checks that a client is usable after an error.
func (r *faultRun) awaitRecovery(actors []*caseActor) {
	// A client may still be reconnecting.
	r.connectUntil(actors, func(code string) bool { return code == codeOK })
	r.each(actors, r.call)
	r.await(actors, casePatience, func(a *caseActor) error {
		if a.isCLI() {
			return a.checkCallsSucceeded(0)
		}
		return a.checkCallsSucceeded(a.calls())
	})
}

// faultBegan returns when the actor's operation met the fault.
func (a *caseActor) faultBegan(r *faultRun) time.Time {
	if a.called.After(r.began) {
		return a.called
	}
	return r.began
}

func (r *faultRun) awaitFailures(actors []*caseActor) {
	r.await(actors, testenv.Timeout, func(a *caseActor) error {
		from := a.faultBegan(r)
		ends := a.ends()
		if len(ends) < a.calls() {
			err := fmt.Sprintf("the call is still running, want one of %q within %v s", a.want.Codes, a.want.Within)
			if r.stalls.since(from) > fromSeconds(a.want.Within)+5*time.Second {
				return errors.New(err)
			}
			return pending(err)
		}
		for _, end := range ends {
			if err := r.checkFailure(a, end, from); err != nil {
				return err
			}
		}
		return r.checkRequests(a, ends)
	})
}

func (r *faultRun) checkFailure(a *caseActor, end callEnd, from time.Time) error {
	to := a.called.Add(end.elapsed)
	elapsed := to.Sub(from).Round(time.Millisecond)
	stalled := r.stalls.between(from, to)
	switch want := a.want; {
	case !slices.Contains(want.Codes, end.code):
		return fmt.Errorf("the call ended with %s after %v, want one of %q", end.code, elapsed, want.Codes)
	case want.After > 0 && elapsed < fromSeconds(want.After):
		return fmt.Errorf("the call ended after %v, want at least %v s", elapsed, want.After)
	case elapsed-stalled > fromSeconds(want.Within):
		return fmt.Errorf("the call ended after %v, with stalls of %v; want at most %v s", elapsed, stalled, want.Within)
	}
	return nil
}

// checkRequests counts the rejected requests, and the final request of each successful call.
func (r *faultRun) checkRequests(a *caseActor, ends []callEnd) error {
	if a.want.Requests == 0 {
		return nil
	}
	requests := r.rateRejections(a.namespace)
	if requests == 0 {
		return errors.New("the rate limit rejected no request, want at least one")
	}
	for _, end := range ends {
		if end.code == codeOK {
			requests++
		}
	}
	perCall := requests / float64(len(ends))
	r.t.Logf("%v: %.2f requests per call", a.cellCase, perCall)
	if perCall > float64(a.want.Requests) {
		return fmt.Errorf("a call caused %.2f requests at the leader, want at most %d", perCall, a.want.Requests)
	}
	return nil
}

// warnings counts the logged retries since the fault began.
func (a *caseActor) warnings() (count int) {
	for line := range strings.Lines(a.output()[a.earlierOutput:]) {
		if strings.Contains(line, "retrying") {
			count++
		}
	}
	return count
}

// allowedWarnings is one for each cause. On a busy machine, a request can time out during any fault,
// and that outage is a cause of its own.
func (a *caseActor) allowedWarnings() int {
	for line := range strings.Lines(a.output()[a.earlierOutput:]) {
		timedOut := strings.Contains(line, "retrying") && strings.Contains(line, "timed out")
		if timedOut && !slices.Contains(a.want.Causes, "outage") {
			return len(a.want.Causes) + 1
		}
	}
	return len(a.want.Causes)
}

func (r *faultRun) awaitWarnings(actors []*caseActor) {
	r.await(actors, casePatience, func(a *caseActor) error {
		switch {
		case a.warnings() > 0:
			return nil
		case len(a.ends()) == 0 && time.Since(a.faultBegan(r)) > logPatience:
			return fmt.Errorf(`the client logged no retry in %v, want a line with "retrying"`, logPatience)
		}
		return a.unless("a warning")
	})
}

func (r *faultRun) checkRetrying(a *caseActor) error {
	ends := a.ends()
	worked := len(a.printed("working")) >= a.successfulTerm()
	faultLasts := r.endsAt.IsZero() || time.Now().Before(r.endsAt)
	switch warnings := a.warnings(); {
	case faultLasts && worked:
		return errors.New("the function ran during the fault, want retries")
	case len(ends) > 0 && !worked:
		return fmt.Errorf("the call ended with %s after %v, want retries", ends[0].code, ends[0].elapsed)
	case faultLasts && warnings > a.allowedWarnings():
		return fmt.Errorf("the client logged %d retries, want at most one for each of %q", warnings, a.want.Causes)
	}
	return nil
}
