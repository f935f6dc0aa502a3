package cli

import (
	"errors"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"

	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/internal/test/testenv/clitest"
)

func TestSampleConfigurationNamesJobsInMetrics(t *testing.T) {
	t.Parallel()
	n := startNode(t, "--config", filepath.Join(testenv.Root(t), "deploy", "systemd", "coordd.yaml"))
	_, stderr, code := clitest.Coordd(t, clitest.ClientEnv(n.NATSURL()), "lock", "run", "j", "--once", "k", "--", "false")
	if code != 1 {
		t.Fatalf("lock run exited with %d and %q, want 1", code, stderr)
	}
	testenv.Eventually(t, "a metric that names the job", func() bool {
		_, page := testenv.Get("http://" + n.HTTP + "/metrics")
		return strings.Contains(page, `job_name="j"`)
	})
}

func TestServeSIGHUPReloadsConfig(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	file := filepath.Join(dir, "coordd.yaml")
	write := func(text string) {
		t.Helper()
		check(t, os.WriteFile(file, []byte(text), 0o600))
	}
	write("log-level: warn\npeer-backlog: 4\n")
	n := startNode(t, "--config", file)
	log := n.Output
	if strings.Contains(log(), "[INFO]") {
		t.Errorf("the file's log level was not used:\n%s", log())
	}
	write("log-level: debug\n")
	readings := func() int {
		l := log()
		return strings.Count(l, "reloaded settings") + strings.Count(l, "failed to reload configuration")
	}
	// Wait for the reload: the log may already match, and the next step must not modify the file
	// while it is being read.
	hup := func() {
		t.Helper()
		before := readings()
		check(t, n.Signal(syscall.SIGHUP))
		testenv.Eventually(t, "the reload to finish", func() bool { return readings() > before })
	}
	hup()
	testenv.Eventually(t, "the new level", func() bool {
		return strings.Contains(log(), "reloaded settings: node=n1 log_level=debug phi_threshold=16")
	})
	// Metadata is announced to the leader.
	write("log-level: debug\nmetadata:\n  zone: b\n  rack: 7\nphi-threshold: 8\n")
	hup()
	testenv.Eventually(t, "the new metadata", func() bool {
		out, _, _ := clitest.Coordd(t, clitest.ClientEnv(n.NATSURL()), "member", "ls", "-o", "json")
		return strings.Contains(out, `"metadata":{"rack":"7","zone":"b"}`)
	})
	testenv.Eventually(t, "the new φ threshold", func() bool { return strings.Contains(log(), "phi_threshold=8") })
	write("log-level: debug\nelection-timeout-min: 2s\n")
	hup()
	testenv.Eventually(t, "the metadata to be removed", func() bool {
		out, _, _ := clitest.Coordd(t, clitest.ClientEnv(n.NATSURL()), "member", "ls", "-o", "json")
		return strings.Contains(out, `"metadata":{}`)
	})
	testenv.Eventually(t, "the warning about settings that need a restart", func() bool {
		return strings.Contains(log(), `take effect after a restart: node=n1 settings="peer-backlog, election-timeout-min"`) ||
			strings.Contains(log(), `take effect after a restart: node=n1 settings="election-timeout-min, peer-backlog"`)
	})
	// Settings that the data directory or the cluster overrides get specific warnings.
	for text, want := range map[string]string{
		"peers: [n1=127.0.0.1:1, n2=127.0.0.1:2]\n":                `use "coordd member" to change it.*: node=n1 settings=peers`,
		"join: [127.0.0.1:2]\n":                                    `use "coordd member" to change it.*: node=n1 settings=join`,
		"cluster: other\n":                                         `revert them.*: node=n1 settings=cluster`,
		"standby: true\npeers: [n1=127.0.0.1:1, n2=127.0.0.1:2]\n": `use "coordd member standby" to change it.*: node=n1 settings=standby`,
	} {
		write("log-level: debug\n" + text)
		hup()
		want := regexp.MustCompile(strings.ReplaceAll(want, `"`, "`"))
		testenv.Eventually(t, "the warning for "+text, func() bool { return want.MatchString(log()) })
	}
	// An invalid file is reported and changes nothing.
	for text, want := range map[string]string{
		"log-levle: error\n":            `coordd.yaml:1: unknown key \"log-levle\"`,
		"log-level: loud\n":             `log-level: invalid value \"loud\": must be one of`,
		"election-timeout-min: -3s\n":   "election-timeout-min: ",
		"log-level: error\nname: [n1\n": "coordd.yaml: yaml: line ",
	} {
		write(text)
		hup()
		testenv.Eventually(t, "the report of "+text, func() bool {
			return strings.Contains(log(), "failed to reload configuration; keeping the current settings") && strings.Contains(log(), want)
		})
	}
	write("log-level: debug\n")
	hup()
	testenv.Eventually(t, "the unchanged log level", func() bool { return strings.Count(log(), "reloaded settings") >= 4 })
	// Opening a FIFO would block this reload and all later ones.
	check(t, errors.Join(os.Remove(file), syscall.Mkfifo(file, 0o600)))
	hup()
	testenv.Eventually(t, "the FIFO to be rejected", func() bool { return strings.Contains(log(), "coordd.yaml: must be a regular file") })
	check(t, n.Stop())
}

