package credentials_test

import (
	"crypto/tls"
	"errors"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/coordd/coordd/pkg/transport/credentials"
	"github.com/coordd/coordd/pkg/transport/credentials/credentialstest"
)

// must fails the test immediately if err is not nil.
func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// TestLoadRejectsInvalidFiles checks the error messages for unusable files.
func TestLoadRejectsInvalidFiles(t *testing.T) {
	t.Parallel()
	ours, foreign := credentialstest.New(t, "prod"), credentialstest.New(t, "prod")
	itself, root, err := credentials.NewAuthority("prod", time.Now(), time.Hour)
	if err != nil || itself.Cluster() != "prod" {
		t.Fatal(itself, err)
	}
	n1 := credentials.Name{Cluster: "prod", Member: "n1"}
	good := ours.Pair(t, n1, time.Hour)
	late, err := ours.Issue(n1, nil, time.Now().Add(3*time.Hour), time.Hour)
	must(t, err)
	after, afterCert, err := credentials.NewAuthority("prod", time.Now().Add(3*time.Hour), 24*time.Hour)
	must(t, err)
	early, err := after.Issue(n1, nil, time.Now(), time.Hour)
	must(t, err)
	for name, test := range map[string]struct {
		pair  credentials.Pair
		roots []byte
		mode  os.FileMode // mode of the key file
		want  string
	}{
		"good":            {good, ours.Cert, 0o600, ""},
		"for the group":   {good, ours.Cert, 0o640, ""},
		"world-readable":  {good, ours.Cert, 0o644, "chmod 600"},
		"without a name":  {root, ours.Cert, 0o600, "exactly one URI of the form coordd://CLUSTER/MEMBER: issue a new certificate with `credentials.Authority.Issue` for `n1`"},
		"expired":         {ours.Pair(t, n1, -time.Minute), ours.Cert, 0o600, ": expired on "},
		"clock behind":    {late, ours.Cert, 0o600, "not valid yet: the certificate is valid from "},
		"late authority":  {early, afterCert.Cert, 0o600, "not valid yet: "},
		"another member":  {ours.Pair(t, credentials.Name{Cluster: "prod", Member: "n2"}, time.Hour), ours.Cert, 0o600, `issued for member "n2", but this node is member "n1"`},
		"another cluster": {ours.Pair(t, credentials.Name{Cluster: "test", Member: "n1"}, time.Hour), ours.Cert, 0o600, `issued for cluster "test", but this node is in cluster "prod"`},
		"a client":        {ours.Pair(t, credentials.Name{Cluster: "prod", Client: "n1"}, time.Hour), ours.Cert, 0o600, `issued for client "n1", not for a member`},
		"another key":     {credentials.Pair{Cert: good.Cert, Key: ours.Pair(t, n1, time.Hour).Key}, ours.Cert, 0o600, "does not match the certificate in "},
		"other authority": {good, foreign.Cert, 0o600, "add the issuing CA to "},
		"no authority":    {good, good.Cert, 0o600, "is not a CA certificate"},
		"empty":           {good, nil, 0o600, "file is empty"},
		"swapped":         {credentials.Pair{Cert: good.Key, Key: good.Cert}, ours.Cert, 0o644, "contains a certificate: the two files are swapped"},
		"key for cert":    {credentials.Pair{Cert: good.Key, Key: good.Key}, ours.Cert, 0o600, "no certificate in the file, only PRIVATE KEY"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			cfg := credentialstest.Write(t, t.TempDir(), test.pair, test.roots)
			cfg.Cluster, cfg.Member = "prod", "n1"
			must(t, os.Chmod(cfg.Key, test.mode))
			_, err := credentials.Load(cfg)
			var file *credentials.FileError
			switch {
			case test.want == "" && err != nil, test.want != "" && (!errors.As(err, &file) || !strings.Contains(err.Error(), test.want)):
				t.Errorf("error %v, want %q", err, test.want)
			case errors.Is(err, credentials.ErrNotYetValid) != strings.HasPrefix(test.want, "not valid yet"):
				t.Errorf("%v: wrong ErrNotYetValid classification", err)
			case test.want != "":
				t.Log(err)
			}
		})
	}
	cfg := credentialstest.Write(t, t.TempDir(), good, ours.Cert)
	cfg.Key += ".missing"
	if _, err := credentials.Load(cfg); err == nil || !strings.Contains(err.Error(), "key file "+cfg.Key+": no such file") {
		t.Errorf("missing key: %v", err)
	}
}

// shake performs a TLS handshake and a short exchange, and returns the error of each side.
func shake(t testing.TB, server, client *tls.Config) (accepted, dialled error) {
	t.Helper()
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	must(t, err)
	defer listener.Close()
	done := make(chan error, 1)
	go func() {
		conn, err := listener.Accept()
		if err != nil {
			done <- err
			return
		}
		defer conn.Close()
		_, err = tls.Server(conn, server).Write([]byte{1})
		done <- err
	}()
	conn, err := net.Dial("tcp", listener.Addr().String())
	must(t, err)
	defer conn.Close()
	_, dialled = tls.Client(conn, client).Read(make([]byte, 1))
	conn.Close()
	return <-done, dialled
}

