package browser

import (
	"io"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/pkg/client"
)

func TestJobHealth(t *testing.T) {
	runSitesSeparately(t, map[string]func(*site){
		"warning": jobWarning, "filter": jobFilter, "forget": forgetJob, "home": jobInOtherNamespace,
		"missed": missedRun,
	}, map[string][]string{"home": {"away"}})
}

// dailyKey returns the key of a run that was scheduled for midnight UTC some days ago.
func dailyKey(daysAgo int) string {
	return time.Now().UTC().Truncate(24*time.Hour).AddDate(0, 0, -daysAgo).Format(time.RFC3339) + "/cron/24h"
}

// listsJobs waits until the list has exactly these jobs.
func (b *tab) listsJobs(names ...string) {
	b.t.Helper()
	b.holds(`[...document.querySelectorAll('.jobs tbody th a')].map(a => a.innerText).join() === ` +
		quoted(strings.Join(names, ",")))
}

func (b *tab) showsNoJobWarning() {
	b.t.Helper()
	b.holds(`document.querySelector('#job-alerts:not([aria-busy])')?.checkVisibility() === false`)
}

// jobWarning checks that the warning lasts during a retry, and ends with a success.
func jobWarning(s *site) {
	b := s.open("locks")
	b.showsNoJobWarning()
	s.exits(s.runJob("host-a", hostile, "wed", "exit 7"), 7)
	s.exits(s.runJob("host-b", hostile, "wed", "exit 8"), 8)
	b.shows("#job-alerts", "1 job needs attention: 1 failing")
	b.shows("#job-alerts", "last 2 attempts failed: exit code 8")
	b.shows("#job-alerts li a", hostile)
	b.fitsPhone()

	retry, err := s.client("host-c").BeginJob(s.Context(), hostile, "wed")
	testenv.Must(s.T, err)
	b.shows("#job-alerts li", "Running")
	b.click("#job-alerts a", "Show all")
	b.listsJobs(hostile)
	b.holds(`document.querySelector('.strip').textContent === '✕✕▸'`)
	const want = "image 3 attempts, oldest first: failed, failed, running"
	if tree := accessible(b); !strings.Contains(tree, want) {
		s.Errorf("accessibility tree is %s, want a line %q", tree, want)
	}

	testenv.Must(s.T, retry.Done(s.Context()))
	b.showsNoJobWarning()
	b.shows("#view", "No unhealthy jobs")
}

// missedRun checks that a job whose due run succeeded shows the run before it, until a backfill.
func missedRun(s *site) {
	base := time.Now().UTC().Add(-time.Minute)
	key := func(daysAgo int) string { return base.AddDate(0, 0, -daysAgo).Format(time.RFC3339) + "/cron/24h" }
	s.exits(s.runJob("host-a", "sync", key(2), "true"), 0)
	s.exits(s.runJob("host-a", "sync", key(0), "true"), 0)
	b := s.open("jobs")
	b.shows("#job-alerts", "1 job needs attention: 1 missing runs")
	b.holds(`document.querySelector('.strip')?.textContent === '✓○✓'`)
	b.click(".jobs a", "sync")
	b.shows("dl.job", "missed 1 run")
	b.shows(".runs.recent", key(1))

	s.exits(s.runJob("host-a", "sync", key(1), "true"), 0)
	b.holds(`document.querySelector('.strip')?.textContent === '✓✓✓'`)
	b.showsNoJobWarning()
}

func jobFilter(s *site) {
	s.exits(s.runJob("host-a", "broken", "wed", "exit 7"), 7)
	s.exits(s.runJob("host-a", "healthy", "wed", "true"), 0)
	s.exits(s.runJob("host-a", "retired", dailyKey(3), "true"), 0)
	_, err := s.client("host-a").BeginJob(s.Context(), "slow", "wed")
	testenv.Must(s.T, err)

	b := s.open("jobs")
	b.shows("#job-alerts", "2 jobs need attention: 1 failing, 1 overdue")
	b.listsJobs("broken", "healthy", "retired", "slow")
	for state, name := range map[string]string{"Failed": "broken", "OK": "healthy", "Overdue": "retired", "Running": "slow"} {
		b.click(".filters a", state)
		b.listsJobs(name)
		b.shows(".jobs .state-label", state)
	}
	b.click(".filters a", "Needs attention")
	b.listsJobs("broken", "retired")

	// The filter survives a reload, a search and a visit to a job.
	b.reload()
	b.listsJobs("broken", "retired")
	b.press("/t")
	b.listsJobs("retired")
	b.click(".jobs a", "retired")
	b.click("#view a", "All jobs")
	b.shows(".filters [aria-current]", "Needs attention")
}

