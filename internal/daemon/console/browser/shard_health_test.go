package browser

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/chromedp/chromedp"

	"github.com/coordd/coordd/internal/test/testenv"
)

func TestShardHealth(t *testing.T) {
	runSitesSeparately(t, map[string]func(*site){
		"panic": panickingShard, "broken": brokenWorker, "loop": crashLoop, "states": groupStates,
		"forget": forgetGroup, "home": groupInOtherNamespace,
	}, map[string][]string{"home": {"away"}})
}

type fields = map[string]any

// reporter is a worker that the test drives over HTTP, so that each state lasts until the next step.
type reporter struct {
	s               *site
	name, group     string
	count, seq      int
	session, secret string
}

// reporter opens a session, and reports a waiting worker that is not a member yet.
func (s *site) reporter(name, group string, count int) *reporter {
	s.Helper()
	opened := s.request(http.MethodPost, "/sessions", fields{"ttl": "600s", "owner": name})
	w := &reporter{s: s, name: name, group: group, count: count}
	w.session = fmt.Sprint(opened["session"])
	w.secret = fmt.Sprint(opened["secret"])
	w.report(fields{"phase": "WAITING"})
	return w
}

// request calls the HTTP API as the namespace's ordinary user.
func (s *site) request(method, path string, body fields) (response fields) {
	s.Helper()
	data, err := json.Marshal(body)
	testenv.Must(s.T, err)
	address := s.c.Members[0].HTTPURL + "/api/v1" + path + "?namespace=" + s.ns
	req, err := http.NewRequestWithContext(s.Context(), method, address, bytes.NewReader(data))
	testenv.Must(s.T, err)
	req.Close = true
	resp, err := s.c.Profile.HTTPClient(s.c.apps[s.ns]).Do(req)
	testenv.Must(s.T, err)
	defer resp.Body.Close()
	testenv.Must(s.T, json.NewDecoder(resp.Body).Decode(&response))
	if resp.StatusCode != http.StatusOK {
		s.Fatalf("%s %s returned status %d with %v, want 200", method, path, resp.StatusCode, response)
	}
	return response
}

func (w *reporter) command(path string, body fields) {
	w.s.Helper()
	w.seq++
	maps.Copy(body, fields{"session": w.session, "secret": w.secret, "seq": w.seq, "ack": w.seq - 1})
	w.s.request(http.MethodPost, path, body)
}

func (w *reporter) report(body fields) {
	w.s.Helper()
	maps.Copy(body, fields{"worker": w.name, "count": w.count})
	w.command("/shards/"+url.PathEscape(w.group)+"/report", body)
}

// join makes the worker an active member that owns the shards.
func (w *reporter) join(shards ...int) {
	w.s.Helper()
	names := []string{"shards/" + w.group + "/m/" + w.name}
	for _, shard := range shards {
		names = append(names, fmt.Sprint("shards/", w.group, "/s/", shard))
	}
	w.command("/locks", fields{"names": names, "metadata": fields{"shards.count": fmt.Sprint(w.count)}})
	w.report(fields{"phase": "ACTIVE"})
}

// crash ends the session, which counts as a crash unless the worker has reported its exit.
func (w *reporter) crash() {
	w.s.Helper()
	w.s.request(http.MethodDelete, "/sessions/"+w.session, fields{"secret": w.secret})
}

func (w *reporter) exit() {
	w.s.Helper()
	w.report(fields{"exit": true})
	w.crash()
}

func failures(text string, shards ...int) (examples []fields) {
	for _, shard := range shards {
		examples = append(examples, fields{"shard": shard, "error": text})
	}
	return examples
}

func (b *tab) showsNoShardWarning() {
	b.t.Helper()
	b.holds(`document.querySelector('#shard-alerts:not([aria-busy])')?.checkVisibility() === false`)
}

// listsGroups waits until the list has exactly these groups.
func (b *tab) listsGroups(names ...string) {
	b.t.Helper()
	b.holds(`[...document.querySelectorAll('.groups tbody th a')].map(a => a.innerText).join() === ` +
		quoted(strings.Join(names, ",")))
}

// marksShards waits until the map has n symbols of a state.
func (b *tab) marksShards(state string, n int) {
	b.t.Helper()
	b.holds(fmt.Sprintf(`document.querySelector('.shard-map .sign.%s')?.getAttribute('d').split('M').length === %d`,
		state, n+1))
}

// panickingShard follows a real worker's error from the overview to the map.
func panickingShard(s *site) {
	b := s.open("locks")
	b.showsNoShardWarning()
	s.shardWorker("host-a", hostile, 8, func(ctx context.Context, shard int) {
		if shard == 5 {
			panic("<img src=x> is corrupt")
		}
		<-ctx.Done()
	})
	b.shows("#shard-alerts li", "1 failing")
	b.shows("#shard-alerts", "1 shard group needs attention: 1 degraded")
	b.fitsPhone()

	b.click("#shard-alerts li a", hostile)
	b.shows(".shard-problem", "Failing shard: 5")
	b.showsRow(".workers", "host-a", "Failing", "shard 5: ", "<img src=x> is corrupt")
	b.marksShards("failing", 1)
	b.do(chromedp.Focus(".shard-map"))
	b.press("n")
	b.shows(".shard-picker", "Shard 5 is ")
	b.shows(".shard-picker samp", "<img src=x> is corrupt")
	b.holds(`document.querySelector('img, .shard-problem.unowned, #view button.danger') === null`)
	b.fitsPhone()
}

