//go:build e2e

package e2e

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"os"
	"strings"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/pkg/client"
)

// tenantSettings are the settings and users that 0.4.0 added. The plain profile has no users.
type tenantSettings struct {
	flags     []string
	auditor   testenv.User // an admin with the key audited
	cert, key string       // files with which certificateUser logs in
}

const certificateUser = "workload"

// newTenantSettings adds users to the profile of a cluster that has not started.
func newTenantSettings(c *cluster) tenantSettings {
	t := c.t
	s := tenantSettings{flags: []string{"--namespace-rate", "100000", "--metrics-names"}}
	if !c.Profile.Secure() {
		return s
	}
	ca := testenv.NewWorkloadCA(t)
	caFile, _ := ca.Write(t, t.TempDir())
	s.flags = append(s.flags, "--client-tls-ca", caFile)
	name := c.Profile.AddWorkload(t, certificateUser, testenv.Namespace)
	s.cert, s.key = ca.Issue(t, 24*time.Hour, name).Write(t, t.TempDir())

	s.auditor = testenv.User{Name: "auditor", Password: rand.Text()}
	users := fmt.Appendf(c.must(os.ReadFile(c.Profile.UsersFile)),
		"  - {user: %s, password: %q, admin: true, audited: true, namespaces: [\"*\"]}\n", s.auditor.Name, s.auditor.Password)
	testenv.Must(t, os.WriteFile(c.Profile.UsersFile, users, 0o600))
	return s
}

// otherLogin replaces the login of each request.
type otherLogin struct {
	http.RoundTripper
	user testenv.User
}

func (l otherLogin) RoundTrip(r *http.Request) (*http.Response, error) {
	if l.user.Name != "" {
		r = r.Clone(r.Context())
		r.SetBasicAuth(l.user.Name, l.user.Password)
	}
	return l.RoundTripper.RoundTrip(r)
}

// auditorClient returns an HTTP client of the audited admin.
func (u *upgrade) auditorClient() *httpClient {
	transport := newHTTPTransport(u.Profile)
	u.t.Cleanup(transport.CloseIdleConnections)
	login := otherLogin{transport, u.tenants.auditor}
	// A node of 0.4.0 can deny an audited user's request during a leader change.
	excuses := func(nd *node, e *httpError) bool {
		return e.Code == coorddv1.CodeDenied && u.from.Version == "0.4.0" && nd.Process().Cmd.Path == u.old
	}
	return &httpClient{http: &http.Client{Transport: login}, nodes: u.Members, retries: new(atomic.Int64), excuses: excuses}
}

// of returns a copy of the client for the nodes of a cluster.
func (c *httpClient) of(other *cluster) *httpClient {
	web := *c
	web.nodes = other.Members
	web.at = 0
	return &web
}

// quotas changes a quota that allows no holds, which writes commands of version 11 and snapshots of
// version 10.
type quotas struct {
	web      *httpClient
	auditor  string
	sessions uint64 // the latest limit
}

const limitedNamespace = "limited"

func newQuotas(ctx context.Context, u *upgrade) feature {
	f := &quotas{web: u.auditorClient(), auditor: u.tenants.auditor.Name, sessions: 1000}
	testenv.Must(u.t, f.set(ctx, f.web))
	return f
}

func (f *quotas) set(ctx context.Context, web *httpClient) error {
	limits := url.Values{"holds": {"0"}, "sessions": {fmt.Sprint(f.sessions)}}
	_, err := web.request(ctx, 0, http.MethodPost, "/quotas/"+limitedNamespace, limits, nil, new(struct{}))
	// A node of 0.4.0 can mistake a leader of 0.4.0 that is still subscribing for an older one. Only
	// that release has this message.
	if e, ok := errors.AsType[*httpError](err); ok && strings.HasSuffix(e.Message, "finish upgrading the cluster") {
		_, err = web.request(ctx, 0, http.MethodPost, "/quotas/"+limitedNamespace, limits, nil, new(struct{}))
	}
	if err != nil {
		return fmt.Errorf("set a quota: %w", err)
	}
	return nil
}

func (f *quotas) operate(ctx context.Context) error {
	f.web.at = (f.web.at + 1) % len(f.web.nodes)
	f.sessions++
	if err := f.set(ctx, f.web); err != nil {
		return err
	}
	return f.checkEnforced(ctx, f.web)
}

func (f *quotas) checkEnforced(ctx context.Context, web *httpClient) error {
	params := url.Values{"namespace": {limitedNamespace}}
	_, err := web.request(ctx, 0, http.MethodPost, lockPath("excess"), params, nil, new(httpHeld))
	if e, ok := errors.AsType[*httpError](err); !ok || e.Code != coorddv1.CodeQuota {
		return fmt.Errorf("an acquire above the quota returned %v, want %s", err, coorddv1.CodeQuota)
	}
	return nil
}