// TestServeSIGHUPReloadsCertificatesAndUsers replaces the certificate and user files, first with
// invalid ones.
func TestServeSIGHUPReloadsCertificatesAndUsers(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	pki := filepath.Join(dir, "pki")
	run := func(args ...string) {
		t.Helper()
		if _, errOut, code := clitest.Coordd(t, os.Environ(), args...); code != 0 {
			t.Fatalf("%v: code %d: %s", args, code, errOut)
		}
	}
	run("pki", "init", "--dir", pki)
	run("pki", "issue", "--dir", pki, "--name", "n1")
	users := filepath.Join(dir, "users.yaml")
	write := func(path, text string) {
		t.Helper()
		check(t, os.WriteFile(path, []byte(text), 0o600))
	}
	read := func(path string) string {
		t.Helper()
		b, err := os.ReadFile(path)
		check(t, err)
		return string(b)
	}
	write(users, "users:\n  - {user: a, password: pa, namespaces: [default]}\n")
	cert, key, ca := filepath.Join(pki, "n1.crt"), filepath.Join(pki, "n1.key"), filepath.Join(pki, "ca.crt")
	n := startNode(t, "--node-tls-cert", cert, "--node-tls-key", key, "--node-tls-ca", ca, "--nats-users", users)
	get := func(user string) int {
		t.Helper()
		_, _, code := clitest.Coordd(t, clitest.ClientEnv(n.NATSURL()),
			"lock", "get", "x", "--tls-ca", ca, "--user", user, "--password", "p"+user)
		return code
	}
	hup := func(want string) {
		t.Helper()
		check(t, n.Signal(syscall.SIGHUP))
		testenv.Eventually(t, want, func() bool { return strings.Contains(n.Output(), want) })
	}

	oldCert, oldKey := read(cert), read(key)
	// Opening a FIFO would block this reload and all later ones.
	for _, path := range []string{users, cert} {
		old := read(path)
		check(t, errors.Join(os.Remove(path), syscall.Mkfifo(path, 0o600)))
		hup(filepath.Base(path) + ": must be a regular file")
		check(t, os.Remove(path))
		write(path, old)
	}

	// If either file is invalid, valid changes to the other still apply.
	write(users, "users:\n  - {user: b, pass: pb, namespaces: [default]}\n")
	hup(`users.yaml:2: unknown key \"pass\"`)
	write(users, "users:\n  - {user: b, password: pb, namespaces: [default]}\n")
	write(cert, oldKey)
	write(key, oldCert)
	hup("a certificate: the two files are swapped")
	if a, b := get("a"), get("b"); a != exitDenied || b != exitOK {
		t.Errorf("lock get exited with %d for the old user and %d for the new one, want %d and 0", a, b, exitDenied)
	}

	write(cert, oldCert)
	write(key, oldKey)
	run("pki", "issue", "--dir", pki, "--name", "n1", "--force")
	hup("reloaded certificates")
	testenv.Eventually(t, "the new user", func() bool { return get("b") == exitOK })
	if get("a") != exitDenied {
		t.Error("the removed user can still connect")
	}
	check(t, n.Stop())
}

func TestServeStopsWhenParentPipeCloses(t *testing.T) {
	t.Parallel()
	r, w, err := os.Pipe()
	check(t, err)
	defer r.Close()
	n := testenv.NewNode(t, "n1")
	cmd := n.Command("coordd", "--parent-fd", "3")
	cmd.ExtraFiles = []*os.File{r}
	p := testenv.Start(t, cmd)
	check(t, testenv.WaitReady(n.HTTP, p))
	check(t, w.Close())
	clitest.ExitCode(t, p)
	_, errOut, code := clitest.Coordd(t, os.Environ(), "serve", "--parent-fd", "99")
	if code != exitUsage || !strings.Contains(errOut, "99: not an open file descriptor") {
		t.Errorf("code %d: %s", code, errOut)
	}
}
