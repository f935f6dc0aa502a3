package config

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/pkg/transport/credentials/credentialstest"
)

func TestCertificateLoginSettings(t *testing.T) {
	t.Parallel()
	node := credentialstest.New(t, "coordd").Files(t, t.TempDir(), "n1")
	ca := testenv.NewWorkloadCA(t)
	caFile, keyFile := ca.Write(t, t.TempDir())
	leafFile, _ := ca.Issue(t, time.Hour, "dns:a").Write(t, t.TempDir())
	withCA := func(path string) func(*Config) { return func(c *Config) { c.ClientTLSCA = path } }
	withoutTLS := func(clientCA string) func(*Config) {
		return func(c *Config) {
			c.ClientTLSCA = clientCA
			c.NodeTLSCert = ""
			c.NodeTLSKey = ""
			c.NodeTLSCA = ""
		}
	}
	unchanged := withCA(caFile)
	for _, test := range []struct {
		certificate string
		change      func(*Config)
		want        string // empty for valid settings
	}{
		{`["spiffe://example.org/a", "dns:a.example.org", "urn:example:a"]`, unchanged, ""},
		{`["coordd://coordd/client/a"]`, withCA(""), ""},
		{`["dns:a"]`, withCA(""), "requires --client-tls-ca"},
		{`["dns:a"]`, withCA(caFile + "x"), "no such file"},
		{`["dns:a"]`, withCA(keyFile), "no certificate in the file"},
		{`["dns:a"]`, withCA(node.Authority), "is also a member CA"},
		{`["dns:a"]`, withCA(leafFile), "not a CA certificate"},
		{`["dns:a"]`, withCA(t.TempDir()), "is a directory"},
		{`["dns:a"]`, withoutTLS(caFile), "requires TLS"},
		{`["coordd://coordd/client/a"]`, withoutTLS(""), "requires TLS"},
		{`["dns:a"]`, func(c *Config) { c.NATSUsers = "" }, "requires --nats-users"},
		{`["dns:a"]`, func(c *Config) { c.NATSExternal = "nats://127.0.0.1:1" }, "cannot be combined with --nats-external"},
		{`["coordd://other/client/a"]`, unchanged, `not valid in cluster "coordd"`},
		{`["coordd://coordd/n1"]`, unchanged, "must be like coordd://CLUSTER/client/NAME"},
		{`["spiffe://example.org/*"]`, unchanged, "patterns are not supported"},
		{`["URI:spiffe://example.org/a"]`, unchanged, "omit the prefix"},
		{`["dns://a"]`, unchanged, "must be like dns:"},
		{`["a.example.org"]`, unchanged, "must be a URI"},
		{`[""]`, unchanged, "must be a URI"},
		{`[]`, unchanged, "missing password or certificate"},
		{`"dns:a"`, unchanged, "certificate must be a list"},
		{`["dns:a"], password: p`, unchanged, "cannot be combined with nkey or password"},
		{`["dns:a"]}, {user: b, status: true, certificate: ["dns:A"]`, unchanged, "listed for both a and b"},
	} {
		cfg := valid(func(c *Config) {
			c.NodeTLSCert = node.Cert
			c.NodeTLSKey = node.Key
			c.NodeTLSCA = node.Authority
			c.ClientTLSCA = caFile
			c.NATSUsers = filepath.Join(t.TempDir(), "users.yaml")
			users := "users: [{user: a, status: true, certificate: " + test.certificate + "}]"
			testenv.Must(t, os.WriteFile(c.NATSUsers, []byte(users), 0o600))
			test.change(c)
		})
		err := cfg.Complete()
		if (err == nil) != (test.want == "") || err != nil && !strings.Contains(err.Error(), test.want) {
			t.Errorf("Complete with certificate %s returned %v, want %q", test.certificate, err, test.want)
		}
	}
}
