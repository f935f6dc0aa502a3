//go:build integration && unix

package cli

import (
	"fmt"
	"regexp"
	"strings"
	"testing"

	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/internal/test/testenv/clitest"
)

// TestDiagnosisWithoutQuorum queries the last node of three, before and after its restart.
func TestDiagnosisWithoutQuorum(t *testing.T) {
	t.Parallel()
	p := testenv.Production(t)
	c := testenv.StartCluster(t, testenv.Binary(t), p, 3, testenv.ChartTimeouts...)
	expect := func(u testenv.User, command string, wantCode int, patterns ...string) {
		t.Helper()
		env := append(p.Env(u), "COORDD_NATS_URL="+c.NATSURLs())
		testenv.Must(t, testenv.Poll(fmt.Sprintf("`coordd %s` as %q", command, u.Name), func() error {
			stdout, stderr, code := clitest.Coordd(t, env, strings.Fields(command)...)
			for _, pattern := range patterns {
				if code != wantCode || !regexp.MustCompile(pattern).MatchString(stdout+stderr) {
					return fmt.Errorf("got exit code %d and\n%s%swant %d and %q", code, stdout, stderr, wantCode, pattern)
				}
			}
			return nil
		}))
	}
	expect(p.App, "status", exitDenied, "the cluster has a leader and a quorum")

	survivor := c.Members[0]
	diagnose := func() {
		t.Helper()
		const cause = "quorum requires 2 of 3 voters, but n2 and n3 are unreachable"
		expect(p.Operator, "status", 0, cause, "connection refused")
		expect(p.Operator, "check cluster", exitError, cause, `commits +warn`, `certificates +ok .*\(n2 and n3 not checked\)`)
		expect(p.App, "status", exitDenied, "no quorum")
		expect(p.App, "check cluster", exitDenied, "no quorum")
		expect(p.App, "status --namespace other", exitDenied, "coordd check --http-url")
		expect(testenv.User{}, "check --http-url "+survivor.HTTPURL, exitError, "no known leader", "no quorum")
		expect(testenv.User{}, "check disk --duration 100ms --election-timeout-min 1m "+survivor.DataDir, 0, "CHECK")
	}
	c.Members[1].Kill()
	c.Members[2].Kill()
	diagnose()
	survivor.Kill()
	testenv.Must(t, survivor.Launch())
	diagnose()
}
