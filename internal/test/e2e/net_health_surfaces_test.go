//go:build net

package e2e

import (
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/coordd/coordd/internal/protocol/health"
	"github.com/coordd/coordd/internal/test/testenv"
)

var flagAgreement = flag.Duration("net.agreement", testenv.Timeout, "time limit for all surfaces to report the expected health")

// awaitAgreement waits until all surfaces report the expected health in one round.
func (e *healthExperiment) awaitAgreement() {
	e.t.Helper()
	// The cluster is idle, so only this command's test write reveals a stalled disk.
	testenv.Must(e.t, testenv.PollFor(*flagAgreement, "check cluster to report the fault", e.checkClusterSurface))
	testenv.Must(e.t, testenv.PollFor(*flagAgreement, "all surfaces to agree", func() error {
		// The metrics change last, and cost far less than a round.
		for _, nd := range e.healthy {
			if err := e.metricSurface(nd, false); err != nil {
				pause(e.t.Context(), 500*time.Millisecond)
				return err
			}
		}
		surfaces := e.surfaces()
		errs := make([]error, len(surfaces))
		var queries sync.WaitGroup
		slots := make(chan struct{}, 3) // more commands at once would starve the nodes
		for i, query := range surfaces {
			slots <- struct{}{}
			queries.Go(func() {
				errs[i] = query()
				<-slots
			})
		}
		queries.Wait()
		err := errors.Join(errs...)
		if err != nil {
			e.t.Logf("the surfaces do not agree yet: %.300v", err)
		}
		return err
	}))
}

// surfaces returns a query for each surface. A query fails if the surface contradicts the experiment.
func (e *healthExperiment) surfaces() []func() error {
	leader, follower := e.healthyLeader(), e.healthyFollower()
	queries := []func() error{
		e.checkClusterSurface,
		func() error {
			out, err := e.command("status", "-o", "json")
			return errors.Join(err, e.compareDocument("status", out))
		},
	}
	for _, nd := range e.healthy {
		queries = append(queries, func() error { // the console displays this response
			body, err := statusOverHTTP(nd)
			return errors.Join(err, e.compareDocument("GET /status on "+nd.Name, body))
		}, func() error { return e.metricSurface(nd, nd == leader) }, func() error { return probeSurface(nd, true) })
	}
	for _, nd := range e.Members {
		if nd.Name == e.faulty && slices.Contains(e.fault.problems, "no_nats") {
			queries = append(queries, func() error { return probeSurface(nd, false) })
		}
	}
	spare := e.tolerance() > 0
	for name, allowed := range map[string]bool{leader.Name: spare, follower.Name: spare, e.faulty: true} {
		if name == "" {
			continue
		}
		list := e.listWithout(name)
		queries = append(queries, func() error {
			_, err := e.command("member", "can-stop", name)
			return compareDecision("member can-stop "+name, err, allowed)
		}, func() error {
			_, err := e.commandWith([]string{"POD_NAME=" + name}, "pre-stop", "--wait", "0s")
			return compareDecision("the chart's preStop hook for "+name, err, allowed)
		}, func() error {
			_, err := e.command("member", "apply", list, "--remove-only", "--dry-run")
			return compareDecision("the chart's quorum check for "+name, err, allowed)
		})
	}
	return queries
}

// statusOverHTTP uses the console token. With external NATS, tokens work only for /metrics.
func statusOverHTTP(nd *node) ([]byte, error) {
	const path = "/api/v1/status"
	if nd.NATS != "" {
		_, body := nd.Get(path)
		return []byte(body), nil
	}
	c := nd.Profile.HTTPClient(nd.Profile.Operator)
	c.Timeout = locksResume
	defer c.CloseIdleConnections()
	response, err := c.Get(nd.HTTPURL + path)
	if err != nil {
		return nil, err
	}
	defer response.Body.Close()
	return io.ReadAll(response.Body)
}

// probeSurface checks the probes of a running node, and the series that CoorddNATSLost reads. A node
// without NATS stays live, because a restart would not help.
func probeSurface(nd *node, hasNATS bool) error {
	want := map[string]int{"/livez": http.StatusOK, "/readyz?verbose": http.StatusServiceUnavailable}
	series := "coordd_nats_connected 0"
	if hasNATS {
		want["/readyz?verbose"] = http.StatusOK
		series = "coordd_nats_connected 1"
	}
	for path, status := range want {
		if code, body := nd.Get(path); code != status {
			return fmt.Errorf("GET %s on %s returned %d, want %d: %q", path, nd.Name, code, status, body)
		}
	}
	return hasSeries(nd, series)
}

