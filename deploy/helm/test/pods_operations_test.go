//go:build pods && linux

package helmtest

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"

	certmanagerv1 "github.com/cert-manager/cert-manager/pkg/apis/certmanager/v1"
	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/pkg/client"
	monitoringv1 "github.com/prometheus-operator/prometheus-operator/pkg/apis/monitoring/v1"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/labels"
)

// scrape requests each target of the ServiceMonitor as Prometheus does, and returns the bodies.
func (s *site) scrape(authorize bool) (bodies []string, err error) {
	monitor := list[*monitoringv1.ServiceMonitor](s.cluster)[0].Spec
	for _, e := range monitor.Endpoints {
		more, err := s.scrapeEndpoint(monitor.Selector.MatchLabels, e, authorize)
		if err != nil {
			return nil, err
		}
		bodies = append(bodies, more...)
	}
	return bodies, nil
}

func (s *site) scrapeEndpoint(selector labels.Set, e monitoringv1.Endpoint, authorize bool) (bodies []string, err error) {
	secret := func(ref *corev1.SecretKeySelector) []byte {
		return value(get[*corev1.Secret](s.cluster, ref.Name)).Data[ref.Key]
	}
	config, header := &tls.Config{ServerName: value(e.TLSConfig.ServerName), RootCAs: x509.NewCertPool()}, http.Header{}
	config.RootCAs.AppendCertsFromPEM(secret(e.TLSConfig.CA.Secret))
	if authorize {
		header.Set("Authorization", e.Authorization.Type+" "+strings.TrimSpace(string(secret(e.Authorization.Credentials))))
	}
	for _, service := range list[*corev1.Service](s.cluster) {
		for _, port := range service.Spec.Ports {
			if port.Name != e.Port || !labels.SelectorFromSet(selector).Matches(labels.Set(service.Labels)) {
				continue
			}
			for _, p := range s.selectPods(service.Spec.Selector) {
				drops := func(r monitoringv1.RelabelConfig) bool { return r.Action == "keep" && value(r.Regex) != p.Name }
				if slices.ContainsFunc(e.RelabelConfigs, drops) {
					continue
				}
				status, body, err := httpGet(s.t.Context(), string(value(e.Scheme))+"://"+p.address(port.TargetPort)+e.Path, config, header)
				if err != nil || status != http.StatusOK {
					return nil, errors.Join(err, fmt.Errorf("%s responded with status %d: %s", p.Name, status, body))
				}
				bodies = append(bodies, body)
			}
		}
	}
	return bodies, nil
}

// awaitMetrics waits until Prometheus would see n targets, one of them the leader.
func (s *site) awaitMetrics(n int) {
	s.t.Helper()
	s.await("the metrics", func() error {
		bodies, err := s.scrape(true)
		if leaders := strings.Count(strings.Join(bodies, ""), "\ncoordd_is_leader 1\n"); err == nil && (len(bodies) != n || leaders != 1) {
			err = fmt.Errorf("%d targets report %d leaders", len(bodies), leaders)
		}
		return err
	})
}

// awaitLogin waits until every pod accepts, or rejects, the credentials.
func (s *site) awaitLogin(user, password string, want error) {
	s.t.Helper()
	for i := range s.members() {
		s.await(fmt.Sprintf("the login of %s at %s to return %v", user, podName(i), want), func() error {
			c, err := s.connect(podHost(i), user, password)
			if err == nil {
				_ = c.Close() // only the login matters
			}
			if !errors.Is(err, want) {
				return fmt.Errorf("the login returned %v", err)
			}
			return nil
		})
	}
}

