package config

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

// valid returns a configuration that Complete accepts, modified by change.
func valid(change func(*Config)) *Config {
	c := &Config{Name: "n1", CheckQuorum: true, LogLevel: "info", LogFormat: "text"}
	if change != nil {
		change(c)
	}
	return c
}

func threePeers(t *testing.T) []Peer {
	t.Helper()
	ps, err := ParsePeers([]string{"n2=127.0.0.1:7002", "n1=127.0.0.1:7001", "n3=127.0.0.1:64000"})
	if err != nil {
		t.Fatal(err)
	}
	return ps
}

// A node that joins, or that starts alone, later has peers that its settings do not list.
func TestPeerBacklogHasRoomForUnlistedMembers(t *testing.T) {
	t.Parallel()
	for name, change := range map[string]func(*Config){
		"joins":        func(c *Config) { c.Join, c.PeerListen = []string{"127.0.0.1:7002"}, "127.0.0.1:7001" },
		"alone":        func(*Config) {},
		"lists itself": func(c *Config) { c.Peers = threePeers(t)[:1] },
	} {
		c := valid(change)
		if err := c.Complete(); err != nil || c.PeerBacklog != unlistedPeerBacklog {
			t.Errorf("%s: Complete returned %v and the backlog %d, want %d", name, err, c.PeerBacklog, unlistedPeerBacklog)
		}
	}
}

func TestConfigDefaultsFollowGivenSettings(t *testing.T) {
	t.Parallel()
	c := valid(func(c *Config) { c.Peers = threePeers(t); c.ElectionTimeoutMin = 400 * time.Millisecond })
	if err := c.Complete(); err != nil {
		t.Fatal(err)
	}
	if c.ElectionTimeoutMax != 800*time.Millisecond || c.ConnectTimeout != 200*time.Millisecond || c.RequestTimeout != 200*time.Millisecond ||
		c.GracefulStopTimeout != 400*time.Millisecond || c.NATSStopTimeout() != 500*time.Millisecond || c.PeerBacklog != 3 {
		t.Errorf("timing: %+v", c)
	}
	if c.PeerListen != "127.0.0.1:7001" || c.PeerAdvertise != "127.0.0.1:7001" || c.NATSClusterListen != "127.0.0.1:9001" {
		t.Errorf("own addresses: %+v", c)
	}
	// 64000 + 2000 is out of range, so the offset is subtracted.
	if got := strings.Join(c.NATSRoutes, ","); got != "127.0.0.1:9002,127.0.0.1:62000" {
		t.Errorf("routes %s", got)
	}
	if c.DataDir != "n1.coordd" || c.Cluster != "coordd" || c.HTTPListen != DefaultHTTPListen || c.NATSListen != DefaultNATSListen {
		t.Errorf("names: %+v", c)
	}
}

func TestConfigRoutesMatchListenAddresses(t *testing.T) {
	t.Parallel()
	listens := make(map[string]string)
	routes := make(map[string][]string)
	for _, name := range []string{"n1", "n2", "n3"} {
		c := valid(func(c *Config) { c.Name = name; c.Peers = threePeers(t) })
		if err := c.Complete(); err != nil {
			t.Fatal(err)
		}
		listens[name], routes[name] = c.NATSClusterListen, c.NATSRoutes
	}
	for name, rs := range routes {
		for other, l := range listens {
			found := strings.Contains(strings.Join(rs, ","), l)
			if found != (other != name) {
				t.Errorf("%s's routes %v, %s listens on %s", name, rs, other, l)
			}
		}
	}
}

