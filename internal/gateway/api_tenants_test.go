package gateway_test

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"os"
	"regexp"
	"strings"
	"sync"
	"testing"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/coordd/coordd/internal/daemon/config"
	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/internal/test/testenv/nodetest"
)

// tenantUsers adds a second user of namespace a.
const tenantUsers = apiUsers + "  - {user: a2, password: password-of-a2, namespaces: [a]}\n"

func withTenants(t *testing.T, cfg config.Config) config.Config {
	t.Helper()
	cfg = withUsers(t, cfg)
	cfg.NATSUsers = nodetest.UsersFile(t, tenantUsers)
	return cfg
}

// viaProxy returns a caller at an address that several tenants share.
func viaProxy(r *nodetest.Node, proxy string, header []string) nodetest.Caller {
	return nodetest.Caller{Node: r, Header: header, From: proxy}
}

// block exhausts the failed logins of an address.
func block(t *testing.T, r *nodetest.Node, proxy string, wrong func(guess string) []string) {
	t.Helper()
	for i := range 10 {
		viaProxy(r, proxy, wrong(fmt.Sprint("guess-", i))).Do("GET /locks").Want(t, "a guess", 401, "DENIED")
	}
	viaProxy(r, proxy, wrong("guess")).Do("GET /locks").Want(t, "a guess beyond the limit", 429, "BUSY")
}

func guessing(user string) func(string) []string {
	return func(guess string) []string { return basic(user, guess) }
}

func holdAs(t *testing.T, r *nodetest.Node, user, name string) (token string) {
	t.Helper()
	return r.As(login(user)...).Do("POST /locks/"+name+"?ttl=1h&namespace="+user[:1]).Want(t, "the acquire", 200, "").Text("token")
}

func TestLoginWithStalePasswordDoesNotBlockAddress(t *testing.T) {
	t.Parallel()
	cfg := withTenants(t, nodetest.SingleConfig(t, "n1"))
	r := nodetest.Start(t, cfg)
	nodetest.WaitLeader([]*nodetest.Node{r})
	for range 25 {
		r.Do("GET /locks", basic("b", "next")...).Want(t, "a stale password", 401, "DENIED")
		r.Do("GET /locks", bearer("stale-token-0123456789")...).Want(t, "a stale token", 401, "DENIED")
	}
	holdAs(t, r, "a", "x")
	testenv.Must(t, os.WriteFile(cfg.NATSUsers, []byte(strings.Replace(tenantUsers, "password-of-b", "next", 1)), 0o600))
	testenv.Must(t, r.Tune(config.Tunables{LogLevel: "trace", PhiThreshold: 16}))
	r.Do("GET /locks", basic("b", "next")...).Want(t, "the password after a reload made it right", 200, "")
}

// The node restarts, so that it has seen none of the logins. Each kind of guess blocks a separate
// address.
func TestLockHoldersRenewAtBlockedAddress(t *testing.T) {
	t.Parallel()
	cfg := withTenants(t, nodetest.SingleConfig(t, "n1"))
	r := nodetest.Start(t, cfg)
	nodetest.WaitLeader([]*nodetest.Node{r})
	guesses := []func(string) []string{guessing("b"), guessing("a"), func(s string) []string { return basic(s, "spray") }, bearer}
	var tokens []string
	var sessions []nodetest.Response
	for i := range guesses {
		tokens = append(tokens, holdAs(t, r, "a", fmt.Sprint("x", i)))
		sessions = append(sessions, r.Do("POST /sessions?ttl=1h", login("a")...).Want(t, "a session", 200, ""))
	}
	r.Cancel()
	testenv.Must(t, r.Wait())
	r = nodetest.Start(t, cfg)
	nodetest.WaitLeader([]*nodetest.Node{r})
	for i, wrong := range guesses {
		proxy, lock := fmt.Sprint("127.0.0.", i+2), fmt.Sprint(" /locks/x", i)
		block(t, r, proxy, wrong)
		holder := viaProxy(r, proxy, login("a"))
		holder.Retry("PUT"+lock, "", tokenHeader, tokens[i]).Want(t, "the renewal", 200, "")
		holder.Do("GET /locks").Want(t, "the same login without a session", 429, "BUSY")
		holder.Do("DELETE"+lock, tokenHeader, tokens[i]).Want(t, "the release", 200, "")
		session, secret := " /sessions/"+sessions[i].Text("session"), sessions[i].Text("secret")
		holder.Send("PUT"+session, `{"secret":"`+secret+`"}`).Want(t, "the keepalive", 200, "")
		holder.Do("DELETE"+session+"?secret="+url.QueryEscape(secret)).Want(t, "closing the session", 200, "")
	}
}