func TestPodsReloadUsersAndTokens(t *testing.T) {
	if !isolate(t) {
		return
	}
	s := newSite(t)
	s.deploy(map[string]any{"serviceMonitor": map[string]any{"enabled": true}})
	pods, h := s.members(), s.holdLock("held")
	s.awaitMetrics(3)
	if _, err := s.scrape(false); !strings.Contains(fmt.Sprint(err), "status 40") {
		t.Fatalf("a scrape without the token returned %v, want a rejection", err)
	}

	s.awaitLogin("new", "new-password", client.ErrDenied)
	s.setKeys("auth", map[string]string{
		"users.yaml": siteUsers + "  - {user: new, password: new-password, namespaces: [default]}\n",
		"read-token": "fedcba9876543210fedc",
	})
	s.awaitLogin("new", "new-password", nil)
	s.awaitMetrics(3)
	h.requireHeld()

	s.setKeys("auth", map[string]string{"users.yaml": "users: [{misspelled: key}]"})
	for i := range pods {
		s.awaitLog(i, "misspelled")
	}
	s.awaitLogin("new", "new-password", nil)

	s.setKeys("auth", map[string]string{"users.yaml": siteUsers})
	s.awaitLogin("new", "new-password", client.ErrDenied)
	s.requireUndisturbed(pods)
	h.requireHeld()
}

// awaitCertificates waits until the pods, by default all, serve their newest certificates.
func (s *site) awaitCertificates(pods ...*pod) {
	s.t.Helper()
	if len(pods) == 0 {
		pods = s.members()
	}
	for _, p := range pods {
		want, err := tls.X509KeyPair([]byte(s.pkiFile(p.Name+".crt")), []byte(s.pkiFile(p.Name+".key")))
		testenv.Must(s.t, err)
		s.await("the new certificate of "+p.Name, func() error {
			conn, err := tls.Dial("tcp", p.Status.PodIP+":8411", &tls.Config{RootCAs: s.roots, ServerName: siteHost})
			if err != nil {
				return err
			}
			defer conn.Close()
			if !conn.ConnectionState().PeerCertificates[0].Equal(want.Leaf) {
				return errors.New("the pod serves another certificate")
			}
			return nil
		})
	}
}

func TestPodsRotateCertificatesAndCA(t *testing.T) {
	if !isolate(t) {
		return
	}
	s := newSite(t)
	oldDir := s.pki
	s.newCA()
	s.deploy(nil)
	pods, h := s.members(), s.holdLock("held")
	s.rotateCA(oldDir, s.pki, pods)
	h.requireHeld()
	s.requireUndisturbed(pods)

	// The new pod trusts only the new CA, and must connect to pods that started with the old one.
	s.stop(deletePod, pods[0])
	s.awaitRollout()
	s.suspend(1)
	h.requireHeld()
}

// issueAsCertManager creates the missing Secrets of the release's Certificates.
func (s *site) issueAsCertManager() {
	for _, certificate := range list[*certmanagerv1.Certificate](s.cluster) {
		c := certificate.Spec
		if get[*corev1.Secret](s.cluster, c.SecretName) == nil {
			name := strings.TrimPrefix(c.URIs[0], "coordd://coordd/")
			s.coordd("pki", "issue", "--dir", s.pki, "--force", "--name", name, "--host", strings.Join(c.DNSNames, ","))
			s.setKeys(c.SecretName, map[string]string{
				"ca.crt": s.pkiFile("ca.crt"), "tls.crt": s.pkiFile(name + ".crt"), "tls.key": s.pkiFile(name + ".key"),
			})
		}
	}
}

func TestPodsStartBeforeCertManagerIssues(t *testing.T) {
	if !isolate(t) {
		return
	}
	s := newSite(t)
	testenv.Must(t, s.helm(map[string]any{
		"tls": map[string]any{"certManager": map[string]any{"issuerRef": map[string]any{"name": "ca"}}},
	}))
	s.await("a pending pod", func() error {
		if p := s.pod(podName(0)); p == nil || p.pending.Load() == nil {
			return errors.New("the pod does not wait for its Secret")
		}
		return nil
	})
	s.issueAsCertManager()
	s.awaitRollout()
	pods, h := s.members(), s.holdLock("held")

	// The Secrets of later pods are optional, so these pods start without a certificate and retry.
	testenv.Must(t, s.helm(map[string]any{"replicas": 5}))
	s.awaitLog(4, podName(4)+".crt")
	s.issueAsCertManager()
	s.awaitRollout()
	s.awaitVoters(5)
	s.requireUndisturbed(pods)
	h.requireHeld()
}
