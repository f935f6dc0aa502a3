//go:build e2e

package e2e

import (
	"bufio"
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/coordd/coordd/internal/test/testenv"
)

// request returns a request to the proxy. header alternates names and values.
func (b *balancer) request(ctx context.Context, method, uri, body string, header ...string) *http.Request {
	req, err := http.NewRequestWithContext(ctx, method, b.url+uri, strings.NewReader(body))
	if err != nil {
		panic(err) // the tests use valid URIs
	}
	for pair := range slices.Chunk(header, 2) {
		req.Header.Set(pair[0], pair[1])
	}
	return req
}

// send returns the response to a request, and its body.
func (b *balancer) send(t *testing.T, method, uri, body string, header ...string) (*http.Response, string) {
	t.Helper()
	resp, err := b.client.Do(b.request(t.Context(), method, uri, body, header...))
	testenv.Must(t, err)
	defer resp.Body.Close()
	text, err := io.ReadAll(resp.Body)
	testenv.Must(t, err)
	return resp, string(text)
}

// expectError checks that a request fails with a retryable error in the API's format.
func (b *balancer) expectError(t *testing.T, method, uri string, status int, code string) {
	t.Helper()
	resp, body := b.send(t, method, uri, "")
	var reply struct{ Error httpError }
	if err := json.Unmarshal([]byte(body), &reply); err != nil || resp.StatusCode != status || reply.Error.Code != code || !reply.Error.Retryable ||
		!slices.Equal(resp.Header.Values("Content-Type"), []string{"application/json"}) ||
		(resp.Header.Get("Retry-After") != "") != (status == http.StatusServiceUnavailable) {
		t.Errorf("%s %s: %d %v %s, want %d %s", method, uri, resp.StatusCode, resp.Header, body, status, code)
	}
}

// expectReconnect checks that the response to a stream request makes an EventSource reconnect.
func (b *balancer) expectReconnect(t *testing.T, uri string) {
	t.Helper()
	resp, body := b.send(t, http.MethodGet, uri, "", "Accept", "text/event-stream")
	if resp.StatusCode != http.StatusOK || !slices.Equal(resp.Header.Values("Content-Type"), []string{"text/event-stream"}) || !strings.HasPrefix(body, "retry: 1000\n") {
		t.Errorf("stream %s: %d %v %q", uri, resp.StatusCode, resp.Header, body)
	}
}

// fakeNodes are three servers in place of nodes. The path of a request selects their behavior.
type fakeNodes struct {
	servers []*httptest.Server
	addrs   []string

	unready atomic.Bool
	probes  atomic.Int64 // failed readiness checks
	crashes atomic.Int64 // requests that were read and got no response
	waiting atomic.Int64 // requests that wait for the caller to disconnect
}

// startFakeNodes starts the servers, with TLS unless certificate, a path without extension, is
// empty.
func startFakeNodes(t *testing.T, certificate string) *fakeNodes {
	f := new(fakeNodes)
	for range 3 {
		s := httptest.NewUnstartedServer(f)
		s.Config.ErrorLog = log.New(io.Discard, "", 0) // some handshakes are meant to fail
		if certificate == "" {
			s.Start()
		} else {
			pair, err := tls.LoadX509KeyPair(certificate+".crt", certificate+".key")
			testenv.Must(t, err)
			s.TLS = &tls.Config{Certificates: []tls.Certificate{pair}, MinVersion: tls.VersionTLS13}
			s.StartTLS()
		}
		t.Cleanup(s.Close)
		f.servers, f.addrs = append(f.servers, s), append(f.addrs, s.Listener.Addr().String())
	}
	return f
}

func (f *fakeNodes) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	body, _ := io.ReadAll(r.Body) // the echo shows a short body
	switch r.URL.Path {
	case "/readyz":
		if f.unready.Load() {
			f.probes.Add(1)
			w.WriteHeader(http.StatusServiceUnavailable)
		}
	case "/crash":
		f.crashes.Add(1)
		panic(http.ErrAbortHandler)
	case "/truncated":
		w.Header().Set("Content-Length", "1000")
		fmt.Fprint(w, "part")
	case "/stream":
		fmt.Fprint(w, "data: first\n\n")
		w.(http.Flusher).Flush()
		<-r.Context().Done()
	case "/wait":
		f.waiting.Add(1)
		defer f.waiting.Add(-1)
		<-r.Context().Done()
	default:
		fmt.Fprintln(w, r.Method, r.RequestURI, r.Host, r.Header.Values("X-Forwarded-For"), string(body))
	}
}

