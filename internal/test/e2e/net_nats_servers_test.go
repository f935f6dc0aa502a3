//go:build net

package e2e

import (
	"cmp"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"

	"github.com/coordd/coordd/internal/test/testenv"
)

const natsServerPackage = "github.com/nats-io/nats-server/v2"

// natsServerBinary builds the version of nats-server that the module requires.
func natsServerBinary(t *testing.T) string {
	t.Helper()
	program := asShipped(testenv.Root(t))
	program.Package = natsServerPackage
	return program.Build(t)
}

// natsHost is a nats-server process on its own host.
type natsHost struct {
	t                 *testing.T
	host, binary, dir string
	config            string // without a fault
	proc              *testenv.Process
}

func startNATSHost(t *testing.T, binary, host, config string) *natsHost {
	t.Helper()
	h := &natsHost{t: t, host: host, binary: binary, dir: t.TempDir(), config: config}
	h.start()
	t.Cleanup(func() {
		h.kill()
		if t.Failed() {
			t.Logf("log of %s, last lines:\n%s", host, h.proc.Tail())
		}
	})
	return h
}

func (h *natsHost) url() string { return fmt.Sprintf("tls://%s.test:%d", h.host, portNATS) }

func (h *natsHost) start() { h.restart(h.config) }

func (h *natsHost) kill() {
	if h.proc != nil {
		h.proc.Kill()
	}
}

func (h *natsHost) restart(config string) {
	h.kill()
	cmd := exec.Command("ip", "netns", "exec", h.host, h.binary, "--config", h.write(config))
	proc, err := testenv.Launch(cmd, filepath.Join(h.dir, "log"))
	testenv.Must(h.t, err)
	h.proc = proc
	h.awaitLog(0, "Server is ready")
}

func (h *natsHost) reload(config string) {
	h.write(config)
	offset := len(h.proc.Output())
	h.signal(syscall.SIGHUP)
	h.awaitLog(offset, "Reloaded server configuration")
}

func (h *natsHost) signal(s os.Signal) { testenv.Must(h.t, h.proc.Signal(s)) }

func (h *natsHost) write(config string) (path string) {
	path = filepath.Join(h.dir, "nats-server.conf")
	testenv.Must(h.t, os.WriteFile(path, []byte("server_name: "+h.host+"\n"+config), 0o600))
	return path
}

func (h *natsHost) awaitLog(offset int, text string) {
	testenv.Eventually(h.t, fmt.Sprintf("%s to log %q", h.host, text), func() bool {
		log := h.proc.Output()[offset:]
		if !h.proc.Running() || strings.Contains(log, "Failed to reload") {
			h.t.Fatalf("%s logged %q, want %q", h.host, log, text)
		}
		return strings.Contains(log, text)
	})
}

// natsEdit replaces the first match of a pattern in a server's configuration.
type natsEdit struct{ pattern, replacement string }

func (e natsEdit) apply(t *testing.T, config string) string {
	pattern := regexp.MustCompile(e.pattern)
	at := pattern.FindStringSubmatchIndex(config)
	if at == nil {
		t.Fatalf("the search for %s found nothing, want a match in:\n%s", e.pattern, config)
	}
	return config[:at[0]] + string(pattern.ExpandString(nil, e.replacement, config, at)) + config[at[1]:]
}

// deny replaces a subject in one list of a user's permissions with an unused subject.
func deny(user, list, subject string) natsEdit {
	return natsEdit{`(ALLOW_` + user + `: \{[^}]*` + list + `: \[[^\]]*)"` + regexp.QuoteMeta(subject) + `"`, `$1"unused"`}
}

func serverLimit(setting string) natsEdit { return natsEdit{`^`, setting + "\n"} }
func accountLimit(setting string) natsEdit {
	return natsEdit{`COORDD \{`, "$0\nlimits {" + setting + "}"}
}

// hubHost is the server to which leaf nodes connect.
const hubHost = "hub"

// natsConfig returns a server's configuration: TLS, the permissions of deploy/nats, and otherwise the
// defaults of NATS, whose pings need minutes to detect a silent peer.
func natsConfig(g *grayCluster, host string, leaves bool, nodePassword string) string {
	p := g.Profile
	cert, key, err := p.Issue(host, host+".test")
	testenv.Must(g.t, err)
	sample, err := os.ReadFile("../../../deploy/nats/nats-server.conf")
	testenv.Must(g.t, err)
	permissions := strings.Join(regexp.MustCompile(`(?ms)^ALLOW_\w+: \{.*?^\}\n`).FindAllString(string(sample), -1), "")
	permissions = strings.ReplaceAll(permissions, "coord.v1.a.", "coord.v1."+testenv.Namespace+".")
	for _, user := range []testenv.User{p.App, p.Operator} { // in the order of the sample
		nkey := regexp.MustCompile(`U[A-Z2-7]{55}`).FindString(permissions)
		permissions = strings.ReplaceAll(permissions, cmp.Or(nkey, user.Name), user.Name)
	}
	links := `cluster {name: company, listen: "{address}:{link}", {tls},
  routes: ["nats://s1.test:{link}", "nats://s2.test:{link}", "nats://s3.test:{link}"], advertise: "{host}:{link}"}`
	switch {
	case host == hubHost:
		links = `leafnodes {listen: "{address}:{link}", no_advertise: true, {tls}}`
	case leaves:
		links = `leafnodes {remotes: [{url: "tls://leaf:{node}@hub.test:{link}", account: COORDD, {tls}}]}`
	}
	return strings.NewReplacer(
		"{address}", g.f.addr(host), "{host}", host+".test", "{port}", fmt.Sprint(portNATS), "{link}", fmt.Sprint(portExternalNATS),
		"{tls}", fmt.Sprintf("tls {cert_file: %q, key_file: %q, ca_file: %q, timeout: 5}", cert, key, p.CA),
		"{node}", nodePassword, "{app}", p.App.Password, "{operator}", p.Operator.Password,
	).Replace(permissions + links + `
listen: "{address}:{port}"
client_advertise: "{host}:{port}"
{tls}
accounts {
  COORDD {
    users: [
      {user: node, password: "{node}", permissions: $ALLOW_NODE}
      {user: app, password: "{app}", permissions: $ALLOW_CLIENT_OF_A}
      {user: operator, password: "{operator}", permissions: $ALLOW_OPERATOR}
      {user: leaf, password: "{node}"}
    ]
  }
}
`)
}
