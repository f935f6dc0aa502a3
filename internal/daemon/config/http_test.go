package config

import (
	"strings"
	"testing"
)

func TestAPINeedsNoCertificateWithNATSUsers(t *testing.T) {
	t.Parallel()
	const url = "nats://nats.example:4222"
	for what, c := range map[string]struct {
		cfg  Config
		want bool
	}{
		"the embedded one, open":          {Config{}, false},
		"the embedded one, with users":    {Config{NATSUsers: "users.yaml"}, true},
		"an outside one, open":            {Config{NATSExternal: url}, false},
		"an outside one with TLS, open":   {Config{NATSExternal: url, NATSLogin: NATSLogin{CAFile: "ca.pem"}}, false},
		"an outside one, by a key":        {Config{NATSExternal: url, NATSLogin: NATSLogin{NKeyFile: "node.nk"}}, true},
		"an outside one, by name and URL": {Config{NATSExternal: "nats://node:secret@nats.example:4222"}, true},
	} {
		if got := c.cfg.RequiresLogin(); got != c.want {
			t.Errorf("%s: %v", what, got)
		}
	}
}

func TestTrustedProxiesRejectHostNames(t *testing.T) {
	t.Parallel()
	cfg := Config{HTTPTrustedProxies: []string{"proxy.example"}}
	if err := cfg.completeAPI(); err == nil || !strings.Contains(err.Error(), "http-trusted-proxies") {
		t.Errorf("a host name: %v", err)
	}
}