func TestLockHolderRenewsAtBlockedAddressOnExternalNATS(t *testing.T) {
	t.Parallel()
	users := []*server.User{{Username: "node", Password: "password-of-node"}}
	for _, name := range []string{"a", "b"} {
		own := "team.coord.v1." + name + ".>"
		users = append(users, &server.User{Username: name, Password: "password-of-" + name, Permissions: &server.Permissions{
			Publish: &server.SubjectPermission{Allow: []string{own}}, Subscribe: &server.SubjectPermission{Allow: []string{own, "_INBOX." + name + ".>"}}}})
	}
	external := nodetest.StartExternalNATS(t, nodetest.FreeAddr(t), server.Options{Users: users}).ClientURL()
	r := nodetest.Start(t, nodetest.ExternalConfig(t, "n1", strings.Replace(external, "nats://", "nats://node:password-of-node@", 1), "team"))
	r.WaitReady()
	nodetest.WaitLeader([]*nodetest.Node{r})
	const proxy, renew = "127.0.0.2", "PUT /locks/x?namespace=a"
	token := holdAs(t, r, "a", "x")
	block(t, r, proxy, guessing("b"))
	viaProxy(r, proxy, login("b")).Do(renew, tokenHeader, token).Want(t, "a user of another namespace", 429, "BUSY")
	viaProxy(r, proxy, login("a")).Do(renew, tokenHeader, token).Want(t, "the holder", 200, "")
}

// At a blocked address, each of these requests has a correct password but gets the same response as
// a wrong one.
func TestHoldTokenDoesNotRevealPasswords(t *testing.T) {
	t.Parallel()
	r := nodetest.Start(t, withTenants(t, nodetest.SingleConfig(t, "n1")))
	nodetest.WaitLeader([]*nodetest.Node{r})
	var ofA []string
	for i := range 8 {
		ofA = append(ofA, holdAs(t, r, "a", fmt.Sprint("x", i)))
	}
	ofB, released := holdAs(t, r, "b", "x0"), holdAs(t, r, "a", "gone")
	r.As(login("a")...).Do("DELETE /locks/gone", tokenHeader, released).Want(t, "the release", 200, "")
	session := r.Do("POST /sessions?ttl=1h", login("a")...).Text("session")
	proxy, addresses := "", 1
	renew := func(header []string, i int) nodetest.Response {
		return viaProxy(r, proxy, header).Do(fmt.Sprint("PUT /locks/x", i, "?namespace=a"), tokenHeader, ofA[i])
	}
	var wrong nodetest.Response
	newProxy := func() {
		addresses++
		proxy = fmt.Sprint("127.0.0.", addresses)
		block(t, r, proxy, guessing("a2"))
		wrong = viaProxy(r, proxy, basic("a2", "wrong")).Do("GET /locks")
	}
	hidden := func(what string, a nodetest.Response) {
		t.Helper()
		if a.Status != 429 || a.Body != wrong.Body || a.Header.Get("Retry-After") != wrong.Header.Get("Retry-After") {
			t.Errorf("%s: %v, want %v", what, a, wrong)
		}
	}

	newProxy()
	a2 := viaProxy(r, proxy, login("a2"))
	hidden("no token", a2.Do("PUT /locks/x0"))
	hidden("a malformed token", a2.Do("PUT /locks/x0", tokenHeader, "nonsense"))
	hidden("a released token", a2.Do("PUT /locks/gone", tokenHeader, released))
	hidden("a wrong secret", a2.Do("PUT /sessions/"+session+"?secret=AAAAAAAAAAAAAAAAAAAAAAAA"))
	hidden("a session that never existed", a2.Do("PUT /sessions/999999?secret=AAAAAAAAAAAAAAAAAAAAAAAA"))
	hidden("a token of another namespace", a2.Do("PUT /locks/x0?namespace=a", tokenHeader, ofB))
	hidden("a user of another namespace", a2.Do("PUT /locks/x0?namespace=b", tokenHeader, ofB))
	hidden("an operator", viaProxy(r, proxy, login("ops")).Do("PUT /locks/x0?namespace=b", tokenHeader, ofB))
	hidden("a reader", renew(login("ro"), 0))
	renew(login("a"), 1).Want(t, "the holder, after another namespace's guesses", 200, "")

	newProxy()
	for i := range 20 {
		hidden("a wrong password with a token", renew(basic("a", fmt.Sprint("again-", i)), 0))
	}
	hidden("a token that was used for guessing", renew(login("a"), 0))
	renew(login("a2"), 1).Want(t, "the holder of another token", 200, "")

	newProxy()
	var wg sync.WaitGroup
	for i := range 6 {
		wg.Go(func() { hidden("concurrent guesses", renew(basic("a", fmt.Sprint("again-", i)), i)) })
	}
	wg.Wait()
	viaProxy(r, proxy, login("b")).Do("PUT /locks/x0", tokenHeader, ofB).Want(t, "a holder of another namespace", 200, "")
}

