package http

import (
	"crypto/tls"
	"fmt"
	"net"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/coordd/coordd/pkg/transport/credentials"
	"github.com/coordd/coordd/pkg/transport/credentials/credentialstest"
	"github.com/coordd/coordd/pkg/transport/tcp"
	"github.com/coordd/coordd/pkg/transport/transporttest"
)

// startVersionServer mounts member 2 in a server that records the major version of each request.
func startVersionServer(t *testing.T, creds *credentials.Credentials, http2 bool, major *atomic.Int64) *member {
	m := newMember(2, with(creds))
	listener, err := net.Listen("tcp", m.cfg.TCP.Listen)
	transporttest.Must(t, err)
	m.cfg.TCP.Listen = ""
	m.cfg.TCP.Advertise = listener.Addr().String()
	tr, err := New(m.cfg)
	transporttest.Must(t, err)
	record := before(func(r *http.Request) { major.Store(int64(r.ProtoMajor)) })
	server := &http.Server{Handler: record(tr), Protocols: new(http.Protocols)}
	server.Protocols.SetHTTP1(true)
	server.Protocols.SetHTTP2(http2)
	server.Protocols.SetUnencryptedHTTP2(http2)
	if creds != nil {
		secure := creds.Peers()
		secure.NextProtos = []string{"http/1.1"}
		if http2 {
			secure.NextProtos = []string{"h2", "http/1.1"}
		}
		listener = tls.NewListener(listener, secure)
	}
	go server.Serve(listener)
	return m.startOn(t, application{tr, server, listener})
}

func TestVersionPolicySelectsVersion(t *testing.T) {
	authority := credentialstest.New(t, "test")
	for _, test := range []struct {
		version Version
		policy  VersionPolicy
		want    [3]int64 // major version for each server; 0 if the client rejects the response
	}{
		{Auto, VersionExact, [3]int64{2, 1, 1}},
		{Version1, "", [3]int64{1, 1, 1}},
		{Version1, VersionOrLower, [3]int64{1, 1, 1}},
		{Version1, VersionOrHigher, [3]int64{2, 1, 1}},
		{Version2, "", [3]int64{2, 0, 2}},
		{Version2, VersionExact, [3]int64{2, 0, 2}},
		{Version2, VersionOrLower, [3]int64{2, 1, 1}},
		{Version2, VersionOrHigher, [3]int64{2, 0, 2}},
	} {
		for i, server := range []string{"TLS", "TLS without HTTP2", "plaintext"} {
			t.Run(fmt.Sprintf("%s %s to %s", test.version, test.policy, server), func(t *testing.T) {
				cfg := Config{Version: test.version, VersionPolicy: test.policy}
				var serverCreds *credentials.Credentials
				if server != "plaintext" {
					cfg.TCP.Credentials = authority.Member(t, "n1")
					serverCreds = authority.Member(t, "n2")
				}
				var major atomic.Int64
				two := startVersionServer(t, serverCreds, server != "TLS without HTTP2", &major)
				one := start(t, 1, cfg)
				one.calls(two)
				if test.want[i] == 0 {
					one.fails(t, two, "server responded with HTTP/1.1, but HTTP version 2")
					return
				}
				one.request(t, two, 10)
				if got := major.Load(); got != test.want[i] {
					t.Errorf("Request used HTTP/%d, want HTTP/%d", got, test.want[i])
				}
			})
		}
	}
}

func TestVersionPolicyAppliesToHTTP3(t *testing.T) {
	response := &http.Response{StatusCode: http.StatusOK, ProtoMajor: 3, Header: http.Header{"Content-Type": {contentType}}}
	for policy, want := range map[VersionPolicy]bool{VersionExact: false, VersionOrLower: false, VersionOrHigher: true} {
		c := &carrier{version: Version2, policy: policy}
		if err := c.checkResponse(response); (err == nil) != want {
			t.Errorf("checkResponse with policy %s returned %v, want accepted=%v", policy, err, want)
		}
	}
}

func TestVersionPolicyIsValidated(t *testing.T) {
	_, err := New(Config{VersionPolicy: "newest", TCP: tcp.Config{Listen: "127.0.0.1:0"}})
	if err == nil || !strings.Contains(err.Error(), "Config.VersionPolicy") {
		t.Errorf("New returned %v, want an error that names Config.VersionPolicy", err)
	}
}
