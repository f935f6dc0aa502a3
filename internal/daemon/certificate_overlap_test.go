package daemon_test

import (
	"crypto/tls"
	"crypto/x509"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/coordd/coordd/internal/daemon/config"
	"github.com/coordd/coordd/internal/test/testenv"
)

func TestClientCABelowMemberCA(t *testing.T) {
	t.Parallel()
	below := func(ca *testenv.Certificate) *testenv.Certificate {
		return testenv.SignCertificate(t, ca, testenv.CATemplate(time.Hour))
	}
	withoutChain := func(ca *testenv.Certificate) string {
		return strings.SplitAfter(string(ca.PEM), "-----END CERTIFICATE-----\n")[0]
	}
	root := testenv.NewWorkloadCA(t)
	members := below(root)
	company := below(root)
	workloads := below(company)
	// No file of the node has the intermediate between the root and the client CA.
	clientCA := withoutChain(workloads)
	n := startWorkloadNode(t, func(cfg *config.Config) {
		cfg.NodeTLSCA, _ = root.Write(t, t.TempDir())
		cfg.NodeTLSCert, cfg.NodeTLSKey = members.Issue(t, time.Hour, "coordd://prod/n1").Write(t, t.TempDir())
		testenv.Must(t, os.WriteFile(cfg.ClientTLSCA, []byte(clientCA), 0o600))
	})
	cfg := n.Config()
	expectSeparation := func(t *testing.T) {
		t.Helper()
		for ca, status := range map[*testenv.Certificate]int{members: 200, workloads: 403} {
			cert := ca.Issue(t, time.Hour, "coordd://prod/n2", billingName)
			n.dial(t, cert).expect(status, "GET /metrics")
			chain, err := x509.ParseCertificates(slices.Concat(cert.Certificate.Certificate...))
			testenv.Must(t, err)
			err = n.Credentials().Peers().VerifyConnection(tls.ConnectionState{PeerCertificates: chain})
			if want := ca == members; (err == nil) != want {
				t.Errorf("peer verification returned %v, want success=%v", err, want)
			}
		}
		n.dial(t, workloads.Issue(t, time.Hour, billingName)).expect(200, listLocks)
		n.dial(t, workloads.Issue(t, time.Hour, clusterName)).expect(401, listLocks)
	}
	expectSeparation(t)

	const shared, issued = "is also a member CA", "was issued by a member CA"
	for name, test := range map[string]struct{ path, added, want string }{
		"member CA as client CA":        {cfg.ClientTLSCA, string(root.PEM), shared},
		"node's issuer as client CA":    {cfg.ClientTLSCA, string(members.PEM), shared},
		"client CA as member CA":        {cfg.NodeTLSCA, clientCA, shared},
		"client CA below member CA":     {cfg.ClientTLSCA, withoutChain(company), issued},
		"client CA below node's issuer": {cfg.ClientTLSCA, withoutChain(below(members)), issued},
		"member CA above client CA":     {cfg.NodeTLSCA, withoutChain(company), issued},
	} {
		t.Run("reload rejects "+name, func(t *testing.T) {
			original, err := os.ReadFile(test.path)
			testenv.Must(t, err)
			defer n.replace(t, test.path, string(original))
			n.replace(t, test.path, string(original)+test.added)
			err = n.Credentials().Reload()
			if want := test.path == cfg.ClientTLSCA; (err == nil) != want {
				t.Errorf("Reload of the member's files returned %v, want success=%v", err, want)
			}
			err = n.Tune(config.Tunables{LogLevel: "debug", PhiThreshold: cfg.PhiThreshold})
			if err == nil || !strings.Contains(err.Error(), test.want) {
				t.Errorf("Tune returned %v, want %q", err, test.want)
			}
			expectSeparation(t)
		})
	}
}

// The manual recommends this layout for one company root.
func TestClientCABesideMemberCA(t *testing.T) {
	t.Parallel()
	root := testenv.NewWorkloadCA(t)
	members := testenv.SignCertificate(t, root, testenv.CATemplate(time.Hour))
	workloads := testenv.SignCertificate(t, root, testenv.CATemplate(time.Hour))
	n := startWorkloadNode(t, func(cfg *config.Config) {
		cfg.NodeTLSCA, _ = members.Write(t, t.TempDir())
		cfg.NodeTLSCert, cfg.NodeTLSKey = members.Issue(t, time.Hour, "coordd://prod/n1").Write(t, t.TempDir())
		testenv.Must(t, os.WriteFile(cfg.ClientTLSCA, workloads.PEM, 0o600))
	})
	n.dial(t, workloads.Issue(t, time.Hour, billingName)).expect(200, listLocks)

	cfg := n.Config()
	n.replace(t, cfg.ClientTLSCA, string(testenv.NewWorkloadCA(t).PEM))
	testenv.Must(t, n.Tune(config.Tunables{LogLevel: "debug", PhiThreshold: cfg.PhiThreshold}))
	cert := workloads.Issue(t, time.Hour, "coordd://prod/n2")
	chain, err := x509.ParseCertificates(slices.Concat(cert.Certificate.Certificate...))
	testenv.Must(t, err)
	if n.Credentials().Peers().VerifyConnection(tls.ConnectionState{PeerCertificates: chain}) == nil {
		t.Error("peer verification accepted a certificate of a removed client CA, want an error")
	}
}