func TestConfigErrorsNameTheSetting(t *testing.T) {
	t.Parallel()
	for name, tc := range map[string]struct {
		setting string
		change  func(*Config)
	}{
		"public peers":      {"peer-listen", func(c *Config) { c.PeerListen = "0.0.0.0:1" }},
		"public http":       {"http-listen", func(c *Config) { c.HTTPListen = "[::]:1" }},
		"public by name":    {"nats-listen", func(c *Config) { c.NATSListen = "example.org:4222" }},
		"public routes":     {"nats-cluster-listen", func(c *Config) { c.NATSClusterListen = ":6222" }},
		"no port":           {"http-listen", func(c *Config) { c.HTTPListen = "127.0.0.1" }},
		"bad port":          {"http-listen", func(c *Config) { c.HTTPListen = "127.0.0.1:http" }},
		"bad route":         {"nats-routes", func(c *Config) { c.NATSClusterListen = "127.0.0.1:1"; c.NATSRoutes = []string{"nats://x"} }},
		"route without":     {"nats-routes", func(c *Config) { c.NATSRoutes = []string{"127.0.0.1:6222"} }},
		"advertise differs": {"peer-advertise", func(c *Config) { c.Peers = threePeers(t); c.PeerAdvertise = "127.0.0.1:1" }},
		"log level":         {"log-level", func(c *Config) { c.LogLevel = "loud" }},
		"log format":        {"log-format", func(c *Config) { c.LogFormat = "xml" }},
		"name":              {"name", func(c *Config) { c.Name = "n.1" }},
		"cluster":           {"cluster", func(c *Config) { c.Cluster = "a b" }},
		"heartbeat NaN":     {"heartbeat-threshold", func(c *Config) { c.HeartbeatThreshold = nan() }},
		"no election window": {"election-timeout-max", func(c *Config) {
			c.ElectionTimeoutMin, c.ElectionTimeoutMax = 150*time.Millisecond, 150*time.Millisecond
		}},
		"timeouts":         {"election-timeout-min", func(c *Config) { c.ElectionTimeoutMin = -1 }},
		"connect":          {"connect-timeout", func(c *Config) { c.ConnectTimeout = time.Second }},
		"connect negative": {"connect-timeout", func(c *Config) { c.ConnectTimeout = -1 }},
		"connect, request": {"connect-timeout", func(c *Config) { c.ConnectTimeout, c.RequestTimeout = 80e6, 70e6 }},
		"request":          {"request-timeout", func(c *Config) { c.ConnectTimeout, c.RequestTimeout = 2e9, 1e9 }},
		"external scheme":  {"nats-external", func(c *Config) { c.NATSExternal = "ws://h:4222" }},
		"external users":   {"nats-external", func(c *Config) { c.NATSExternal = "nats://h:4222"; c.NATSUsers = "users.yaml" }},
		"clear password": {"nats-external", func(c *Config) {
			c.NATSExternal, c.NATSLogin = "tls://a:4222,nats://b:4222", NATSLogin{User: "u", Password: "p"}
		}},
		"two logins": {"nats-external", func(c *Config) {
			c.NATSExternal, c.NATSLogin = "tls://h:1", NATSLogin{User: "u", Password: "p", NKeyFile: "f"}
		}},
		"no password":      {"nats-user", func(c *Config) { c.NATSExternal, c.NATSLogin = "tls://h:1", NATSLogin{User: "u"} }},
		"no user":          {"nats-password-file", func(c *Config) { c.NATSExternal, c.NATSLogin = "tls://h:1", NATSLogin{PasswordFile: "f"} }},
		"no nkey":          {"nats-nkey", func(c *Config) { c.NATSExternal, c.NATSLogin = "tls://h:1", NATSLogin{NKeyFile: "none"} }},
		"no credentials":   {"nats-creds", func(c *Config) { c.NATSExternal, c.NATSLogin = "tls://h:1", NATSLogin{CredsFile: "none"} }},
		"no authority":     {"nats-external", func(c *Config) { c.NATSExternal, c.NATSLogin = "tls://h:1", NATSLogin{CAFile: "none"} }},
		"login at its own": {"nats-external", func(c *Config) { c.NATSLogin = NATSLogin{User: "u", Password: "p"} }},
		"no users' file":   {"nats-users", func(c *Config) { c.NATSUsers = "none.yaml" }},
		"external url":     {"nats-external", func(c *Config) { c.NATSExternal = "http://h:4222" }},
		"external routes":  {"nats-external", func(c *Config) { c.NATSExternal = "nats://h:4222"; c.NATSRoutes = []string{"a:1"} }},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			err := valid(tc.change).Complete()
			var ce *Error
			if !errors.As(err, &ce) || ce.Setting != tc.setting {
				t.Errorf("got %v, want an error for %s", err, tc.setting)
			}
		})
	}
}

// TestPasswordFileEncodings reads password files as editors and Windows save them.
func TestPasswordFileEncodings(t *testing.T) {
	t.Parallel()
	for _, text := range []string{"a b", "a b\n", "\uFEFFa b\r\n", "\xFF\xFEa\x00 \x00b\x00\r\x00\n\x00"} {
		path := filepath.Join(t.TempDir(), "password")
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		if got := (&NATSLogin{User: "u", PasswordFile: path}).password(); got != "a b" {
			t.Errorf("%q is read as %q", text, got)
		}
	}
}

// TestConfigExplainsInvalidAddresses checks that each error names the specific mistake and omits
// the password.
func TestConfigExplainsInvalidAddresses(t *testing.T) {
	t.Parallel()
	for addr, want := range map[string]string{
		"::1:8410": "in brackets", "http://a:1": "without http://", "a:1;b:2": "not ; or |", "n1:1:n2:2": "must be host:port", "10.0.0.256:1": "not a valid IP address", "010.0.0.1:1": "not a valid IP address",
		"n1=10.0.0.1:1": "is not a valid host", "u:hush@a:1": "must not contain credentials", "a": "must be host:port", "a:x": "is not a valid port",
	} {
		if err := CheckAddress(addr, false); err == nil || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "hush") {
			t.Errorf("%s: %v, want %q", addr, err, want)
		}
	}
	for _, addr := range []string{"a:1", "[::1]:1", "[fe80::1%eth0]:1", "10.0.0.1:08410", "n-1.example.org:1"} {
		if err := CheckAddress(addr, false); err != nil {
			t.Error(err)
		}
	}
}

func nan() float64 {
	var zero float64
	return zero / zero
}

func TestConfigInsecureAllowsPublicAddresses(t *testing.T) {
	t.Parallel()
	c := valid(func(c *Config) { c.Insecure = true; c.HTTPListen = ":8411"; c.NATSListen = "0.0.0.0:4222" })
	if err := c.Complete(); err != nil {
		t.Error(err)
	}
}

func TestLoopback(t *testing.T) {
	t.Parallel()
	for addr, want := range map[string]bool{"127.0.0.1:1": true, "127.9.9.9:1": true, "[::1]:1": true, "localhost:1": true,
		"0.0.0.0:1": false, ":1": false, "[::]:1": false, "10.0.0.1:1": false, "localhost.example:1": false} {
		if got := IsLoopback(addr); got != want {
			t.Errorf("%s: %v", addr, got)
		}
	}
}

// TestConfigCompletionDoesNotMutateLists checks that several nodes can share one list.
func TestConfigCompletionDoesNotMutateLists(t *testing.T) {
	t.Parallel()
	routes := []string{" nats-route://127.0.0.1:1234/ "}
	cfg := valid(nil)
	cfg.NATSClusterListen, cfg.NATSRoutes = "127.0.0.1:1235", routes
	if err := cfg.Complete(); err != nil {
		t.Fatal(err)
	}
	if cfg.NATSRoutes[0] != "127.0.0.1:1234" || routes[0] != " nats-route://127.0.0.1:1234/ " {
		t.Errorf("completed %q, the caller's are %q", cfg.NATSRoutes, routes)
	}
}