func compareDecision(surface string, err error, allowed bool) error {
	if allowed && err == nil || !allowed && strings.Contains(fmt.Sprint(err), "would lose") {
		return nil
	}
	return fmt.Errorf("%s returned %v, want allowed=%v", surface, err, allowed)
}

func (e *healthExperiment) checkClusterSurface() error {
	out, err := e.command("check", "cluster", "-o", "json")
	var report struct {
		Checks []struct{ Name, Result, Message string }
	}
	if jsonErr := json.Unmarshal(out, &report); jsonErr != nil {
		return fmt.Errorf("check cluster: %w", errors.Join(err, jsonErr))
	}
	for _, c := range report.Checks {
		hasTolerance := strings.Contains(c.Message, fmt.Sprintf("tolerates %d failure", e.tolerance()))
		if c.Name == "tolerance" && hasTolerance && (c.Result == "ok") == (e.tolerance() > 0) {
			return nil
		}
	}
	return fmt.Errorf("check cluster returned %s, want the tolerance %d", out, e.tolerance())
}

func (e *healthExperiment) compareDocument(surface string, body []byte) error {
	var status struct{ Health health.Document }
	if err := json.Unmarshal(body, &status); err != nil {
		return fmt.Errorf("%s returned %q: %w", surface, body, err)
	}
	var unhealthy []string
	if e.faulty != "" {
		unhealthy = append(unhealthy, e.faulty)
	}
	for _, nd := range e.stopped {
		unhealthy = append(unhealthy, nd.Name)
	}
	slices.Sort(unhealthy)
	got := status.Health
	named := e.faulty == "" || slices.ContainsFunc(got.Problems, func(p health.Problem) bool {
		return p.Member == e.faulty && slices.Contains(e.fault.problems, string(p.Code))
	})
	hasTolerance := got.FailureTolerance != nil && *got.FailureTolerance == e.tolerance()
	state := health.Degraded
	if len(unhealthy) == 0 {
		state = health.Healthy
	}
	if got.State != state || !hasTolerance || !named || !slices.Equal(got.Unhealthy, unhealthy) {
		return fmt.Errorf("%s returned %+v, want the tolerance %d, the unhealthy members %v, and one of %v for %s",
			surface, got, e.tolerance(), unhealthy, e.fault.problems, e.faulty)
	}
	return nil
}

// metricSurface checks the series that CoorddNoFailureTolerance reads.
func (e *healthExperiment) metricSurface(nd *node, leads bool) error {
	want := []string{fmt.Sprint("coordd_failure_tolerance ", e.tolerance()), fmt.Sprint("coordd_voters ", len(e.Members))}
	if leads {
		want = append(want, "coordd_is_leader 1")
	}
	return hasSeries(nd, want...)
}

func hasSeries(nd *node, want ...string) error {
	_, body := nd.Get("/metrics")
	for _, line := range want {
		if !strings.Contains(body, "\n"+line+"\n") {
			return fmt.Errorf("GET /metrics on %s lacks %q", nd.Name, line)
		}
	}
	return nil
}

// listWithout writes a member list that omits one member, and returns its path.
func (e *healthExperiment) listWithout(name string) string {
	list := "members:\n"
	for _, nd := range e.Members {
		if nd.Name != name {
			list += fmt.Sprintf("- {name: %s, address: '%s.test:%d'}\n", nd.Name, nd.Name, portPeer)
		}
	}
	path := filepath.Join(e.t.TempDir(), "members.yaml")
	testenv.Must(e.t, os.WriteFile(path, []byte(list), 0o600))
	return path
}

// command runs coordd as the operator, with the default timeout, against the healthy nodes.
func (e *healthExperiment) command(args ...string) ([]byte, error) {
	return e.commandWith(nil, args...)
}

func (e *healthExperiment) commandWith(env []string, args ...string) ([]byte, error) {
	cmd := exec.CommandContext(e.t.Context(), e.bin, append(args, "--nats-url", e.healthyURLs())...)
	withLogin(cmd, e.Profile, e.Profile.Operator)
	cmd.Env = append(cmd.Env, env...)
	out, err := cmd.Output()
	if exit, ok := errors.AsType[*exec.ExitError](err); ok {
		err = fmt.Errorf("%w: %s", err, exit.Stderr)
	}
	return out, err
}
