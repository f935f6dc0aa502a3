package daemon_test

import (
	"crypto/tls"
	"io"
	"net/http"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/internal/test/testenv/nodetest"
	"github.com/coordd/coordd/pkg/transport/credentials/credentialstest"
)

func TestUnauthorizedResponseNamesWorkingCredentials(t *testing.T) {
	t.Parallel()
	const (
		reader      = "--console-token-file"
		operator    = "--console-operator-token-file"
		certificate = "pki issue"
		password    = "NAME:PASSWORD"
	)
	type rejection struct {
		path, authorization string
		forwarded           bool
		want                []string
	}
	for name, tc := range map[string]struct {
		readers, operators bool
		rejections         []rejection
	}{
		"operator tokens": {operators: true, rejections: []rejection{
			{path: "/metrics", want: []string{operator, certificate}},
			{path: "/metrics", forwarded: true, want: []string{operator}},
			{path: "/metrics", authorization: "Basic !", forwarded: true, want: []string{operator}},
			{path: "/metrics", authorization: "Digest x", want: []string{operator, certificate}},
			{path: "/api/v1/locks", authorization: "Bearer wrong", want: []string{operator}},
			{path: "/api/v1/locks", authorization: "Digest x", want: []string{password}},
		}},
		"reader tokens": {readers: true, rejections: []rejection{
			{path: "/metrics", forwarded: true, want: []string{reader}},
			{path: "/metrics", authorization: "Bearer wrong", want: []string{reader}},
		}},
		"both": {readers: true, operators: true, rejections: []rejection{
			{path: "/metrics", forwarded: true, want: []string{reader, operator}},
		}},
		"no tokens": {rejections: []rejection{
			{path: "/api/v1/locks", authorization: "Bearer wrong", want: []string{password}},
		}},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			cfg := nodetest.SingleConfig(t, "n1")
			withTLS(t, &cfg, credentialstest.New(t, "prod"))
			cfg.NATSUsers = nodetest.UsersFile(t, threeUsers)
			cfg.HTTPTrustedProxies = []string{"192.0.2.7"} // as remoteListener reports it
			if tc.readers {
				cfg.ConsoleTokenFile = nodetest.UsersFile(t, "0123456789abcdef")
			}
			if tc.operators {
				cfg.ConsoleOperatorTokenFile = nodetest.UsersFile(t, "fedcba9876543210")
			}
			r := nodetest.Start(t, cfg)
			r.WaitReady()
			address := serveThrough(t, r, asRemote)
			transport := &http.Transport{DisableKeepAlives: true, TLSClientConfig: &tls.Config{InsecureSkipVerify: true}}

			for _, test := range tc.rejections {
				url := "https://" + address + test.path
				request, err := http.NewRequestWithContext(t.Context(), http.MethodGet, url, nil)
				testenv.Must(t, err)
				request.Header.Set("Authorization", test.authorization)
				if test.forwarded {
					request.Header.Set("X-Forwarded-For", "192.0.2.8")
				}
				response, err := transport.RoundTrip(request)
				testenv.Must(t, err)
				body, err := io.ReadAll(response.Body)
				testenv.Must(t, err)
				testenv.Must(t, response.Body.Close())
				if response.StatusCode != http.StatusUnauthorized {
					t.Errorf("GET %+v returned %d, want 401", test, response.StatusCode)
				}
				if response.Header.Get("Coordd-Cluster") == "" {
					t.Errorf("GET %+v reported no cluster, want an ID", test)
				}
				var named []string
				for _, credential := range []string{reader, operator, certificate, password} {
					if strings.Contains(string(body), credential) {
						named = append(named, credential)
					}
				}
				if diff := cmp.Diff(test.want, named); diff != "" {
					t.Errorf("GET %+v returned %s, which names other credentials (-want +got):\n%s", test, body, diff)
				}
			}
		})
	}
}
