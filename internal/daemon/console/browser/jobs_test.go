package browser

import (
	"os"
	"os/exec"
	"testing"
	"time"

	"github.com/chromedp/chromedp"
	"github.com/chromedp/chromedp/kb"

	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/pkg/client"
)

func TestJobs(t *testing.T) {
	runSites(t, map[string]func(*site){
		"jobs": jobRuns, "long-history": longJobHistory, "dots": dotNames, "focus": focusAfterNavigation,
	}, nil)
}

// runJob starts `coordd lock run --once` with a shell script.
func (s *site) runJob(owner, name, key, script string, flags ...string) *testenv.Process {
	s.Helper()
	args := append([]string{"lock", "run", name, "--once", key, "--owner", owner, "--namespace", s.ns, "--nats-url", s.c.Members[0].NATSURL}, flags...)
	cmd := exec.Command(testenv.Binary(s.T), append(args, "--", "sh", "-c", script)...)
	cmd.Env = append(cmd.Environ(), s.c.Profile.Env(s.c.apps[s.ns])...)
	p := testenv.Start(s.T, cmd)
	s.Cleanup(func() { _ = p.Stop() }) // a job that is stopped exits with an error
	return p
}

func (s *site) exits(p *testenv.Process, want int) {
	s.Helper()
	if _ = p.Wait(); p.ExitCode() != want { // the exit code is the result
		s.Fatalf("exit code %d, want %d: %s", p.ExitCode(), want, p.Output())
	}
}

// fitsPhone checks that the page does not scroll sideways at 390 px.
func (b *tab) fitsPhone() {
	b.t.Helper()
	b.size(390, 800)
	b.holds(`document.documentElement.scrollWidth <= 390`)
	b.size(1280, 800)
}

func jobRuns(s *site) {
	b := s.open("jobs")
	b.shows("#view", "No jobs")

	// The first run has no mark yet.
	gate := s.TempDir() + "/gate"
	first := s.runJob("host-a", hostile, "wed", "until [ -e "+gate+" ]; do sleep 0.05; done")
	b.shows("#view tbody tr", "running on host-a")
	b.shows("#view tbody tr", "None")
	b.click("#view tbody a", hostile)
	b.shows("#view h2", hostile)
	waiter := s.runJob("host-b", hostile, "wed", "exit 9", "--wait", "1m")
	b.shows("dl.job", "1 waiting")
	b.holds(`/^#\/sessions\/\d+\?namespace=jobs$/.test([...document.querySelectorAll('dl.job a')].find(a => a.innerText === 'host-a').hash)`)
	testenv.Must(s.T, os.WriteFile(gate, nil, 0o600))
	s.exits(first, 0)
	s.exits(waiter, 0)
	b.shows("dl.job", "wed by host-a")
	b.holds(`document.querySelectorAll('.runs tbody tr').length === 1`) // the waiter made no attempt

	// The latest run is not the last in the order of the keys.
	s.exits(s.runJob("host-b", hostile, "thu", "true"), 0)
	b.shows("dl.job", "thu by host-b")
	s.exits(s.runJob("host-c", hostile, "fri", "exit 7"), 7)
	b.shows("dl.job", "last attempt failed: exit code 7")
	b.shows(".runs tbody tr:first-child", "fri\thost-c")

	_, err := s.client("host-d").BeginJob(s.Context(), hostile, "fri", client.MaxHold(time.Second))
	testenv.Must(s.T, err)
	b.shows(".runs tbody tr:first-child", "Lost the lock")
	b.shows(".runs tbody tr:first-child", "host-d")
	b.shows(".runs tbody tr:first-child", "max hold time reached")
	b.holds(`[...document.querySelectorAll('.runs time')].every(t => Math.abs(Date.parse(t.dateTime) - Date.now()) < 300_000)`)
	b.fitsPhone()

	b.click("dl.job a", hostile)
	b.holds(`location.hash.startsWith('#/locks/')`)
	b = s.open("jobs")
	b.shows("#view tbody tr", "ago by host-b")
	b.holds(`document.querySelector('.strip').textContent === '✓✓✕!'`)
	b.holds(`document.querySelector('#view img') === null`)
	b.fitsPhone()

	b = s.open("jobs/orders") // only a prefix of the job's name
	b.shows("dl.job", "Not recorded")
}

// longJobHistory checks a job whose last success is older than its recorded attempts.
func longJobHistory(s *site) {
	s.exits(s.runJob("host-a", "backup", "wed", "true"), 0)
	cl := s.client("host-b")
	for range 12 {
		job, err := cl.BeginJob(s.Context(), "backup", "thu")
		testenv.Must(s.T, err)
		testenv.Must(s.T, job.Unlock(s.Context()))
	}
	b := s.open("jobs/backup")
	b.shows("dl.job", "last 12 attempts failed")
	b.shows("dl.job", "wed by host-a")
	b.holds(`document.querySelectorAll('.runs.recent tbody tr').length === 10`)
	b.shows(".runs.older", "wed\thost-a")
	b.fitsPhone()
}

// dotNames checks the names that a browser removes from a URL's path.
func dotNames(s *site) {
	for _, name := range []string{".", ".."} {
		s.exits(s.runJob("host-a", name, "wed", "true"), 0)
		s.open("jobs/"+name).shows("dl.job", "wed by host-a")
		s.open("shards/"+name).shows("#view", "coordd shard ls --namespace dots "+name+" --all")
	}
}

// focusAfterNavigation checks that Tab continues in the new view after a link has replaced the old one.
func focusAfterNavigation(s *site) {
	s.exits(s.runJob("host-a", "nightly", "wed", "true"), 0)
	b := s.open("jobs")
	b.do(chromedp.Focus("#view tbody a"))
	b.press(kb.Enter)
	b.shows("dl.job", "wed by host-a")
	b.press(kb.Tab)
	b.holds(`document.activeElement.innerText === 'All jobs'`)

	// A link in the navigation keeps the focus.
	b.do(chromedp.Focus(`#places a[href^="#/shards"]`))
	b.press(kb.Enter)
	b.shows("#view", "No shards")
	b.holds(`document.activeElement.innerText === 'Shards'`)
}