func brokenWorker(s *site) {
	w := s.reporter("host-a", "mail", 4)
	w.join(0, 1, 2, 3)
	examples := failures(strings.Repeat("x", 128), 0, 2)
	w.report(fields{"phase": "ACTIVE", "broken": true, "failing": 3, "failures": examples})
	b := s.open("shards/mail")
	b.shows(".shard-problem", "Failing shards: 0, 2 and 1 more")
	b.shows(".shard-problem", "does not mark every failing shard")
	b.showsRow(".workers", "Failing", "shards 0, 2: xxx", "1 more failing shard")
	b.marksShards("failing", 2)
	b.fitsPhone()

	// The errors of a worker that has vacated its slot do not describe the shards.
	w.report(fields{"phase": "WAITING", "broken": true, "failing": 3, "failures": examples})
	b.showsRow(".workers", "no, for", "Failing", "released its shards", "shards 0, 2: xxx")
	b.marksShards("failing", 0)
	b.shows(".shards .state", "most shards fail on 1 worker")

	// A replacement has the name of its predecessor, and its own row.
	w.report(fields{"phase": "LEAVING", "drain": "30s"})
	s.reporter("host-a", "mail", 4)
	b.showsRow(".workers", "host-a 4 no, for", "will exit or rejoin", "drains for up to 30 s")
	b.showsRow(".workers", "host-a 0 no, for", "has not joined")
}

func crashLoop(s *site) {
	b := s.open("shards/mail")
	s.reporter("host-a", "mail", 4).join(0, 1)
	for _, text := range []string{"first error", "second error"} {
		w := s.reporter("host-b", "mail", 4)
		w.report(fields{"phase": "ACTIVE", "failing": 1, "failures": failures(text, 3)})
		w.crash()
	}
	s.reporter("host-b", "mail", 4).join(2, 3)
	b.shows(".shard-problem", "Stuck shards: 2, 3")
	b.shows(".shards .summary", "2 stuck")
	b.marksShards("stuck", 2)
	b.marksShards("failing", 0)
	b.showsRow(".workers", "host-b", "Stuck", "crash loop")
	b.showsRow(".workers", "host-a", "OK")
	b.shows(".shards .state", "2 crashes in the last 30 min")
	b.shows(".crashes tbody tr:first-child", "shard 3: second error")
	b.holds(`Math.abs(Date.parse(document.querySelector('.crashes time').dateTime) - Date.now()) < 300_000`)
	b.fitsPhone()
}

func groupStates(s *site) {
	s.reporter("host-a", "crashed", 12).crash()
	s.reporter("host-a", "healthy", 1).join(0)
	s.reporter("host-a", "partial", 2).join(0)
	s.reporter("host-a", "retired", 7).exit()
	b := s.open("shards")
	b.showsRow(".groups", "crashed", "Down", "12 0")
	b.showsRow(".groups", "healthy", "OK")
	b.showsRow(".groups", "partial", "Degraded", "1 unowned")
	b.showsRow(".groups", "retired", "Stopped", "7 0")
	b.shows("#shard-alerts", "2 shard groups need attention: 1 down, 1 degraded")
	b.shows("#shard-alerts .note", "1 shard group is stopped")
	b.fitsPhone()

	b.click("#shard-alerts a", "Show all")
	b.listsGroups("crashed", "partial")
	b.press("/healthy")
	b.shows("#view", "No degraded or down groups")
	b.click(".filters a", "All")
	b.listsGroups("healthy")
}

func forgetGroup(s *site) {
	s.reporter("host-a", hostile, 8).crash()
	b := s.open("locks")
	b.click("#shard-alerts li a", hostile)
	b.shows(".shards .state", "the last worker crashed")
	b.shows(".shards .state", "8 shards, 0 workers")
	b.click("#view button", "Forget")

	// A worker starts while the dialog is open.
	w := s.reporter("host-b", hostile, 8)
	b.click("dialog button", "Forget group")
	b.shows("dialog [role=alert]", "worker")
	b.click("dialog button", "Cancel")
	b.showsRow(".workers", "host-b", "has not joined")
	b.holds(`document.querySelector('#view button.danger') === null`)

	w.exit()
	b.click("#view button", "Forget")
	b.click("dialog button", "Forget group")
	b.shows("#said", "was deleted")
	b.shows("#view", "No shards")
	b.showsNoShardWarning()
}