// TestProxyRules checks each rule of each shipped configuration against servers that fail on
// demand.
func TestProxyRules(t *testing.T) {
	pki := issueCertificates(t, buildBinary(t))
	for _, config := range slices.Concat(plainConfigs, tlsConfigs) {
		t.Run(config.String(), func(t *testing.T) {
			certificate := ""
			if config.tls() {
				certificate = filepath.Join(pki, "n1")
			}
			f := startFakeNodes(t, certificate)
			b := startBalancer(t, config, pki, f.addrs)
			t.Run("requests arrive unchanged", func(t *testing.T) { checkUnchanged(t, b) })
			t.Run("streams are not buffered", func(t *testing.T) { checkStream(t, b) })
			t.Run("a disconnect reaches the node", func(t *testing.T) { checkDisconnect(t, b, f) })
			t.Run("a truncated body is an error", func(t *testing.T) { checkTruncated(t, b) })
			t.Run("an unknown outcome is 504 and is not resent", func(t *testing.T) { checkNoResend(t, b, f) })
			if config.program == "haproxy" {
				t.Run("requests pass while no node is ready", func(t *testing.T) {
					f.unready.Store(true)
					defer f.unready.Store(false)
					testenv.Eventually(t, "four failed checks per node", func() bool { return f.probes.Load() >= 12 })
					checkUnchanged(t, b)
				})
			}
			t.Run("one node is enough", func(t *testing.T) {
				f.servers[0].Close()
				f.servers[1].Close()
				checkUnchanged(t, b)
				checkNoResend(t, b, f)
			})
			t.Run("no node is 503", func(t *testing.T) {
				f.servers[2].Close()
				b.expectError(t, http.MethodPost, "/api/v1/locks/a.html", http.StatusServiceUnavailable, "NOT_LEADER")
				b.expectReconnect(t, "/api/v1/events")
			})
		})
	}
}

var proxiedMethods = []string{http.MethodGet, http.MethodPost, http.MethodPut, http.MethodDelete}

func checkUnchanged(t *testing.T, b *balancer) {
	for i, name := range []string{"orders%2F42", "a%2F%2Fb%20c+d%25%7C%C3%A4?owner=x%26y+z", "..%2F..%2F..%2Fcoordd", "coordd/why"} {
		for _, prefix := range []string{"", "/coordd"} {
			for _, method := range proxiedMethods {
				uri, body := "/api/v1/locks/"+name, strings.Repeat("x", i*40_000)
				want := fmt.Sprintln(method, uri, b.addr, []string{"127.0.0.1"}, body)
				if _, got := b.send(t, method, prefix+uri, body, "X-Forwarded-For", "192.0.2.1"); got != want {
					t.Fatalf("with prefix %q the node got\n%.200s, want\n%.200s", prefix, got, want)
				}
			}
		}
	}
	if resp, _ := b.send(t, http.MethodGet, "/coordd", ""); resp.Request.URL.String() != b.url+"/coordd/" {
		t.Errorf("/coordd leads to %s", resp.Request.URL)
	}
}

func checkStream(t *testing.T, b *balancer) {
	resp, err := b.client.Do(b.request(t.Context(), http.MethodGet, "/stream", "", "Accept", "text/event-stream"))
	testenv.Must(t, err)
	defer resp.Body.Close()
	if line, err := bufio.NewReader(resp.Body).ReadString('\n'); line != "data: first\n" {
		t.Errorf("first line of the stream is %q: %v", line, err)
	}
}

func checkDisconnect(t *testing.T, b *balancer, f *fakeNodes) {
	ctx, disconnect := context.WithCancel(t.Context())
	defer disconnect()
	result := make(chan error, 1)
	go func() {
		_, err := b.client.Do(b.request(ctx, http.MethodPost, "/wait", ""))
		result <- err
	}()
	testenv.Eventually(t, "the request to arrive", func() bool { return f.waiting.Load() == 1 })
	pause(ctx, 100*time.Millisecond) // longer than the timeouts of the main configuration
	disconnect()
	if err := <-result; !errors.Is(err, context.Canceled) {
		t.Errorf("the wait ended before the caller disconnected: %v", err)
	}
	testenv.Eventually(t, "the node to see the disconnect", func() bool { return f.waiting.Load() == 0 })
}

