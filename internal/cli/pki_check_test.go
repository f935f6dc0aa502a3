package cli

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/base/certchain"
	"github.com/coordd/coordd/internal/protocol/document"
	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/pkg/transport/credentials"
	"github.com/coordd/coordd/pkg/transport/credentials/credentialstest"
)

// The test checks the last step of a rotation, which removes the old CA, against states of n3.
func TestPKICheckRejectsUnsafeInstallation(t *testing.T) {
	t.Parallel()
	a := credentialstest.New(t, "prod")
	dir := t.TempDir()
	ca := filepath.Join(dir, "ca.crt")
	testenv.Must(t, os.WriteFile(ca, a.Cert, 0o600))
	for _, name := range []string{"n1", "n2", "n3"} {
		pair := a.Pair(t, credentials.Name{Cluster: "prod", Member: name}, time.Hour)
		testenv.Must(t, (&pkiFlags{dir: dir}).write(&issuedFiles{}, name, pair))
	}
	id := certchain.AuthorityIDs(a.Member(t, "n1").State().Authorities)[0]
	for _, test := range []struct {
		change    func(*coorddv1.NodeStatus)
		installed bool
		want      string
	}{
		{func(*coorddv1.NodeStatus) {}, false, "n3 ok safe to install"},
		{func(*coorddv1.NodeStatus) {}, true, "fail n3 has not loaded these files"},
		{func(n *coorddv1.NodeStatus) { n.Reachable = false }, false, "fail n3 is unreachable"},
		{func(n *coorddv1.NodeStatus) { n.Tls = nil }, false, "fail n3 runs version v1"},
		{func(n *coorddv1.NodeStatus) { n.CertificateEnd = nil }, false, "fail n3 does not use TLS"},
		{func(n *coorddv1.NodeStatus) { n.Name = "n4" }, false, "n4 fail certificate file"},
		{func(n *coorddv1.NodeStatus) { n.Tls.TrustedCas = []string{"old"} }, false, "n1.crt is not trusted by n3"},
		{func(n *coorddv1.NodeStatus) { n.Tls.IssuingCas = []string{"old"} }, false, "fail n3 still uses a certificate"},
		{func(n *coorddv1.NodeStatus) { n.Tls.ReloadError = "wrong key" }, false, "n3 ok safe to install"},
		{func(n *coorddv1.NodeStatus) { n.Tls.ReloadError = "wrong key" }, true, "fail n3 failed to reload"},
	} {
		nodes := healthy(time.Now())
		for _, n := range nodes {
			n.Cluster = &coorddv1.ClusterInfo{Name: "prod", Leader: "n1"}
			n.Tls = &coorddv1.TLSStatus{IssuingCas: []string{id}, TrustedCas: []string{id, "old"}}
		}
		test.change(nodes[2])
		p := pkiCheck{dir: dir, ca: ca, installed: test.installed}
		if got := fmt.Sprint(p.check(&clusterStatus{document.NewStatus(nodes)})); !strings.Contains(got, test.want) {
			t.Errorf("check returned %s, want %q", got, test.want)
		}
	}
}

func TestPKIIssueRejectsExpiredCA(t *testing.T) {
	t.Parallel()
	_, pair, err := credentials.NewAuthority("prod", time.Now(), -time.Minute)
	testenv.Must(t, err)
	p := pkiFlags{dir: t.TempDir()}
	testenv.Must(t, p.write(&issuedFiles{}, authorityName, pair))
	if _, err := p.authority(); err == nil || !strings.Contains(err.Error(), "expired on") {
		t.Errorf("loading an expired CA returned %v, want an error with the expiry date", err)
	}
}
