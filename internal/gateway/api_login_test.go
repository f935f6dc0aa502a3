package gateway_test

import (
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"

	"github.com/coordd/coordd/internal/daemon/config"
	"github.com/coordd/coordd/internal/gateway"
	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/internal/test/testenv/nodetest"
	"github.com/coordd/coordd/pkg/client"
)

// TestLoginFailuresAreLimitedPerAddress checks that failed logins block only their own address.
func TestLoginFailuresAreLimitedPerAddress(t *testing.T) {
	t.Parallel()
	r := nodetest.Start(t, withUsers(t, nodetest.SingleConfig(t, "n1")))
	nodetest.WaitLeader([]*nodetest.Node{r})
	checkNoSecretLogged(t, r)
	const here, elsewhere, tries = "127.0.0.2", "127.0.0.3", 10
	for what, v := range map[string]struct {
		from         string
		wrong        func(string) []string
		known, fresh []string // logins that the address has and has not used before
	}{
		"passwords": {"127.0.0.4", func(s string) []string { return basic("a", s) }, login("a"), login("ro")},
		"tokens":    {"127.0.0.5", bearer, bearer(readerToken), bearer(operatorToken)},
	} {
		t.Run(what, func(t *testing.T) {
			t.Parallel()
			ask := func(header []string, from string) nodetest.Response {
				return nodetest.Caller{Node: r, Header: header, From: from}.Do("GET /locks/x?namespace=a")
			}
			ask(v.known, v.from).Want(t, "a right one", 200, "")
			ask(v.fresh, elsewhere).Want(t, "a right one elsewhere", 200, "")
			for i := range tries {
				ask(v.wrong(fmt.Sprint("wrong-", i)), v.from).Want(t, "a wrong one", 401, "DENIED")
			}
			if a := ask(v.wrong("wrong"), v.from).Want(t, "one too many", 429, "BUSY"); a.Header.Get("Retry-After") != "60" {
				t.Error("missing or wrong Retry-After header")
			}
			ask(v.fresh, v.from).Want(t, "a right one that is new there", 429, "BUSY")
			ask(v.known, v.from).Want(t, "one that was right before", 200, "")
			ask(v.fresh, elsewhere).Want(t, "from elsewhere", 200, "")
			ask(v.known, here).Want(t, "from another place", 200, "")
			ask(nil, v.from).Want(t, "anonymous", 401, "DENIED")
		})
	}
}

// Concurrent wrong passwords get no more attempts than sequential ones.
func TestLoginLimitCoversConcurrentFailures(t *testing.T) {
	t.Parallel()
	r := nodetest.Start(t, withUsers(t, nodetest.SingleConfig(t, "n1")))
	nodetest.WaitLeader([]*nodetest.Node{r})
	const n = 60
	answers, seen := make(chan int, n), map[int]int{}
	for i := range n {
		go func() { answers <- r.Do("GET /locks/x", basic("a", strings.Repeat("x", i+1))...).Status }()
	}
	for range n {
		seen[<-answers]++
	}
	if seen[401] != 10 || seen[429] != n-10 {
		t.Errorf("responses by status: %v", seen)
	}
}

func TestCORSAllowsListedOrigins(t *testing.T) {
	t.Parallel()
	r := nodetest.Start(t, withUsers(t, nodetest.SingleConfig(t, "n1")))
	nodetest.WaitLeader([]*nodetest.Node{r})
	ask := []string{"Access-Control-Request-Method", "POST", "Access-Control-Request-Headers", "authorization,coordd-token"}
	a := r.Do("OPTIONS /locks/x", append(ask, "Origin", allowedOrigin)...)
	if h := a.Header; a.Status != 204 || h.Get("Access-Control-Allow-Origin") != allowedOrigin || !strings.Contains(h.Get("Access-Control-Allow-Methods"), "POST") ||
		!strings.Contains(h.Get("Access-Control-Allow-Headers"), "Authorization") || !strings.Contains(h.Get("Access-Control-Allow-Headers"), tokenHeader) || !slices.Contains(h.Values("Vary"), "Origin") {
		t.Errorf("preflight: %v %v", a, h)
	}
	for _, other := range []string{"https://evil.example", "null", allowedOrigin + ".evil.example", "http://ops.example.org"} {
		if a := r.Do("OPTIONS /locks/x", append(ask, "Origin", other)...).Want(t, other, 403, "DENIED"); a.Header.Get("Access-Control-Allow-Origin") != "" {
			t.Errorf("%s: %v", other, a.Header)
		}
	}
	// The page can also read a rejection, and the browser shows no login dialog.
	a = r.Do("GET /locks/x?namespace=a", "Origin", allowedOrigin, "Sec-Fetch-Mode", "cors", "Sec-Fetch-Site", "cross-site").Want(t, "without a login", 401, "DENIED")
	if a.Header.Get("Access-Control-Allow-Origin") != allowedOrigin || a.Header.Get("WWW-Authenticate") != "" {
		t.Errorf("headers of the rejection: %v", a.Header)
	}
	if a := r.Do("GET /locks/x?namespace=a"); !strings.HasPrefix(a.Header.Get("WWW-Authenticate"), "Basic ") {
		t.Errorf("missing Basic challenge for curl: %v", a.Header)
	}
	r.Do("GET /locks/x?namespace=a", append(login("a"), "Origin", "http://"+r.Config().HTTPListen)...).Want(t, "the node's own page", 200, "")
}

