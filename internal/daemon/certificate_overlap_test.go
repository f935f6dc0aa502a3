package daemon_test

import (
	"crypto/tls"
	"crypto/x509"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/coordd/coordd/internal/config"
	"github.com/coordd/coordd/internal/test/testenv"
)

func TestClientCABelowMemberCA(t *testing.T) {
	t.Parallel()
	below := func(ca *testenv.Certificate) *testenv.Certificate {
		return testenv.SignCertificate(t, ca, testenv.CATemplate(time.Hour))
	}
	root := testenv.NewWorkloadCA(t)
	members := below(root)
	workloads := below(below(root))
	// No file of the node has the intermediate between the root and the client CA.
	clientCA := strings.SplitAfter(string(workloads.PEM), "-----END CERTIFICATE-----\n")[0]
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

	for name, test := range map[string]struct{ path, added string }{
		"member CA as client CA":     {cfg.ClientTLSCA, string(root.PEM)},
		"node's issuer as client CA": {cfg.ClientTLSCA, string(members.PEM)},
		"client CA as member CA":     {cfg.NodeTLSCA, clientCA},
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
			if want := "is also a member CA"; err == nil || !strings.Contains(err.Error(), want) {
				t.Errorf("Tune returned %v, want %q", err, want)
			}
			expectSeparation(t)
		})
	}
}
