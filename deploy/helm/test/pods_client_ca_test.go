//go:build pods && linux

package helmtest

import (
	"crypto/tls"
	"fmt"
	"net/http"
	"testing"
	"time"

	"github.com/coordd/coordd/internal/test/testenv"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/intstr"
)

// awaitCertificateStatus waits until every pod responds to the certificate with that status.
func (s *site) awaitCertificateStatus(cert *testenv.Certificate, path string, want int) {
	s.t.Helper()
	config := &tls.Config{ServerName: siteHost, RootCAs: s.roots, Certificates: []tls.Certificate{cert.Certificate}}
	for _, p := range s.members() {
		s.await(fmt.Sprintf("status %d for %s at %s", want, path, p.Name), func() error {
			url := "https://" + p.address(intstr.FromString("http")) + path
			status, body, err := httpGet(s.t.Context(), url, config, http.Header{})
			if err == nil && status != want {
				return fmt.Errorf("GET returned status %d, want %d: %s", status, want, body)
			}
			return err
		})
	}
}

func TestPodsEnableCertificateLogins(t *testing.T) {
	if !isolate(t) {
		return
	}
	const (
		identity = "spiffe://example.org/ns/billing/sa/api"
		lock     = "/api/v1/locks/x"
	)
	s := newSite(t)
	issueUnderNewCA := func() *testenv.Certificate {
		ca := testenv.NewWorkloadCA(t)
		s.apply(&corev1.ConfigMap{
			ObjectMeta: metav1.ObjectMeta{Name: "bundle", Namespace: releaseNamespace},
			Data:       map[string]string{"bundle.crt": string(ca.PEM)},
		})
		return ca.Issue(t, time.Hour, identity)
	}
	s.deploy(nil)
	h := s.holdLock("held")

	first := issueUnderNewCA()
	s.deploy(map[string]any{"tls": map[string]any{
		"existingSecret": "tls",
		"clientCA":       map[string]any{"existingConfigMap": "bundle", "key": "bundle.crt"},
	}})
	pods := s.members()
	user := fmt.Sprintf("  - {user: billing, certificate: [%q], namespaces: [billing]}\n", identity)
	s.setKeys("auth", map[string]string{"users.yaml": siteUsers + user})
	s.awaitCertificateStatus(first, lock, http.StatusOK)
	s.awaitCertificateStatus(first, lock+"?namespace=default", http.StatusForbidden)

	second := issueUnderNewCA()
	s.awaitCertificateStatus(second, lock, http.StatusOK)
	s.awaitCertificateStatus(first, lock, http.StatusUnauthorized)

	s.rejects(map[string]any{"tls": map[string]any{"existingSecret": "tls"}}, "cannot start without a client CA")
	s.requireUndisturbed(pods)
	h.requireHeld()
}