func groupInOtherNamespace(s *site) {
	away := &site{s.T, s.c, "away"}
	away.reporter("host-a", "mail", 8).crash()
	b := s.open("locks")
	b.shows("#shard-alerts", "other namespaces: away (1 down)")
	b.click("#shard-alerts a", "away")
	b.listsGroups("mail")

	// The record alone makes the console open on its namespace.
	openAs(s.T, s.c.apps[s.ns], s.c.Members[0].HTTPURL+"/#/shards").listsGroups("mail")
}

func TestShardPageRespectsPermissions(t *testing.T) {
	c := startWithUsers(t, testenv.DefaultProfile(t), `users:
- {user: writer, password: secret, namespaces: [default]}
- {user: named, password: secret, namespaces: [default], names: [backup]}
- {user: reader, password: secret, namespaces: [default], read_only: true}
`)
	c.apps["default"] = testenv.User{Name: "writer", Password: "secret"}
	s := &site{t, c, "default"}
	s.reporter("host-a", "mail", 8).crash()

	b := openAs(t, testenv.User{Name: "reader", Password: "secret"}, s.url("locks"))
	b.click("#shard-alerts li a", "mail")
	b.click("#view button", "Forget")
	b.click("dialog button", "Forget group")
	b.shows("dialog [role=alert]", "Log in with write access")

	b = openAs(t, testenv.User{Name: "named", Password: "secret"}, s.url("locks"))
	b.shows("#shard-alerts", "Shard group health is unknown: this user may not list")
}

func TestShardHealthIsUnknownWithoutQuorum(t *testing.T) {
	s := &site{t, startCluster(t), testenv.Namespace}
	s.reporter("host-a", "mail", 1).join(0)
	b := s.open("shards")
	b.listsGroups("mail")
	b.showsNoShardWarning()

	s.c.fail(syscall.SIGKILL, s.c.Members[1:]...)
	b.holds(`document.querySelector('#shard-alerts .if-stale')?.checkVisibility() === true`)
	b.click(".groups a", "mail")
	b.showsRow(".workers", "host-a")
	b.shows("#view .old", "Last known state")
	b.holds(`!document.getElementById('shard-alerts').textContent.includes('upgraded')`)
}

// TestShardViewsWithOldLeader replaces the shard responses with those of a 0.3.0 leader, and then
// with an error.
func TestShardViewsWithOldLeader(t *testing.T) {
	const (
		tooOld  = `{"error":{"code":"BAD_REQUEST","message":"unsupported","details":{"reason":"leader_too_old"}}}`
		busy    = `{"error":{"code":"BUSY","message":"the leader is busy"}}`
		owned   = `{"name":"owned","count":1,"workers":1,"unowned":0,"moving":0,"stuck":0}`
		partial = `{"name":"partial","count":2,"workers":1,"unowned":1,"moving":0,"stuck":0,"state":"STATE_UNSPECIFIED"}`
		group   = `{"group":` + owned + `,"owners":[0],"moving":[],"stuck":[],
			"workers":[{"name":"host-a","session":"1","shards":1,"metadata":{}}]}`
	)
	c := startNodes(t, testenv.Plain(), 1)
	target, err := url.Parse(c.Members[0].HTTPURL)
	testenv.Must(t, err)
	forward := &httputil.ReverseProxy{Rewrite: func(r *httputil.ProxyRequest) { r.SetURL(target) }}
	var overloaded, upgraded atomic.Bool
	proxy := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		respond := func(status int, body string) {
			w.WriteHeader(status)
			_, _ = io.WriteString(w, body) // fails only if the tab has closed
		}
		switch {
		case upgraded.Load() || !strings.Contains(r.RequestURI, "shards") || !strings.HasPrefix(r.URL.Path, "/api/"):
			forward.ServeHTTP(w, r)
		case overloaded.Load():
			respond(http.StatusTooManyRequests, busy)
		case r.URL.Query().Has("unhealthy"):
			respond(http.StatusBadRequest, tooOld)
		case strings.HasSuffix(r.URL.Path, "/locks"):
			respond(http.StatusOK, `{"locks":[{"name":"shards/owned/m/host-a","holders":[]}]}`)
		case strings.HasSuffix(r.URL.Path, "/owned"):
			respond(http.StatusOK, group)
		default:
			respond(http.StatusOK, `{"next_page_token":"","groups":[`+owned+`,`+partial+`]}`)
		}
	}))
	t.Cleanup(proxy.Close)

	const unknown = "unknown until all nodes are upgraded and an operator runs “coordd upgrade finish”"
	b := open(t, proxy.URL+"/#/shards?state=unhealthy")
	b.shows("#shard-alerts", "1 shard group needs attention: 1 degraded")
	b.shows("#shard-alerts", unknown)
	b.listsGroups("partial")
	b.click(".filters a", "All")
	b.showsRow(".groups", "owned", "Unknown")
	b.click(".groups a", "owned")
	b.showsRow(".workers", "host-a", "Unknown")
	b.shows("#view .note", unknown)

	overloaded.Store(true)
	b.click("#places a", "Locks")
	b.shows("#shard-alerts", "Shard group health is unknown: the leader is busy")
	upgraded.Store(true)
	b.showsNoShardWarning()
}