// TestHandshakes checks which certificates the peer and client listeners accept.
func TestHandshakes(t *testing.T) {
	t.Parallel()
	ours, theirs := credentialstest.New(t, "prod"), credentialstest.New(t, "prod")
	n1, n2 := ours.Member(t, "n1"), ours.Member(t, "n2")
	pool := n2.Peers()
	show := func(a credentialstest.Authority, name credentials.Name, valid time.Duration) *tls.Config {
		p := a.Pair(t, name, valid)
		cert, err := tls.X509KeyPair(p.Cert, p.Key)
		must(t, err)
		return &tls.Config{InsecureSkipVerify: true, Certificates: []tls.Certificate{cert}}
	}
	old := pool.Clone()
	old.MinVersion, old.MaxVersion = tls.VersionTLS12, tls.VersionTLS12
	foreign := theirs.Member(t, "n2")
	prod := func(member, client string) credentials.Name {
		return credentials.Name{Cluster: "prod", Member: member, Client: client}
	}
	for name, test := range map[string]struct {
		client *tls.Config
		// Expected errors from Peers, Clients(false) and Clients(true); empty if accepted.
		peer, open, demands string
	}{
		"member":                        {pool, "", "", ""},
		"client":                        {show(ours, prod("", "grafana"), time.Hour), "got a client certificate", "", ""},
		"no certificate":                {&tls.Config{InsecureSkipVerify: true}, "didn't provide a certificate", "", "didn't provide a certificate"},
		"expired":                       {show(ours, prod("n2", ""), -time.Minute), "expired", "expired", "expired"},
		"of another authority":          {show(theirs, prod("n2", ""), time.Hour), "unknown authority", "unknown authority", "unknown authority"},
		"of another cluster":            {show(ours, credentials.Name{Cluster: "test", Member: "n2"}, time.Hour), "belongs to another cluster", "belongs to another cluster", "belongs to another cluster"},
		"TLS 1.2":                       {old, "unsupported versions", "unsupported versions", "unsupported versions"},
		"member that trusts another CA": {foreign.Peers(), "bad certificate", "bad certificate", "bad certificate"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			for _, listener := range []struct {
				kind   string
				config *tls.Config
				want   string
			}{{"peers", n1.Peers(), test.peer}, {"clients", n1.Clients(false), test.open}, {"clients with certificates", n1.Clients(true), test.demands}} {
				accepted, dialled := shake(t, listener.config, test.client)
				if listener.want == "" && (accepted != nil || dialled != nil) {
					t.Errorf("%s: unexpected rejection: %v; %v", listener.kind, accepted, dialled)
				}
				if listener.want != "" && (accepted == nil || dialled == nil || !strings.Contains(accepted.Error(), listener.want)) {
					t.Errorf("%s: %v, want %q; the other side: %v", listener.kind, accepted, listener.want, dialled)
				}
			}
		})
	}
}

// TestRotation rotates a certificate and then the CA, one member at a time, without a failed
// handshake.
func TestRotation(t *testing.T) {
	t.Parallel()
	first, second := credentialstest.New(t, "prod"), credentialstest.New(t, "prod")
	dirs, nodes := map[string]string{"n1": t.TempDir(), "n2": t.TempDir()}, map[string]*credentials.Credentials{}
	for name, dir := range dirs {
		var err error
		if nodes[name], err = credentials.Load(first.Files(t, dir, name)); err != nil {
			t.Fatal(err)
		}
	}
	for _, step := range []struct {
		what         string
		signs, other credentialstest.Authority
	}{{"new certificates", first, first}, {"both authorities", first, second}, {"certificates of the new one", second, first}, {"the new one alone", second, second}} {
		for name, c := range nodes {
			step.signs.Files(t, dirs[name], name, step.other)
			if err := c.Reload(); err != nil {
				t.Fatalf("%s on %s: %v", step.what, name, err)
			}
			for _, direction := range [][2]string{{"n1", "n2"}, {"n2", "n1"}} {
				if accepted, dialled := shake(t, nodes[direction[0]].Peers(), nodes[direction[1]].Peers()); accepted != nil || dialled != nil {
					t.Errorf("%s, after %s reloaded: %v; %v", step.what, name, accepted, dialled)
				}
			}
		}
	}
	if accepted, _ := shake(t, nodes["n1"].Peers(), first.Member(t, "n2", second).Peers()); accepted == nil {
		t.Error("the old CA is still trusted")
	}
}

// TestReloadIgnoresInvalidFile checks that a failed reload keeps the current credentials.
func TestReloadIgnoresInvalidFile(t *testing.T) {
	t.Parallel()
	a := credentialstest.New(t, "prod")
	cfg := a.Files(t, t.TempDir(), "n1")
	var ends []time.Time
	cfg.Changed = func(end time.Time) { ends = append(ends, end) }
	c, err := credentials.Load(cfg)
	must(t, err)
	was := c.NotAfter()
	must(t, os.WriteFile(cfg.Cert, []byte("oops"), 0o600))
	if err := c.Reload(); err == nil {
		t.Error("an invalid file was accepted")
	}
	if accepted, dialled := shake(t, c.Peers(), a.Member(t, "n2").Peers()); accepted != nil || dialled != nil || c.NotAfter() != was {
		t.Errorf("the old certificate is not in use: %v; %v", accepted, dialled)
	}
	credentialstest.Write(t, filepath.Dir(cfg.Cert), a.Pair(t, credentials.Name{Cluster: "prod", Member: "n1"}, 2*time.Hour), a.Cert)
	if err := c.Reload(); err != nil || !c.NotAfter().After(was) || len(ends) != 2 || ends[1] != c.NotAfter() {
		t.Errorf("Reload = %v, NotAfter = %v, Changed calls = %v", err, c.NotAfter(), ends)
	}
}
