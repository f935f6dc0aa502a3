package daemon

import (
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"

	"github.com/coordd/coordd/internal/gateway"
	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/pkg/client"
)

// TestWrongPasswords lets an address try some, and nobody else suffer for it.
func TestWrongPasswords(t *testing.T) {
	t.Parallel()
	r := run(t, withUsers(t, testConfig(t, "n1")))
	leaderOf([]*running{r})
	tellsNoSecret(t, r)
	const here, elsewhere, tries = "127.0.0.2", "127.0.0.3", 10
	for what, v := range map[string]struct {
		from         string
		wrong        func(string) []string
		known, fresh []string // logged in from there before, and not
	}{
		"passwords": {"127.0.0.4", func(s string) []string { return basic("a", s) }, login("a"), login("ro")},
		"tokens":    {"127.0.0.5", bearer, bearer(readerToken), bearer(operatorToken)},
	} {
		t.Run(what, func(t *testing.T) {
			t.Parallel()
			ask := func(header []string, from string) told {
				return caller{r: r, header: header, from: from}.ask("GET /locks/x?namespace=a")
			}
			ask(v.known, v.from).want(t, "a right one", 200, "")
			ask(v.fresh, elsewhere).want(t, "a right one elsewhere", 200, "")
			for i := range tries {
				ask(v.wrong(fmt.Sprint("wrong-", i)), v.from).want(t, "a wrong one", 401, "DENIED")
			}
			if a := ask(v.wrong("wrong"), v.from).want(t, "one too many", 429, "BUSY"); a.header.Get("Retry-After") != "60" {
				t.Error("it does not say when to try again")
			}
			ask(v.fresh, v.from).want(t, "a right one that is new there", 429, "BUSY")
			ask(v.known, v.from).want(t, "one that was right before", 200, "")
			ask(v.fresh, elsewhere).want(t, "from elsewhere", 200, "")
			ask(v.known, here).want(t, "from another place", 200, "")
			ask(nil, v.from).want(t, "a stranger", 401, "DENIED")
		})
	}
}

// TestWrongPasswordsTogether are no more than those that come one by one.
func TestWrongPasswordsTogether(t *testing.T) {
	t.Parallel()
	r := run(t, withUsers(t, testConfig(t, "n1")))
	leaderOf([]*running{r})
	const n = 60
	answers, seen := make(chan int, n), map[int]int{}
	for i := range n {
		go func() { answers <- r.ask("GET /locks/x", basic("a", strings.Repeat("x", i+1))...).status }()
	}
	for range n {
		seen[<-answers]++
	}
	if seen[401] != 10 || seen[429] != n-10 {
		t.Errorf("answers by status: %v", seen)
	}
}

// TestFriendlyPages may use the API from a browser.
func TestFriendlyPages(t *testing.T) {
	t.Parallel()
	r := run(t, withUsers(t, testConfig(t, "n1")))
	leaderOf([]*running{r})
	ask := []string{"Access-Control-Request-Method", "POST", "Access-Control-Request-Headers", "authorization,coordd-token"}
	a := r.ask("OPTIONS /locks/x", append(ask, "Origin", friend)...)
	if h := a.header; a.status != 204 || h.Get("Access-Control-Allow-Origin") != friend || !strings.Contains(h.Get("Access-Control-Allow-Methods"), "POST") ||
		!strings.Contains(h.Get("Access-Control-Allow-Headers"), "Authorization") || !strings.Contains(h.Get("Access-Control-Allow-Headers"), tokenHeader) || !slices.Contains(h.Values("Vary"), "Origin") {
		t.Errorf("asked before: %v %v", a, h)
	}
	for _, other := range []string{"https://evil.example", "null", friend + ".evil.example", "http://ops.example.org"} {
		if a := r.ask("OPTIONS /locks/x", append(ask, "Origin", other)...).want(t, other, 403, "DENIED"); a.header.Get("Access-Control-Allow-Origin") != "" {
			t.Errorf("%s: %v", other, a.header)
		}
	}
	// What is refused can be read by the page too, and the browser asks nobody for a password.
	a = r.ask("GET /locks/x?namespace=a", "Origin", friend, "Sec-Fetch-Mode", "cors", "Sec-Fetch-Site", "cross-site").want(t, "without a login", 401, "DENIED")
	if a.header.Get("Access-Control-Allow-Origin") != friend || a.header.Get("WWW-Authenticate") != "" {
		t.Errorf("refused: %v", a.header)
	}
	if a := r.ask("GET /locks/x?namespace=a"); !strings.HasPrefix(a.header.Get("WWW-Authenticate"), "Basic ") {
		t.Errorf("curl is not told how to log in: %v", a.header)
	}
	r.ask("GET /locks/x?namespace=a", append(login("a"), "Origin", "http://"+r.d.cfg.HTTPListen)...).want(t, "the node's own page", 200, "")
}

// TestChallengeIsOmittedOnlyForPageScripts: a browser would open its own login dialog.
func TestChallengeIsOmittedOnlyForPageScripts(t *testing.T) {
	t.Parallel()
	r := run(t, withUsers(t, testConfig(t, "n1")))
	leaderOf([]*running{r})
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
		a := r.ask("GET /locks", c.header...).want(t, name, 401, "DENIED")
		if got := a.header.Get("WWW-Authenticate"); (got != "") != c.want {
			t.Errorf("%s: WWW-Authenticate is %q", name, got)
		}
	}
}