func forgetJob(s *site) {
	key := dailyKey(3)
	job, err := s.client("host-a").BeginJob(s.Context(), hostile, key, client.Cron("0 0 * * *", "Africa/Accra"))
	testenv.Must(s.T, err)
	testenv.Must(s.T, job.Done(s.Context()))
	b := s.open("locks")
	b.click("#job-alerts li a", hostile)
	b.shows("dl.job", "Overdue\nwas due ")
	b.shows("dl.job", "0 0 * * * Africa/Accra")
	b.click("#view button", "Forget")
	b.click("dialog button", "Cancel")
	b.reload()
	b.shows("dl.job", "Overdue")

	b.click("#view button", "Forget")
	b.click("dialog button", "Forget job")
	b.shows("#said", "was deleted")
	b.shows(".jobs tbody", "Not recorded")
	b.showsNoJobWarning()
	s.exits(s.runJob("host-b", hostile, key, "exit 9"), 0) // the mark still prevents a second run
}

func jobInOtherNamespace(s *site) {
	away := &site{s.T, s.c, "away"}
	away.exits(away.runJob("host-a", "broken", "wed", "exit 7"), 7)
	b := s.open("locks")
	b.shows("#job-alerts", "other namespaces: away (1 failing)")
	b.click("#job-alerts a", "away")
	b.listsJobs("broken")
}

func TestJobPageRespectsPermissions(t *testing.T) {
	c := startWithUsers(t, testenv.DefaultProfile(t), `users:
- {user: named, password: secret, namespaces: [default], names: [backup]}
- {user: reader, password: secret, namespaces: [default], read_only: true}
- {user: admin, password: secret, namespaces: [other], admin: true}
`)
	job, err := c.clientAs("named", "secret").BeginJob(t.Context(), "backup", "wed")
	testenv.Must(t, err)
	testenv.Must(t, job.Unlock(t.Context()))
	openJob := func(user string) *tab {
		b := openAs(t, testenv.User{Name: user, Password: "secret"}, c.Members[0].HTTPURL+"/#/jobs/backup?namespace=default")
		b.shows("dl.job", "Failed")
		return b
	}
	openJob("admin")

	b := openJob("reader")
	b.click("#view button", "Forget")
	b.click("dialog button", "Forget job")
	b.shows("dialog [role=alert]", "Log in with write access")

	b = openJob("named")
	b.click("#view a", "All jobs")
	b.shows("#job-alerts", "Job health is unknown: this user may not list")
}

func TestJobHealthIsUnknownWithoutQuorum(t *testing.T) {
	s := &site{t, startCluster(t), testenv.Namespace}
	s.exits(s.runJob("host-a", "backup", "wed", "true"), 0)
	b := s.open("jobs")
	b.listsJobs("backup")
	b.showsNoJobWarning()

	s.c.fail(syscall.SIGKILL, s.c.Members[1:]...)
	b.holds(`document.querySelector('#job-alerts .if-stale')?.checkVisibility() === true`)
	b.click(".jobs a", "backup")
	b.shows(".runs.recent", "host-a")
	b.shows("#view .old", "Last known state")
}

// TestJobViewsWithOldLeader replaces the job responses with those that a gateway returns for a 0.3.0
// leader, and then with an error.
func TestJobViewsWithOldLeader(t *testing.T) {
	const (
		tooOld = `{"error":{"code":"BAD_REQUEST","message":"unsupported","details":{"reason":"leader_too_old"}}}`
		busy   = `{"error":{"code":"BUSY","message":"the leader is busy"}}`
		list   = `{"now":"1","recording":false,"next_page_token":"","jobs":[{"name":"backup","completed":"1",
			"running_key":"","waiting":"0","state":"STATE_UNSPECIFIED","record":null,
			"runs":[{"key":"wed","owner":"host-a","session":"1","fence":"1","done_at":"2026-01-02T03:04:05Z"}]}]}`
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
		query := r.URL.Query()
		switch {
		case upgraded.Load() || !strings.HasPrefix(r.URL.Path, "/api/v1/jobs"):
			forward.ServeHTTP(w, r)
		case overloaded.Load():
			respond(http.StatusTooManyRequests, busy)
		case query.Has("state") || query.Has("unhealthy") || strings.HasSuffix(r.URL.Path, "/record"):
			respond(http.StatusBadRequest, tooOld)
		default:
			respond(http.StatusOK, list)
		}
	}))
	t.Cleanup(proxy.Close)

	b := open(t, proxy.URL+"/#/jobs?state=failed")
	b.shows("#job-alerts", "failed and overdue jobs are unknown")
	b.shows("#view .note", "The leader cannot filter by state")
	b.shows(".jobs tbody", "Not recorded")
	b.click(".jobs a", "backup")
	b.shows("dl.job", "key wed by host-a")
	b.shows("#view .note a", "lock’s history")
	b.holds(`document.querySelector('#view button') === null`)

	overloaded.Store(true)
	b.click("#places a", "Locks")
	b.shows("#job-alerts", "Job health is unknown: the leader is busy")
	upgraded.Store(true)
	b.showsNoJobWarning()
}
