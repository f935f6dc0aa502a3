package credentialstest

import (
	"bytes"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/coordd/coordd/pkg/transport/credentials"
)

// Authority is a cluster CA together with its PEM-encoded certificate.
type Authority struct {
	*credentials.Authority
	Cert []byte
}

// New creates a CA that is valid for one day.
func New(t testing.TB, cluster string) Authority {
	t.Helper()
	a, pair, err := credentials.NewAuthority(cluster, time.Now(), 24*time.Hour)
	if err != nil {
		t.Fatal(err)
	}
	return Authority{a, pair.Cert}
}

// Pair issues a certificate for the loopback hosts. The certificate is backdated by one hour and
// expires after valid.
func (a Authority) Pair(t testing.TB, name credentials.Name, valid time.Duration) credentials.Pair {
	t.Helper()
	pair, err := a.Issue(name, []string{"localhost", "127.0.0.1", "::1"}, time.Now(), valid)
	if err != nil {
		t.Fatal(err)
	}
	return pair
}

// Member returns credentials for a member of the CA's cluster. The member trusts this CA and the
// CAs in others.
func (a Authority) Member(t testing.TB, name string, others ...Authority) *credentials.Credentials {
	t.Helper()
	c, err := credentials.Load(a.Files(t, t.TempDir(), name, others...))
	if err != nil {
		t.Fatal(err)
	}
	return c
}

// Files writes or overwrites a member's credential files in dir and returns a Config that refers to
// them.
func (a Authority) Files(t testing.TB, dir, name string, others ...Authority) credentials.Config {
	t.Helper()
	roots := [][]byte{a.Cert}
	for _, o := range others {
		roots = append(roots, o.Cert)
	}
	cfg := Write(t, dir, a.Pair(t, credentials.Name{Cluster: a.Cluster(), Member: name}, time.Hour), roots...)
	cfg.Cluster = a.Cluster()
	cfg.Member = name
	return cfg
}

// Write writes a certificate, its key and a CA bundle to dir and returns a Config that refers to
// the files.
func Write(t testing.TB, dir string, pair credentials.Pair, authorities ...[]byte) credentials.Config {
	t.Helper()
	cfg := credentials.Config{
		Cert:      filepath.Join(dir, "cert.pem"),
		Key:       filepath.Join(dir, "key.pem"),
		Authority: filepath.Join(dir, "ca.pem"),
	}
	for file, content := range map[string][]byte{
		cfg.Cert: pair.Cert, cfg.Key: pair.Key, cfg.Authority: bytes.Join(authorities, nil),
	} {
		if err := os.WriteFile(file, content, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	return cfg
}
