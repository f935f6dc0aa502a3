package certlogin

import (
	"crypto/x509"
	"slices"
	"testing"
	"time"

	"github.com/coordd/coordd/internal/test/testenv"
)

const (
	workloadName = "spiffe://example.org/api"
	clientName   = "coordd://prod/client/api"
)

func TestEachCAIssuesOnlyItsOwnNames(t *testing.T) {
	t.Parallel()
	ca := testenv.NewWorkloadCA(t)
	roots := []*x509.Certificate{ca.Leaf}
	chain := []*x509.Certificate{ca.Issue(t, time.Hour, workloadName, clientName).Leaf}
	for role, test := range map[string]struct {
		trust *Trust
		want  []string
	}{
		"member CA":             {NewTrust("prod", roots, nil), []string{clientName}},
		"client CA":             {NewTrust("prod", nil, roots), []string{workloadName}},
		"member and client CA":  {NewTrust("prod", roots, roots), []string{workloadName}},
		"CA of another cluster": {NewTrust("test", roots, nil), nil},
	} {
		id, err := test.trust.Verify(chain, time.Now())
		if !slices.Equal(id.Names, test.want) {
			t.Errorf("Verify under the %s returned %q and %v, want %q", role, id.Names, err, test.want)
		}
		if want := slices.Contains(test.want, clientName); id.OfCluster != want {
			t.Errorf("Verify under the %s returned OfCluster %v, want %v", role, id.OfCluster, want)
		}
	}
}

func TestCachedIdentityEndsWithItsChain(t *testing.T) {
	t.Parallel()
	root := testenv.NewWorkloadCA(t)
	intermediate := testenv.SignCertificate(t, root, testenv.CATemplate(time.Hour))
	chain := []*x509.Certificate{intermediate.Issue(t, 2*time.Hour, workloadName).Leaf, intermediate.Leaf}
	trust := NewTrust("prod", nil, []*x509.Certificate{root.Leaf})
	id, err := trust.Verify(chain, time.Now())
	testenv.Must(t, err)
	if want := intermediate.Leaf.NotAfter; !id.Expires.Equal(want) {
		t.Errorf("Verify returned expiry %v, want the intermediate's, %v", id.Expires, want)
	}
	for _, at := range []time.Time{id.Expires.Add(time.Second), chain[0].NotBefore.Add(-time.Second)} {
		if _, err := trust.Verify(chain, at); err == nil {
			t.Errorf("Verify at %v succeeded, want an error", at)
		}
	}
	if _, err := trust.Verify(chain[:1], time.Now()); err == nil {
		t.Error("Verify without the intermediate succeeded, want an error")
	}
}
