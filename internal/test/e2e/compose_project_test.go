//go:build compose

package e2e

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/coordd/coordd/internal/test/testenv"
)

// project is a Compose project from a file in deploy/compose, with a unique name.
type project struct {
	*cluster // the nodes as seen from this host
	file     string
	name     string
	env      []string // variables for the Compose file
}

// newProject chooses a name and free ports. The project's resources are removed when the test ends.
func newProject(t *testing.T, file string) *project {
	t.Helper()
	own := os.Getenv("COORDD_TEST_PROJECT")
	if own == "" {
		t.Fatal("no image to test: run make test-compose")
	}
	p := &project{cluster: clusterOf(t, testenv.Plain(), ""), file: "../../../deploy/compose/" + file, name: own + strings.ToLower(t.Name())}
	ports := freePorts(t, 6)
	for i := range 3 {
		nd := endpoint(p.Profile, fmt.Sprintf("127.0.0.1:%d", ports[3+i]))
		nd.Name = fmt.Sprintf("n%d", i+1)
		nd.NATSURL = fmt.Sprintf("nats://127.0.0.1:%d", ports[i])
		p.Members = append(p.Members, nd)
		p.env = append(p.env, fmt.Sprintf("N%d_NATS_PORT=%d", i+1, ports[i]), fmt.Sprintf("N%d_HTTP_PORT=%d", i+1, ports[3+i]))
	}
	t.Cleanup(func() {
		if t.Failed() {
			out, _ := p.try("logs", "--no-color", "--tail", "60") // best effort, for diagnostics
			t.Logf("logs:\n%s", out)
		}
		p.compose("down", "--volumes", "--remove-orphans", "--timeout", "1")
	})
	return p
}

// try runs docker-compose on the project and returns its combined output.
func (p *project) try(args ...string) (string, error) {
	ctx, cancel := context.WithTimeout(context.Background(), 5*time.Minute)
	defer cancel()
	line := append(strings.Fields(os.Getenv("COMPOSE")), "-f", p.file, "-p", p.name)
	line = append(line, args...)
	cmd := exec.CommandContext(ctx, line[0], line[1:]...)
	cmd.Env = append(os.Environ(), p.env...)
	out, err := cmd.CombinedOutput()
	return string(out), err
}

func (p *project) compose(args ...string) {
	p.t.Helper()
	if out, err := p.try(args...); err != nil {
		p.t.Fatalf("compose %s: %v\n%s", strings.Join(args, " "), err, out)
	}
}

// docker runs a docker command and splits its output into fields.
func (p *project) docker(args ...string) []string {
	p.t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), 5*time.Minute)
	defer cancel()
	out, err := exec.CommandContext(ctx, "docker", args...).CombinedOutput()
	if err != nil {
		p.t.Fatalf("docker %s: %v\n%s", strings.Join(args, " "), err, out)
	}
	return strings.Fields(string(out))
}

// container returns the ID of a service's container, which may have exited.
func (p *project) container(service string) string {
	p.t.Helper()
	return p.only("ps", "-aq", "--filter", "label=com.docker.compose.service="+service)
}

func (p *project) network() string {
	p.t.Helper()
	return p.only("network", "ls", "-q")
}

// only runs a docker list command for the project and returns its single ID.
func (p *project) only(list ...string) string {
	p.t.Helper()
	ids := p.docker(append(list, "--filter", "label=com.docker.compose.project="+p.name)...)
	if len(ids) != 1 {
		p.t.Fatalf("docker %q listed %d IDs, want 1", list, len(ids))
	}
	return ids[0]
}

// waitHealthy waits until the health checks of these nodes pass.
func (p *project) waitHealthy(nodes ...*node) {
	p.t.Helper()
	args := []string{"inspect", "--format", "{{.State.Health.Status}}"}
	for _, nd := range nodes {
		args = append(args, p.container(nd.Name))
	}
	testenv.Eventually(p.t, "the health checks to pass", func() bool {
		return !slices.ContainsFunc(p.docker(args...), func(s string) bool { return s != "healthy" })
	})
}