// verify checks that the cluster has the latest quota, enforces it, and audits a change.
func (f *quotas) verify(ctx context.Context, c *cluster) error {
	web := f.web.of(c)
	var reply struct {
		Quota struct {
			Own struct {
				Sessions uint64 `json:"sessions,string"`
			}
		}
	}
	if _, err := web.request(ctx, 0, http.MethodGet, "/quota", url.Values{"namespace": {limitedNamespace}}, nil, &reply); err != nil {
		return fmt.Errorf("get the quota: %w", err)
	}
	if got := reply.Quota.Own.Sessions; got != f.sessions {
		return fmt.Errorf("GET /quota returned a limit of %d sessions, want %d", got, f.sessions)
	}
	return errors.Join(f.checkEnforced(ctx, web), f.checkAudited(ctx, c))
}

// checkAudited sets the same quota again, and waits for an audit record that names the admin.
func (f *quotas) checkAudited(ctx context.Context, c *cluster) error {
	records := func() (n int) {
		for _, nd := range c.Members {
			for line := range strings.Lines(nd.Output()) {
				audited := strings.Contains(line, "coordd.audit") && strings.Contains(line, "verb=quota.set")
				if audited && strings.Contains(line, f.auditor) {
					n++
				}
			}
		}
		return n
	}
	before := records()
	if err := f.set(ctx, f.web.of(c)); err != nil {
		return err
	}
	return testenv.Poll("an audit record", func() error {
		if got := records(); got <= before {
			return fmt.Errorf("the nodes logged %d records of quota.set, want more than %d", got, before)
		}
		return nil
	})
}

// fenceAdvances raises the fencing counter, which writes commands of version 11.
type fenceAdvances struct {
	web   *httpClient
	above uint64 // the value of the latest advance
}

// advanceStep exceeds the number of grants between two advances, so each advance has an effect.
const advanceStep = 1_000_000

func newFenceAdvances(ctx context.Context, u *upgrade) feature {
	f := &fenceAdvances{web: u.auditorClient()}
	testenv.Must(u.t, f.operate(ctx))
	return f
}

func (f *fenceAdvances) operate(ctx context.Context) error {
	f.web.at = (f.web.at + 1) % len(f.web.nodes)
	f.above += advanceStep
	params := url.Values{
		"above":   {fmt.Sprint(f.above)},
		"clock":   {time.Now().UTC().Format(time.RFC3339)},
		"confirm": {"true"},
	}
	if _, err := f.web.request(ctx, 0, http.MethodPost, "/fence/advance", params, nil, new(struct{})); err != nil {
		return fmt.Errorf("advance the fencing counter: %w", err)
	}
	return f.checkNextToken(ctx, f.web)
}

func (f *fenceAdvances) checkNextToken(ctx context.Context, web *httpClient) error {
	hold, err := web.lock(ctx, "advanced/http", "http-caller", upgradeTTL, 0)
	if err != nil {
		return fmt.Errorf("acquire after an advance: %w", err)
	}
	if hold.fence <= f.above {
		err = fmt.Errorf("acquire after an advance returned fencing token %d, want more than %d", hold.fence, f.above)
	}
	return errors.Join(err, hold.Unlock(ctx))
}

func (f *fenceAdvances) verify(ctx context.Context, c *cluster) error {
	return f.checkNextToken(ctx, f.web.of(c))
}

// certificateLogins acquires locks as a user without a password. In the plain profile, the client is
// anonymous.
type certificateLogins struct {
	options []client.Option
	client  *client.Client // reconnects with its certificate whenever its node restarts
}

func newCertificateLogins(ctx context.Context, u *upgrade) feature {
	f := &certificateLogins{options: []client.Option{client.WithTTL(upgradeTTL), client.WithTimeout(testenv.Timeout)}}
	if u.Profile.Secure() {
		f.options = append(f.options, client.WithNATSOptions(nats.RootCAs(u.Profile.CA),
			nats.UserInfo(certificateUser, ""), nats.ClientCert(u.tenants.cert, u.tenants.key)))
	}
	var err error
	f.client, err = client.Connect(ctx, u.urls, f.options...)
	testenv.Must(u.t, err)
	u.t.Cleanup(func() { _ = f.client.Close() }) // after a failure the cluster may be down
	return f
}

func (f *certificateLogins) operate(ctx context.Context) error {
	return cycleCertifiedLock(ctx, f.client)
}

func cycleCertifiedLock(ctx context.Context, c *client.Client) error {
	l, err := c.Lock(ctx, "cycled/certificate")
	if err != nil {
		return fmt.Errorf("acquire as a certificate user: %w", err)
	}
	return l.Unlock(ctx)
}

// verify checks that every node accepts the certificate.
func (f *certificateLogins) verify(ctx context.Context, c *cluster) error {
	for _, nd := range c.Members {
		workload, err := client.Connect(ctx, nd.NATSURL, f.options...)
		if err == nil {
			err = errors.Join(cycleCertifiedLock(ctx, workload), workload.Close())
		}
		if err != nil {
			return fmt.Errorf("log in at %s with a certificate: %w", nd.Name, err)
		}
	}
	return nil
}