func TestTrustedProxySeparatesLoginLimits(t *testing.T) {
	t.Parallel()
	cfg := withTenants(t, nodetest.SingleConfig(t, "n1"))
	cfg.HTTPTrustedProxies = []string{"127.0.0.2"}
	r := nodetest.Start(t, cfg)
	nodetest.WaitLeader([]*nodetest.Node{r})
	for proxy, want := range map[string]int{"127.0.0.2": 200, "127.0.0.3": 429} {
		block(t, r, proxy, func(guess string) []string { return append(basic("b", guess), "X-Forwarded-For", "192.0.2.1") })
		if a := viaProxy(r, proxy, login("a")).Do("GET /locks", "X-Forwarded-For", "192.0.2.2"); a.Status != want {
			t.Errorf("another client behind %s: %v, want %d", proxy, a, want)
		}
	}
}

// At this rate the leader accepts one request of each client, and rejects all later ones.
func TestRateLimitIsolatesPollingClient(t *testing.T) {
	t.Parallel()
	cfg := withTenants(t, nodetest.SingleConfig(t, "n1"))
	cfg.ClientRate = 1e-6
	r := nodetest.Start(t, cfg)
	r.WaitReady()
	const proxy = "127.0.0.2"
	token := holdAs(t, r, "a", "x")
	a := viaProxy(r, proxy, login("a"))
	a.Do("GET /locks/x").Want(t, "the first poll", 200, "")
	ctx, cancel := context.WithCancel(t.Context())
	polled := make(chan nodetest.Response, 1)
	go func() {
		got, _ := a.Try(ctx, "GET /locks/x", "") // the test cancels it
		polled <- got
	}()
	testenv.Eventually(t, "the leader to reject the second poll", func() bool {
		_, metrics := r.Get("/metrics")
		return regexp.MustCompile(`quota\w*\{kind="client"\} [1-9]`).MatchString(metrics)
	})
	viaProxy(r, "127.0.0.3", login("a")).Do("GET /locks/x").Want(t, "another address", 200, "")
	viaProxy(r, proxy, login("a2")).Do("POST /locks/y").Want(t, "another login", 200, "")
	a.Do("PUT /locks/x", tokenHeader, token).Want(t, "a renewal with the poller's login and address", 200, "")
	a.Do("DELETE /locks/x", tokenHeader, token).Want(t, "a release with the poller's login and address", 200, "")
	if cancel(); (<-polled).Status == 200 {
		t.Error("the poller exceeded --client-rate")
	}
}

