//go:build e2e

package e2e

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/pkg/client"
)

const javaFolder = clientsFolder + "/java"

// javaClientCommand returns a JVM with the compiled client, its test programs and a JDBC driver.
func javaClientCommand(t *testing.T, args ...string) *exec.Cmd {
	t.Helper()
	const target = javaFolder + "/client/target/"
	classPath := []string{target + "classes", target + "test-classes"}
	for _, file := range []string{"runtime.classpath", "jdbc.classpath"} {
		jars, err := os.ReadFile(target + file)
		if err != nil {
			t.Fatalf("failed to read the Java client's class path: %v; run `mvn test-compile` in clients/java", err)
		}
		classPath = append(classPath, string(jars))
	}
	program := "java"
	if home := os.Getenv("JAVA_HOME"); home != "" {
		program = filepath.Join(home, "bin", "java")
	}
	flags := []string{
		"-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1", "-XX:-UsePerfData", // as in actor.sh
		"-Djava.io.tmpdir=" + t.TempDir(), "-cp", strings.Join(classPath, ":"),
	}
	return exec.Command(program, append(flags, args...)...)
}

// startJavaProgram starts a program of Programs.java.
func (c *cluster) startJavaProgram(name string, args ...string) *child {
	c.t.Helper()
	cmd := javaClientCommand(c.t, append([]string{"io.github.coordd.conformance.Programs", name}, args...)...)
	return startProcess(c.t, withLogin(cmd, c.Profile, c.Profile.App))
}

// connectVariables translates actorOptions.Connect to the environment.
func connectVariables(options map[string]string) (env []string) {
	variables := map[string]string{
		"ca": "COORDD_TLS_CA", "cert": "COORDD_TLS_CERT", "key": "COORDD_TLS_KEY", "namespace": "COORDD_NAMESPACE",
	}
	for option, value := range options {
		env = append(env, variables[option]+"="+value)
	}
	return env
}

// startNodeForJava returns a single node with TLS, and a Go client of the ordinary user.
func startNodeForJava(t *testing.T) (*cluster, *client.Client) {
	t.Helper()
	c := newClusterWith(t, testenv.Production(t), buildBinary(t), 1)
	c.start(c.Members...)
	app, err := c.connectApp(t.Context(), client.WithTTL(time.Hour), client.WithTimeout(testenv.Timeout))
	testenv.Must(t, err)
	t.Cleanup(func() { _ = app.Close() }) // the node ends with the test
	return c, app
}

// TestClientsJavaNames checks that Java and Go mean the same lock by names that URLs encode or normalize.
func TestClientsJavaNames(t *testing.T) {
	t.Parallel()
	c, rival := startNodeForJava(t)
	java := c.startJavaProgram("names", c.HTTPURLs())
	expect := func(input, want string) {
		t.Helper()
		_, err := fmt.Fprintln(java.in, input)
		testenv.Must(t, err)
		if !java.out.Scan() {
			t.Fatalf("Java exited with %v after the input %q, want %q\n%s", java.wait(), input, want, java.err)
		}
		if got := java.out.Text(); got != want {
			t.Fatalf("Java printed %q after the input %q, want %q", got, input, want)
		}
	}
	for _, name := range []string{
		"a b", "a+b", "100%", "a%20b", "a%2Fb", "a/b", "/a//b/", "..", ".", "a/../b", "a?b=c#d;e", "🔒", "größe/👩‍👩‍👧",
	} {
		lock, err := rival.TryLock(t.Context(), name)
		testenv.Must(t, err)
		expect(name, "locked")
		testenv.Must(t, lock.Unlock(t.Context()))

		expect(name, "acquired")
		_, err = rival.TryLock(t.Context(), name)
		if _, locked := errors.AsType[*client.LockedError](err); !locked {
			t.Fatalf("TryLock(%q) returned %v under Java's lock, want a LockedError", name, err)
		}
		expect("release", "released")
		_, err = rival.TryLock(t.Context(), name) // stays held, so that no later name can be an alias
		testenv.Must(t, err)
	}
}

// TestClientsJavaCronOutage starts a cron job during an outage that outlasts the job's interval. The job
// must get the run that was due at its start.
func TestClientsJavaCronOutage(t *testing.T) {
	t.Parallel()
	const (
		outage   = 30 * time.Second
		interval = 20 // seconds
		keep     = 7 * time.Hour
	)
	c, app := startNodeForJava(t)
	j := &mixedJobs{cluster: c}
	worker := &jobCaller{kind: javaClient}
	j.startWorker(worker)
	j.callUntilMarked(worker, jobCall{"warm-up", jobOptions{Key: "key"}, "succeed"}, func() {})

	c.Members[0].Kill()
	due := time.Now().UTC().Truncate(time.Second)
	options := jobOptions{
		Cron: fmt.Sprintf("%d/%d * * * * *", due.Second()%interval, interval), Timezone: "UTC", Keep: int(keep.Seconds()),
	}
	results := make(chan jobResult, 1)
	go func() { results <- j.call(worker, jobCall{"report", options, "succeed"}, func() {}) }()
	pause(t.Context(), outage)
	c.start(c.Members...)

	var result jobResult
	select {
	case result = <-results:
	case <-time.After(testenv.Timeout):
		t.Fatalf("the call is still running %v after the outage, want a run", testenv.Timeout)
	}
	wantKey := fmt.Sprintf("%s/cron/%ds", due.Format(time.RFC3339), interval)
	if !result.ran || result.key != wantKey {
		t.Fatalf("the call returned %+v, want a run with key %s", result, wantKey)
	}
	var marks []client.Mark
	for mark, err := range app.ListMarks(t.Context(), "report") {
		testenv.Must(t, err)
		marks = append(marks, mark)
	}
	if len(marks) != 1 || marks[0].Key != wantKey || (keep-marks[0].ExpiresIn).Abs() > 10*time.Minute {
		t.Errorf("the job has the marks %+v, want one with key %s that expires in %v", marks, wantKey, keep)
	}
}
