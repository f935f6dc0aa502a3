//go:build e2e

package e2e

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/coordd/coordd/internal/test/testenv"
)

// springTTL is the client's default TTL, which the application does not change.
const springTTL = 15 * time.Second

// TestJavaSpring builds the application of testdata/spring outside the checkout, from the installed
// artifacts. Two instances run its job without overlap through a leader kill and the kill of the
// instance that holds the lock.
func TestJavaSpring(t *testing.T) {
	binary := buildBinary(t)
	repository := springRepository(t)
	source := shell{t: t, dir: t.TempDir()}
	source.copyTree("clients/java", "internal/test/e2e/testdata/spring")
	springMaven(t, repository, source.path("clients/java"),
		"install", "-Dmaven.test.skip", "-pl", "spring-boot-starter", "-am")

	// The starter's own tests define the versions: its properties first, then those of its profile.
	pom := source.read("clients/java/spring-boot-starter/pom.xml")
	versions := func(property string) [][]string {
		return regexp.MustCompile("<"+property+".version>(.*)<").FindAllStringSubmatch(pom, -1)
	}
	for i, boot := range []string{"boot4", "boot3"} {
		t.Run(boot, func(t *testing.T) {
			app := source.in(t)
			testenv.Must(t, os.CopyFS(app.dir, os.DirFS(source.path("internal/test/e2e/testdata/spring"))))
			app.write("pom.xml", strings.NewReplacer("BOOT_VERSION", versions(boot)[0][1],
				"SHEDLOCK_VERSION", versions("shedlock")[i][1], "COORDD_VERSION", clientVersion(t),
			).Replace(app.read("pom.xml")))
			springMaven(t, repository, app.dir, "package")
			t.Parallel() // only now, because Maven does not lock its repository
			runSpringFaults(t, binary, app)
		})
	}
}

// springRepository returns a temporary Maven repository that has links to everything in the user's,
// except coordd's group. Downloads of other groups end up in the user's repository for the next run.
func springRepository(t *testing.T) string {
	home, err := os.UserHomeDir()
	testenv.Must(t, err)
	repository := t.TempDir()
	shared := filepath.Join(home, ".m2", "repository")
	private := repository
	for _, own := range []string{"io", "github", "coordd"} {
		testenv.Must(t, os.MkdirAll(shared, 0o755))
		testenv.Must(t, os.Mkdir(filepath.Join(private, own), 0o755))
		springLink(t, shared, private, own)
		shared = filepath.Join(shared, own)
		private = filepath.Join(private, own)
	}
	return repository
}

// springLink links each entry of shared, except own, into private. When the test ends, springLink
// moves the new directories of private to shared.
func springLink(t *testing.T, shared, private, own string) {
	others := func(dir string) []fs.DirEntry {
		entries, err := os.ReadDir(dir)
		testenv.Must(t, err)
		return slices.DeleteFunc(entries, func(e fs.DirEntry) bool { return e.Name() == own })
	}
	for _, e := range others(shared) {
		testenv.Must(t, os.Symlink(filepath.Join(shared, e.Name()), filepath.Join(private, e.Name())))
	}
	t.Cleanup(func() {
		for _, e := range others(private) {
			if !e.IsDir() {
				continue
			}
			// Unlike os.Rename, mv crosses file systems.
			if err := system("mv", "-n", filepath.Join(private, e.Name()), shared); err != nil {
				t.Logf("failed to keep the downloads for the next run: %v", err)
			}
		}
	})
}

// springMaven runs Maven in dir. The timeout allows for the downloads of a first run.
func springMaven(t *testing.T, repository, dir string, args ...string) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 5*testenv.Timeout)
	defer cancel()
	cmd := exec.CommandContext(ctx, "mvn", append(args, "--batch-mode", "--quiet", "-Dmaven.repo.local="+repository)...)
	cmd.Dir = dir
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("mvn %q: %v\n%s", args, err, out)
	}
}

// springInstance is a process of the application.
type springInstance struct {
	*testenv.Process
	actuator string
}

func startSpringInstance(t *testing.T, c *cluster, app shell) springInstance {
	java := "java"
	if home := os.Getenv("JAVA_HOME"); home != "" {
		java = filepath.Join(home, "bin", "java")
	}
	port := freePorts(t, 1)[0]
	cmd := exec.Command(java, "-Xmx256m", "-XX:TieredStopAtLevel=1", "-XX:-UsePerfData", "-Djava.io.tmpdir="+t.TempDir(),
		"-jar", app.path("target/*.jar"), "--server.address=127.0.0.1", fmt.Sprint("--server.port=", port),
		"--management.endpoints.web.exposure.include=health,metrics", "--management.endpoint.health.show-components=always")
	cmd.Dir = app.dir
	cmd.Env = slices.DeleteFunc(os.Environ(), func(v string) bool { return strings.HasPrefix(v, "COORDD_") })
	cmd.Env = append(cmd.Env, "NODES="+c.HTTPURLs(), "CA_FILE="+c.Profile.CA, "APP_PASSWORD="+c.Profile.App.Password)
	return springInstance{testenv.Start(t, cmd), fmt.Sprintf("http://127.0.0.1:%d/actuator/", port)}
}

