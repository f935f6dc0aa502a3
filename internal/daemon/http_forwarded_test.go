package daemon

import (
	"net"
	"net/http"
	"testing"

	"github.com/coordd/coordd/internal/daemon/config"
)

func TestTrustedProxiesResolveTheClientAddress(t *testing.T) {
	t.Parallel()
	proxies, err := config.ParseTrustedProxies([]string{"10.0.0.0/24", " 2001:db8::1", "::ffff:10.1.0.1"})
	if err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct {
		name, peer string
		header     []string
		want       string
	}{
		{"untrusted peer", "192.0.2.9", []string{"192.0.2.1"}, "192.0.2.9"},
		{"no header", "10.0.0.1", nil, "10.0.0.1"},
		{"one proxy", "10.0.0.1", []string{"192.0.2.1"}, "192.0.2.1"},
		{"forged prefix", "10.0.0.1", []string{"192.0.2.7, 10.0.0.3, 192.0.2.1"}, "192.0.2.1"},
		{"two proxies, two lines", "2001:db8::1", []string{"192.0.2.7, 192.0.2.1", "10.0.0.2"}, "192.0.2.1"},
		{"port", "10.1.0.1", []string{"[2001:db8:1::2]:4711"}, "2001:db8:1::2"},
		{"unparsable hop", "10.0.0.1", []string{"192.0.2.7, unknown"}, "10.0.0.1"},
	} {
		r := &http.Request{RemoteAddr: net.JoinHostPort(c.peer, "1234"), Header: http.Header{"X-Forwarded-For": c.header}}
		if got, _, _ := net.SplitHostPort(trustedProxies(proxies).resolve(r).RemoteAddr); got != c.want {
			t.Errorf("%s: %s, want %s", c.name, got, c.want)
		}
		if trustedProxies(nil).resolve(r) != r {
			t.Errorf("%s: the header is trusted without the setting", c.name)
		}
	}
}