// TestLoginsAreReadAgain changes users and tokens while they are in use.
func TestLoginsAreReadAgain(t *testing.T) {
	t.Parallel()
	cfg := withUsers(t, testConfig(t, "n1"))
	r := run(t, cfg)
	leaderOf([]*running{r})
	const what, newToken = "GET /locks/x?namespace=a", "another-token-0123456789"
	for _, header := range [][]string{login("a"), login("b"), bearer(readerToken), bearer(operatorToken)} {
		r.ask(what, header...)
	}
	write := func(path, text string) {
		t.Helper()
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	write(cfg.ConsoleTokenFile, "short\n")
	if err := r.d.Tune(Tunables{LogLevel: "trace", PhiThreshold: 16}); err == nil || !strings.Contains(err.Error(), "console-token-file") || strings.Contains(err.Error(), "short") {
		t.Errorf("a token that is too short: %v", err)
	}
	r.ask(what, bearer(readerToken)...).want(t, "the old token, while the file is wrong", 200, "")
	write(cfg.ConsoleTokenFile, newToken)
	write(cfg.NATSUsers, strings.ReplaceAll(apiUsers, "password-of-a", "another"))
	if err := r.d.Tune(Tunables{LogLevel: "trace", PhiThreshold: 16}); err != nil {
		t.Fatal(err)
	}
	r.ask(what, bearer(readerToken)...).want(t, "a token that was taken out", 401, "DENIED")
	r.ask(what, bearer(newToken)...).want(t, "the new token", 200, "")
	r.ask(what, bearer(operatorToken)...).want(t, "the operator's, as before", 200, "")
	testenv.Eventually(t, "the old password to be refused", func() bool { return r.ask(what, login("a")...).status == 401 })
	r.ask(what, basic("a", "another")...).want(t, "the new password", 200, "")
}

// TestACallersConnectionEnds when nobody asked for a while.
func TestACallersConnectionEnds(t *testing.T) {
	t.Parallel()
	r := run(t, testConfig(t, "n1"))
	leaderOf([]*running{r})
	made := make(chan *nats.Conn, 1)
	g := gateway.New(gateway.Config{KeepCaller: 20 * time.Millisecond, Timeout: askLimit, Connect: func(who gateway.Login, opts ...nats.Option) (*nats.Conn, error) {
		nc, err := r.d.connectAs(who, opts...)
		made <- nc
		return nc, err
	}})
	defer g.Close()
	for range 2 {
		askGateway(t, g, "GET", "/locks/x", 200)
		testenv.Eventually(t, "the connection to end", (<-made).IsClosed)
	}
}

// TestAPIOnAnOutsideNATS has users whom that server knows, and subjects with a prefix.
func TestAPIOnAnOutsideNATS(t *testing.T) {
	t.Parallel()
	may := &server.Permissions{Publish: &server.SubjectPermission{Allow: []string{"team.coord.v1.a.>"}}, Subscribe: &server.SubjectPermission{Allow: []string{"team.coord.v1.a.>", "_INBOX.a.>"}}}
	url := startOutside(t, freeAddr(t), server.Options{Users: []*server.User{{Username: "node", Password: "password-of-node"}, {Username: "a", Password: "password-of-a", Permissions: may}}}).ClientURL()
	cfg := onOutside(t, "n1", strings.Replace(url, "nats://", "nats://node:password-of-node@", 1), "team")
	cfg.ConsoleTokenFile, cfg.ConsoleOperatorTokenFile = tokenFile(t, readerToken), tokenFile(t, operatorToken)
	cfg.LogLevel = "trace"
	r := run(t, cfg)
	r.waitReady()
	leaderOf([]*running{r})
	tellsNoSecret(t, r)
	a := r.as(login("a")...)
	token := a.ask("POST /locks/x?namespace=a&ttl=1h").want(t, "a lock", 200, "").text("token")
	if _, err := tryLock(t, url, client.WithNATSOptions(nats.UserInfo("a", "password-of-a")), client.WithNamespace("a"), client.WithSubjectPrefix("team")); err != nil {
		t.Errorf("another lock by NATS: %v", err)
	}
	a.ask("POST /locks/x?namespace=b").want(t, "another namespace", 403, "DENIED")
	if got := a.ask("GET /locks/x/events?namespace=a"); got.status != 200 {
		t.Errorf("events: %v", got)
	}
	for what, header := range map[string][]string{"nobody": nil, "a wrong password": basic("a", "wrong"), "the node without its password": basic("node", "")} {
		r.ask("GET /locks/x?namespace=a", header...).want(t, what, 401, "DENIED")
	}
	if why := r.ask("GET /locks/x?namespace=a").text("message"); !strings.Contains(why, "nkey") || !strings.Contains(why, "-u NAME:PASSWORD") {
		t.Errorf("users with an nkey are told %q", why)
	}
	// Holders of tokens come as the node there, which may do everything; they may not.
	reader, operator := r.as(bearer(readerToken)...), r.as(bearer(operatorToken)...)
	for _, c := range []caller{reader, operator} {
		c.ask("GET /locks/x?namespace=a").want(t, "a look", 200, "")
		c.ask("GET /members").want(t, "the members", 200, "")
		c.ask("POST /locks/y?namespace=a").want(t, "a lock by a token", 403, "DENIED")
		c.ask("DELETE /locks/x?namespace=a", tokenHeader, token).want(t, "a release by a token", 403, "DENIED")
	}
	fence := a.ask("PUT /locks/x?namespace=a", tokenHeader, token).text("fence")
	const force = "POST /locks/x/force-release?namespace=a&reason=test&now=true&fence="
	reader.ask(force+fence).want(t, "a forced release by a reader", 403, "DENIED")
	operator.ask(force+fence).want(t, "a forced release by an operator", 200, "")
}

// TestWhereNATSKnowsUsers: there the API needs no certificate besides.
func TestWhereNATSKnowsUsers(t *testing.T) {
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
		if got := c.cfg.knowsUsers(); got != c.want {
			t.Errorf("%s: %v", what, got)
		}
	}
}