// await waits until an endpoint of the actuator responds with the given status.
func (s springInstance) await(t *testing.T, endpoint string, want int) {
	t.Helper()
	client := &http.Client{Timeout: testenv.Timeout}
	defer client.CloseIdleConnections()
	testenv.Must(t, testenv.Poll(endpoint, func() error {
		if !s.Running() {
			t.Fatalf("the application exited with code %d, want it to run", s.ExitCode())
		}
		response, err := client.Get(s.actuator + endpoint)
		if err != nil {
			return err
		}
		defer response.Body.Close()
		if response.StatusCode != want {
			return fmt.Errorf("GET returned %d, want %d", response.StatusCode, want)
		}
		return nil
	}))
}

// springEvent is a line of the file that the instances share.
type springEvent struct {
	kind   string // start, slow, end, interrupted, or locked for a try that found a holder
	pid    int
	fence  int64
	millis int64
}

// springEvents returns the events so far that have one of the given kinds.
func springEvents(app shell, kinds ...string) (events []springEvent) {
	text, err := os.ReadFile(filepath.Join(app.dir, "events"))
	if !errors.Is(err, fs.ErrNotExist) {
		testenv.Must(app.t, err)
	}
	for line := range strings.Lines(string(text)) {
		if !strings.HasSuffix(line, "\n") {
			break // the write is in flight
		}
		var e springEvent
		_, err := fmt.Sscan(line, &e.kind, &e.pid, &e.fence, &e.millis)
		testenv.Must(app.t, err)
		if slices.Contains(kinds, e.kind) {
			events = append(events, e)
		}
	}
	return events
}

func runSpringFaults(t *testing.T, binary string, app shell) {
	c := newClusterWith(t, testenv.Production(t), binary, 3)
	awaitRuns := func(when string) {
		t.Helper()
		before := len(springEvents(app, "end"))
		testenv.Eventually(t, "three runs "+when, func() bool { return len(springEvents(app, "end")) >= before+3 })
	}
	// prolong returns a run that lasts until resume.
	prolong := func() springEvent {
		t.Helper()
		before := len(springEvents(app, "slow"))
		app.write("slow", "")
		testenv.Eventually(t, "a prolonged run", func() bool { return len(springEvents(app, "slow")) > before })
		return springEvents(app, "slow")[before]
	}
	resume := func() { testenv.Must(t, os.Remove(app.path("slow"))) }

	// The instances start while the cluster is down.
	instances := []springInstance{startSpringInstance(t, c, app), startSpringInstance(t, c, app)}
	for _, instance := range instances {
		instance.await(t, "health/ping", http.StatusOK)
	}
	instances[0].await(t, "health/coordd", http.StatusServiceUnavailable)
	if events := springEvents(app, "start", "locked"); len(events) > 0 {
		t.Fatalf("the instances recorded %+v without a cluster, want only errors", events)
	}
	c.start(c.Members...)
	for _, instance := range instances {
		instance.await(t, "health/coordd", http.StatusOK)
	}
	awaitRuns("at the start")

	// The run outlasts the lease that it had at the kill, so it must renew through the new leader.
	prolong()
	leader := c.waitLeader(nil)
	leader.Kill()
	leaseEnd := time.Now().Add(springTTL)
	testenv.Eventually(t, "a rejected try a TTL after the leader kill", func() bool {
		tries := springEvents(app, "locked")
		return len(tries) > 0 && time.UnixMilli(tries[len(tries)-1].millis).After(leaseEnd)
	})
	resume()
	awaitRuns("after the leader kill")

	orphan := prolong()
	holder := slices.IndexFunc(instances, func(s springInstance) bool { return s.PID() == orphan.pid })
	instances[holder].Kill()
	killed := time.Now()
	resume()
	awaitRuns("after the kill of the holder")
	t.Logf("the job ran three times within %v of the holder's kill", time.Since(killed).Round(time.Second))

	survivor := instances[1-holder]
	survivor.await(t, "metrics/coordd.lock.hold.duration?tag=coordd.outcome:released&tag=coordd.lock.mode:exclusive",
		http.StatusOK)
	if err := survivor.Stop(); survivor.ExitCode() != 143 {
		t.Errorf("SIGTERM ended the application with %v, want exit code 143", err)
	}
	checkSpringRuns(t, springEvents(app, "start", "end", "interrupted"), orphan, killed)
}

// checkSpringRuns verifies that each run, except the killed one, ended before the next one started.
func checkSpringRuns(t *testing.T, events []springEvent, orphan springEvent, killed time.Time) {
	var start springEvent
	running := false
	for _, e := range events {
		if e.kind != "start" {
			if e.kind != "end" || !running || e.fence != start.fence {
				t.Errorf("the job recorded %+v, want the end of the run %+v", e, start)
			}
			running = false
			continue
		}
		followsKill := start.fence == orphan.fence && e.millis >= killed.UnixMilli()
		if running && !followsKill {
			t.Errorf("the run %+v started during the run %+v, want no overlap", e, start)
		}
		if e.fence <= start.fence {
			t.Errorf("the run %+v followed the run %+v, want a higher fence", e, start)
		}
		start = e
		running = true
	}
	if running {
		t.Errorf("the run %+v has no end, want the shutdown to wait for it", start)
	}
}