// At this rate the leader accepts one request of the namespace. The worker lease does not exist,
// so an error from the state machine proves that the leader ran the command.
func TestNamespaceRateExemptsSessionlessWorkerUpkeep(t *testing.T) {
	t.Parallel()
	cfg := withTenants(t, nodetest.SingleConfig(t, "n1"))
	cfg.NamespaceRate = 1e-6
	r := nodetest.Start(t, cfg)
	r.WaitReady()
	a := viaProxy(r, "127.0.0.1", login("a"))
	a.Do("POST /workers/p/extend?worker=0&lease=1").Want(t, "worker.extend", 410, "LEASE_LOST")
	a.Do("POST /workers/p/extend?worker=0&lease=1", "Idempotency-Key", "0123456789abcdef0123456789abcdef").
		Want(t, "worker.extend with a key", 410, "LEASE_LOST")
	a.Do("POST /workers/p/release?worker=0&lease=1").Want(t, "worker.release", 410, "LEASE_LOST")
}

func TestLoginRevocationEndsStreamsAndWaits(t *testing.T) {
	t.Parallel()
	const stays, demoted = "staying-token-0123456789", "demoted-token-0123456789"
	cfg := withTenants(t, nodetest.SingleConfig(t, "n1"))
	cfg.ConsoleTokenFile = nodetest.UsersFile(t, readerToken+"\n"+stays)
	cfg.ConsoleOperatorTokenFile = nodetest.UsersFile(t, operatorToken+"\n"+demoted)
	r := nodetest.Start(t, cfg)
	nodetest.WaitLeader([]*nodetest.Node{r})
	ctx, cancel := context.WithTimeout(t.Context(), testenv.Timeout)
	defer cancel()
	open := func(header []string, path string) io.Reader {
		t.Helper()
		resp, err := r.As(header...).Open(ctx, http.DefaultClient, "GET "+path)
		if err != nil || resp.StatusCode != 200 {
			t.Fatalf("%s: %v, %v", path, resp, err)
		}
		t.Cleanup(func() { resp.Body.Close() })
		return resp.Body
	}
	holdAs(t, r, "a", "x")
	session := r.Do("POST /sessions?ttl=1h", login("a")...).Text("session")
	ending := map[string]io.Reader{
		"a removed token":    open(bearer(readerToken), "/events?namespace=b"),
		"a demoted token":    open(bearer(demoted), "/members/events"),
		"a changed password": open(login("a"), "/sessions/"+session+"/events"),
		"a removed user":     open(login("ro"), "/locks/x/events"),
	}
	staying := []io.Reader{open(bearer(stays), "/events?namespace=b"), open(bearer(operatorToken), "/events?namespace=b"), open(login("b"), "/events")}
	wait := make(chan nodetest.Response, 1)
	go func() { wait <- r.Do("POST /locks/x?wait=1h&ttl=1h", login("a")...) }()
	testenv.Eventually(t, "the wait to be queued", func() bool { return strings.Contains(r.Do("GET /locks/x", login("a2")...).Body, `"ticket"`) })

	users := strings.NewReplacer("password-of-a,", "another,", "user: ro,", "user: other,").Replace(tenantUsers)
	for path, text := range map[string]string{cfg.NATSUsers: users, cfg.ConsoleTokenFile: stays + "\n" + demoted, cfg.ConsoleOperatorTokenFile: operatorToken} {
		testenv.Must(t, os.WriteFile(path, []byte(text), 0o600))
	}
	testenv.Must(t, r.Tune(config.Tunables{LogLevel: "trace", PhiThreshold: 16}))
	for what, stream := range ending {
		if _, err := io.ReadAll(stream); err != nil {
			t.Errorf("the stream of %s did not end: %v", what, err)
		}
	}
	if a := <-wait; a.Status < 400 {
		t.Errorf("the wait of a changed password: %v", a)
	}
	holdAs(t, r, "b", "afterwards")
	for i, stream := range staying {
		for seen, buf := "", make([]byte, 4096); !strings.Contains(seen, "afterwards"); {
			n, err := stream.Read(buf)
			if seen += string(buf[:n]); err != nil {
				t.Fatalf("stream %d of a valid login ended: %v", i, err)
			}
		}
	}
}