// For a page script, a challenge would open the browser's login dialog.
func TestLoginChallengeIsOmittedOnlyForPageScripts(t *testing.T) {
	t.Parallel()
	r := nodetest.Start(t, withUsers(t, nodetest.SingleConfig(t, "n1")))
	nodetest.WaitLeader([]*nodetest.Node{r})
	const browser = "Mozilla/5.0 (X11; Linux x86_64) AppleWebKit/537.36 (KHTML, like Gecko) Chrome/140.0.0.0 Safari/537.36"
	for name, c := range map[string]struct {
		header []string
		want   bool
	}{
		"Node's fetch":           {[]string{"Sec-Fetch-Mode", "cors", "User-Agent", "node"}, true},
		"PowerShell":             {[]string{"User-Agent", "Mozilla/5.0 (Windows NT 10.0) PowerShell/7.4.0"}, true},
		"address bar":            {[]string{"Sec-Fetch-Mode", "navigate", "Sec-Fetch-Site", "none", "User-Agent", browser}, true},
		"address bar, plaintext": {[]string{"Accept", "text/html,*/*", "User-Agent", browser}, true},
		"console":                {[]string{"Sec-Fetch-Mode", "cors", "Sec-Fetch-Site", "same-origin", "User-Agent", browser}, false},
		"console, plaintext":     {[]string{"Accept", "*/*", "User-Agent", browser}, false},
	} {
		a := r.Do("GET /locks", c.header...).Want(t, name, 401, "DENIED")
		if got := a.Header.Get("WWW-Authenticate"); (got != "") != c.want {
			t.Errorf("%s: WWW-Authenticate is %q", name, got)
		}
	}
}

