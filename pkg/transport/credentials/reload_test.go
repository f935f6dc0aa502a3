package credentials

import (
	"crypto/ed25519"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/go-hclog"
)

const day = 24 * time.Hour

func require(t *testing.T, operation string, err error) {
	t.Helper()
	if err != nil {
		t.Fatalf("%s returned %v, want no error", operation, err)
	}
}

// keyOf derives a key from a name, so that a second certificate with that name is a renewal.
func keyOf(name string) ed25519.PrivateKey {
	seed := make([]byte, ed25519.SeedSize)
	copy(seed, name)
	return ed25519.NewKeyFromSeed(seed)
}

// sign returns the PEM certificate of member n1 or of a CA. Unlike Authority, sign lets a
// certificate outlast its issuer.
func sign(t *testing.T, name, issuer string, days time.Duration) string {
	t.Helper()
	template := &x509.Certificate{Subject: pkix.Name{CommonName: name}, IsCA: name != "n1", BasicConstraintsValid: true,
		NotBefore: time.Now().Add(-365 * day), NotAfter: time.Now().Add(days * day)}
	if !template.IsCA {
		template.URIs = []*url.URL{{Scheme: scheme, Host: "prod", Path: "/n1"}}
		template.ExtKeyUsage = []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth}
	}
	parent := &x509.Certificate{Subject: pkix.Name{CommonName: issuer}}
	der, err := x509.CreateCertificate(rand.Reader, template, parent, keyOf(name).Public(), keyOf(issuer))
	require(t, "CreateCertificate", err)
	return string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der}))
}

func write(t *testing.T, path, text string) string {
	t.Helper()
	require(t, "WriteFile", os.WriteFile(path, []byte(text), 0o600))
	return path
}

// load returns the credentials of n1, whose AuthorityDir does not exist yet, and their log.
func load(t *testing.T, chain, bundle string) (*Credentials, *strings.Builder) {
	t.Helper()
	key, err := x509.MarshalPKCS8PrivateKey(keyOf("n1"))
	require(t, "MarshalPKCS8PrivateKey", err)
	dir := t.TempDir()
	log := &strings.Builder{}
	c, err := Load(Config{
		Cluster: "prod", Member: "n1", Logger: hclog.New(&hclog.LoggerOptions{Output: log}),
		Cert:         write(t, filepath.Join(dir, "cert"), chain),
		Key:          write(t, filepath.Join(dir, "key"), string(pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: key}))),
		Authority:    write(t, filepath.Join(dir, "ca"), bundle),
		AuthorityDir: filepath.Join(dir, "more"),
	})
	require(t, "Load", err)
	return c, log
}

func TestExpiryCoversTheChainInUse(t *testing.T) {
	t.Parallel()
	leaf := sign(t, "n1", "root", 90)
	root := sign(t, "root", "root", 900)
	for name, test := range map[string]struct {
		chain, bundle string
		days          time.Duration
		warning       string
	}{
		"leaf":         {sign(t, "n1", "root", 2), root, 2, "CN=n1"},
		"intermediate": {sign(t, "n1", "middle", 90) + sign(t, "middle", "root", 3), root, 3, "CN=middle"},
		"root":         {leaf, sign(t, "root", "root", 4), 4, "CN=root"},
		"unused CAs":   {leaf, sign(t, "old", "old", 1) + sign(t, "older", "older", -1) + root, 90, ""},
		"renewed CA":   {leaf, sign(t, "root", "root", 1) + root, 90, ""},
	} {
		c, log := load(t, test.chain, test.bundle)
		if got := time.Until(c.NotAfter()).Round(day); got != test.days*day {
			t.Errorf("%s: NotAfter is in %v, want %v", name, got, test.days*day)
		}
		c.poll(time.Now())
		if got := log.String(); !strings.Contains(got, test.warning) || (got == "") != (test.warning == "") {
			t.Errorf("%s: poll logged %q, want a warning about %q, if any", name, got, test.warning)
		}
		c.poll(c.NotAfter().Add(-time.Minute))
		c.poll(c.NotAfter().Add(time.Minute))
		c.poll(c.NotAfter().Add(time.Hour))
		if got := strings.Count(log.String(), "has expired"); got != 1 {
			t.Errorf("%s: polls logged the expiry %d times, want once", name, got)
		}
	}
}

// The error for an expired CA includes the current time, so its text differs at each poll.
func TestPollReportsLastingFailureOnce(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		root := sign(t, "root", "root", 900)
		c, log := load(t, sign(t, "n1", "root", 90), root)
		write(t, c.cfg.Authority, sign(t, "root", "root", -1))
		for i := range 4 {
			c.poll(time.Now())
			if err := c.State().ReloadError; (err != nil) != (i > 0) {
				t.Errorf("ReloadError after poll %d is %v, want an error from the second poll on", i+1, err)
			}
			time.Sleep(pollInterval)
		}
		if got := strings.Count(log.String(), "renew or replace that CA"); got != 1 {
			t.Errorf("polls logged the failure %d times, want once:\n%s", got, log)
		}
		write(t, c.cfg.Authority, root)
		c.poll(time.Now())
		require(t, "ReloadError with the previous files", c.State().ReloadError)
	})
}

func TestAuthorityDirFollowsItsFiles(t *testing.T) {
	t.Parallel()
	root := sign(t, "root", "root", 900)
	c, _ := load(t, sign(t, "n1", "root", 90), root)
	expectAuthorities := func(want int) {
		t.Helper()
		require(t, "Reload", c.Reload())
		if got := len(c.State().Authorities); got != want {
			t.Fatalf("Reload found %d CAs, want %d", got, want)
		}
	}
	dir := t.TempDir()
	require(t, "Symlink", os.Symlink(dir, c.cfg.AuthorityDir))
	require(t, "Symlink", os.Symlink("missing", filepath.Join(dir, "dangling.crt")))
	write(t, filepath.Join(dir, "duplicate.crt"), root)
	write(t, filepath.Join(dir, "empty.crt"), "")
	write(t, filepath.Join(dir, "notes.txt"), "no certificate")
	write(t, filepath.Join(dir, "new.crt"), sign(t, "new", "new", 900))
	expired := write(t, filepath.Join(dir, "expired.crt"), sign(t, "old", "old", -1))
	write(t, c.cfg.Cert, sign(t, "n1", "new", 90))
	expectAuthorities(3)

	write(t, expired, "corrupt")
	if err := c.Reload(); err == nil || !strings.Contains(err.Error(), "expired.crt") {
		t.Errorf("Reload with a corrupt file returned %v, want an error that names the file", err)
	}
	require(t, "Remove", os.Remove(expired))
	expectAuthorities(2)
}