func checkTruncated(t *testing.T, b *balancer) {
	resp, err := b.client.Do(b.request(t.Context(), http.MethodGet, "/truncated", ""))
	if err != nil {
		return // the proxy closed the connection before the header
	}
	defer resp.Body.Close()
	if body, err := io.ReadAll(resp.Body); err == nil && resp.StatusCode == http.StatusOK {
		t.Errorf("truncated body %q appears complete", body)
	}
}

func checkNoResend(t *testing.T, b *balancer, f *fakeNodes) {
	for _, method := range proxiedMethods {
		b.send(t, method, "/", "") // leaves a connection that the proxy may reuse
		before := f.crashes.Load()
		b.expectError(t, method, "/crash", http.StatusGatewayTimeout, "TIMEOUT")
		if n := f.crashes.Load() - before; n != 1 {
			t.Errorf("the nodes received %d copies of a %s", n, method)
		}
	}
	b.expectReconnect(t, "/crash")
}

func TestProxyVerifiesNodeCertificates(t *testing.T) {
	bin := buildBinary(t)
	pki := issueCertificates(t, bin)
	for name, certificate := range map[string]string{
		"another CA":   filepath.Join(issueCertificates(t, bin), "n1"),
		"another name": filepath.Join(pki, "proxy"),
	} {
		for _, config := range tlsConfigs {
			t.Run(name+"/"+config.String(), func(t *testing.T) {
				b := startBalancer(t, config, pki, startFakeNodes(t, certificate).addrs)
				b.expectError(t, http.MethodPost, "/api/v1/locks/a", http.StatusServiceUnavailable, "NOT_LEADER")
			})
		}
	}
}

// A test cannot wait for an hour, so this one parses the configured timeouts.
func TestProxyTimeoutsExceedLongestWait(t *testing.T) {
	timeout := regexp.MustCompile(`(?m)^\s*(?:proxy_read_timeout|timeout client|timeout server) (\w+)`)
	for file, want := range map[string]int{"nginx/coordd-proxy.conf": 1, "haproxy/coordd.cfg": 2, "haproxy/coordd-tls.cfg": 2} {
		text, err := os.ReadFile(filepath.Join(testenv.Root(t), "deploy", file))
		testenv.Must(t, err)
		found := timeout.FindAllStringSubmatch(string(text), -1)
		if len(found) != want {
			t.Errorf("%s sets %d timeouts, want %d", file, len(found), want)
		}
		for _, m := range found {
			if d, err := time.ParseDuration(m[1]); err != nil || d < time.Hour+time.Minute {
				t.Errorf("%s: %q ends a wait of 1 h", file, m[0])
			}
		}
	}
}

// TestProxyWithTLS uses real nodes with certificates and users.
func TestProxyWithTLS(t *testing.T) {
	c := newClusterWith(t, testenv.Plain(), buildBinary(t), 3)
	pki := issueCertificates(t, c.bin)
	users := filepath.Join(t.TempDir(), "users.yaml")
	testenv.Must(t, os.WriteFile(users, []byte("users:\n- {user: shop, password: secret, namespaces: [shop]}\n"), 0o600))
	for _, nd := range c.Members {
		own := filepath.Join(pki, nd.Name)
		nd.Configure("--node-tls-cert", own+".crt", "--node-tls-key", own+".key", "--node-tls-ca", filepath.Join(pki, "ca.crt"))
	}
	c.Configure("--nats-users", users, "--election-timeout-min", "1s", "--election-timeout-max", "2s")
	c.start(c.Members...)
	const login = "Basic c2hvcDpzZWNyZXQ=" // shop:secret
	for _, config := range tlsConfigs {
		t.Run(config.String(), func(t *testing.T) {
			b := startBalancer(t, config, pki, c.httpAddrs())
			uri := "/coordd/api/v1/locks/orders%2F" + config.program
			if resp, body := b.send(t, http.MethodPost, uri, ""); resp.StatusCode != http.StatusUnauthorized {
				t.Errorf("without a login: %d %s", resp.StatusCode, body)
			}
			testenv.Must(t, testenv.Poll("a grant", func() error {
				resp, body := b.send(t, http.MethodPost, uri, "", "Authorization", login, "Origin", b.url, "Idempotency-Key", config.program)
				if resp.StatusCode >= http.StatusInternalServerError {
					return errors.New(body)
				}
				if resp.StatusCode != http.StatusOK || !strings.Contains(body, `"name":"orders/`+config.program+`"`) {
					t.Errorf("acquire: %d %s", resp.StatusCode, body)
				}
				return nil
			}))
		})
	}
}
