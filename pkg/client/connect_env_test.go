package client

import (
	"errors"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"
)

// setEnv replaces all of coordd's variables with the given assignments.
func setEnv(t *testing.T, assignments ...string) {
	for _, assignment := range os.Environ() {
		if name, _, _ := strings.Cut(assignment, "="); strings.HasPrefix(name, "COORDD_") {
			t.Setenv(name, "")
		}
	}
	for _, assignment := range assignments {
		name, value, _ := strings.Cut(assignment, "=")
		t.Setenv(name, value)
	}
}

func TestConnectFromEnvNamesAnInvalidVariable(t *testing.T) {
	inProcess := WithNATSOptions(nats.InProcessServer(fakeServer{}))
	for _, assignment := range []string{
		"COORDD_NATS_URL=http://app:hunter2@127.0.0.1:1", "COORDD_HTTP_URL=http://127.0.0.1:1", "COORDD_CONFIG=coordd.yaml",
		"COORDD_TIMEOUT=5", "COORDD_TIMEOUT=-1s", "COORDD_TTL=10ms", "COORDD_NAMESPACE=a.b", "COORDD_SUBJECT_PREFIX=*",
		"COORDD_TLS_CA=missing", "COORDD_TLS_CA=doc.go", "COORDD_TLS_CERT=doc.go", "COORDD_TLS_KEY=doc.go",
		"COORDD_CREDS=missing", "COORDD_NKEY=doc.go",
		"COORDD_TLS_CA=-----BEGIN PRIVATE KEY-----\nhunter2", "COORDD_CREDS=-----BEGIN NATS USER JWT-----\nhunter2",
		"COORDD_NKEY=SU" + strings.Repeat("A", 56) + " hunter2",
	} {
		setEnv(t, assignment)
		name, _, _ := strings.Cut(assignment, "=")
		_, err := ConnectFromEnv(t.Context(), inProcess)
		if !errors.Is(err, ErrBadRequest) || !strings.Contains(err.Error(), name) || strings.Contains(err.Error(), "hunter2") {
			t.Errorf("ConnectFromEnv with %s returned %v, want ErrBadRequest with the name and no password", assignment, err)
		}
	}
}

func TestConnectFromEnvPrefersOptions(t *testing.T) {
	s := startNATS(t, &server.Options{})
	setEnv(t, "COORDD_NAMESPACE=billing", "COORDD_TTL=1m30s", "COORDD_TIMEOUT=1m", "COORDD_OWNER=variable",
		"COORDD_SUBJECT_PREFIX=blue", "COORDD_TLS_CA=")
	c, err := ConnectFromEnv(t.Context(), WithOwner("option"), WithNATSOptions(nats.InProcessServer(s)))
	check(t, err)
	defer c.Close()
	got := [...]any{c.cfg.namespace, c.cfg.ttl, c.cfg.timeout, c.cfg.owner, c.cfg.prefix}
	if want := [...]any{"billing", 90 * time.Second, time.Minute, "option", "blue."}; got != want {
		t.Errorf("ConnectFromEnv applied the settings %v, want %v", got, want)
	}
	if cfg := connectTo(t, s).cfg; cfg.hasNamespace || cfg.ttl != defaultTTL {
		t.Errorf("Connect applied the namespace %q and the TTL %v, want the defaults", cfg.namespace, cfg.ttl)
	}
}