// TestLoginsReloadWhileInUse changes users and tokens while they are in use.
func TestLoginsReloadWhileInUse(t *testing.T) {
	t.Parallel()
	cfg := withUsers(t, nodetest.SingleConfig(t, "n1"))
	r := nodetest.Start(t, cfg)
	nodetest.WaitLeader([]*nodetest.Node{r})
	const what, newToken = "GET /locks/x?namespace=a", "another-token-0123456789"
	for _, header := range [][]string{login("a"), login("b"), bearer(readerToken), bearer(operatorToken)} {
		r.Do(what, header...)
	}
	write := func(path, text string) {
		t.Helper()
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	write(cfg.ConsoleTokenFile, "short\n")
	if err := r.Tune(config.Tunables{LogLevel: "trace", PhiThreshold: 16}); err == nil || !strings.Contains(err.Error(), "console-token-file") || strings.Contains(err.Error(), "short") {
		t.Errorf("a token that is too short: %v", err)
	}
	r.Do(what, bearer(readerToken)...).Want(t, "the old token, while the file is wrong", 200, "")
	write(cfg.ConsoleTokenFile, newToken)
	write(cfg.NATSUsers, strings.ReplaceAll(apiUsers, "password-of-a", "another"))
	if err := r.Tune(config.Tunables{LogLevel: "trace", PhiThreshold: 16}); err != nil {
		t.Fatal(err)
	}
	r.Do(what, bearer(readerToken)...).Want(t, "a token that was taken out", 401, "DENIED")
	r.Do(what, bearer(newToken)...).Want(t, "the new token", 200, "")
	r.Do(what, bearer(operatorToken)...).Want(t, "the operator's, as before", 200, "")
	testenv.Eventually(t, "the old password to be rejected", func() bool { return r.Do(what, login("a")...).Status == 401 })
	r.Do(what, basic("a", "another")...).Want(t, "the new password", 200, "")
}

// A request that arrives while its login's connection is reconnecting must report the revoked login,
// because 503 would send the caller to another node.
func TestOldPasswordIsRejectedRightAfterReload(t *testing.T) {
	t.Parallel()
	for _, request := range []string{"POST /locks/free", "PUT /locks/held", "DELETE /locks/held", "GET /locks/held"} {
		t.Run(request, func(t *testing.T) {
			t.Parallel()
			cfg := withUsers(t, nodetest.SingleConfig(t, "n1"))
			r := nodetest.Start(t, cfg)
			nodetest.WaitLeader([]*nodetest.Node{r})
			header := login("a")
			held := r.Do("POST /locks/held?namespace=a", header...).Want(t, "acquire", 200, "")
			if strings.HasPrefix(request, "PUT") || strings.HasPrefix(request, "DELETE") {
				header = append(header, tokenHeader, held.Text("token"))
			}
			users := strings.ReplaceAll(apiUsers, "password-of-a", "another")
			if err := os.WriteFile(cfg.NATSUsers, []byte(users), 0o600); err != nil {
				t.Fatal(err)
			}
			if err := r.Tune(config.Tunables{LogLevel: "trace", PhiThreshold: 16}); err != nil {
				t.Fatal(err)
			}
			// The outcome is unknown if the node published the request before it noticed the disconnect.
			if got := r.Do(request+"?namespace=a", header...); got.Status != 504 {
				got.Want(t, request+" with the old password", 401, "DENIED")
			}
		})
	}
}

func TestCallerConnectionClosesWhenIdle(t *testing.T) {
	t.Parallel()
	r := nodetest.Start(t, nodetest.SingleConfig(t, "n1"))
	nodetest.WaitLeader([]*nodetest.Node{r})
	made := make(chan *nats.Conn, 1)
	g := gateway.New(gateway.Config{KeepCaller: 20 * time.Millisecond, Timeout: nodetest.RequestTimeout, Connect: func(who gateway.Login, opts ...nats.Option) (*nats.Conn, error) {
		nc, err := r.ConnectAs(who, opts...)
		made <- nc
		return nc, err
	}})
	defer g.Close()
	for range 2 {
		wantGatewayStatus(t, g, "GET", "/locks/x", 200)
		testenv.Eventually(t, "the connection to end", (<-made).IsClosed)
	}
}

// The external server authenticates the users, and the subjects have a prefix.
func TestAPIOnExternalNATS(t *testing.T) {
	t.Parallel()
	may := &server.Permissions{Publish: &server.SubjectPermission{Allow: []string{"team.coord.v1.a.>"}}, Subscribe: &server.SubjectPermission{Allow: []string{"team.coord.v1.a.>", "_INBOX.a.>"}}}
	url := nodetest.StartExternalNATS(t, nodetest.FreeAddr(t), server.Options{Users: []*server.User{{Username: "node", Password: "password-of-node"}, {Username: "a", Password: "password-of-a", Permissions: may}}}).ClientURL()
	cfg := nodetest.ExternalConfig(t, "n1", strings.Replace(url, "nats://", "nats://node:password-of-node@", 1), "team")
	cfg.ConsoleTokenFile = nodetest.UsersFile(t, readerToken)
	cfg.ConsoleOperatorTokenFile = nodetest.UsersFile(t, operatorToken)
	cfg.LogLevel = "trace"
	r := nodetest.Start(t, cfg)
	r.WaitReady()
	nodetest.WaitLeader([]*nodetest.Node{r})
	checkNoSecretLogged(t, r)
	a := r.As(login("a")...)
	token := a.Do("POST /locks/x?namespace=a&ttl=1h").Want(t, "a lock", 200, "").Text("token")
	if _, err := nodetest.TryLock(t, url, client.WithNATSOptions(nats.UserInfo("a", "password-of-a")), client.WithNamespace("a"), client.WithSubjectPrefix("team")); err != nil {
		t.Errorf("another lock by NATS: %v", err)
	}
	a.Do("POST /locks/x?namespace=b").Want(t, "another namespace", 403, "DENIED")
	if got := a.Do("GET /locks/x/events?namespace=a"); got.Status != 200 {
		t.Errorf("events: %v", got)
	}
	for what, header := range map[string][]string{"nobody": nil, "a wrong password": basic("a", "wrong"), "the node without its password": basic("node", "")} {
		r.Do("GET /locks/x?namespace=a", header...).Want(t, what, 401, "DENIED")
	}
	if why := r.Do("GET /locks/x?namespace=a").Text("message"); !strings.Contains(why, "NKey") || !strings.Contains(why, "-u NAME:PASSWORD") {
		t.Errorf("advice for NKey users: %q", why)
	}
	// Tokens use the node's unrestricted login on an external NATS server, so the gateway must
	// restrict them.
	reader, operator := r.As(bearer(readerToken)...), r.As(bearer(operatorToken)...)
	for _, c := range []nodetest.Caller{reader, operator} {
		c.Do("GET /locks/x?namespace=a").Want(t, "a read", 200, "")
		c.Do("GET /members").Want(t, "the members", 200, "")
		c.Do("POST /locks/y?namespace=a").Want(t, "a lock by a token", 403, "DENIED")
		c.Do("DELETE /locks/x?namespace=a", tokenHeader, token).Want(t, "a release by a token", 403, "DENIED")
	}
	fence := a.Do("PUT /locks/x?namespace=a", tokenHeader, token).Text("fence")
	const force = "POST /locks/x/force-release?namespace=a&reason=test&now=true&fence="
	reader.Do(force+fence).Want(t, "a forced release by a reader", 403, "DENIED")
	operator.Do(force+fence).Want(t, "a forced release by an operator", 200, "")
}
