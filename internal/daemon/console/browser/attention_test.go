package browser

import (
	"fmt"
	"strings"
	"syscall"
	"testing"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/pkg/client"
)

// leadsWith waits until the tab's title, its icon and the headline show a problem, and then checks
// that neither claims health.
func (b *tab) leadsWith(title, icon, headline string) {
	b.t.Helper()
	b.holds(`document.title.startsWith(` + quoted(title) + `)`)
	b.holds(`document.getElementById('icon').href.endsWith(` + quoted("/"+icon) + `)`)
	b.shows("#members h1", headline)
	if text := eval[string](b, `document.title`) + "\n" + b.text("#members, #said"); strings.Contains(text, "Healthy") {
		b.t.Errorf("the title and the summary are %q, want no %q", text, "Healthy")
	}
}

func (b *tab) isHealthy() {
	b.t.Helper()
	b.titled("Healthy")
	b.holds(`document.getElementById('icon').href.endsWith('/icon.svg')`)
	b.shows(".health.healthy h1", "Healthy")
}

// goTo opens a view of the site's namespace, and waits until the view has loaded.
func (s *site) goTo(b *tab, path string) {
	s.Helper()
	view, _, _ := strings.Cut(path, "/")
	eval[string](b, `location.hash = `+quoted("#/"+path+"?namespace="+s.ns))
	b.holds(`document.querySelector('#places [aria-current]').innerText.toLowerCase() === ` + quoted(view) +
		` && document.body.classList.contains('one') === ` + fmt.Sprint(view != path) +
		` && !document.querySelector('#view[aria-busy]')`)
}

// failJob makes a job fail once.
func (s *site) failJob(name string) {
	s.Helper()
	job, err := s.client("cron").BeginJob(s.Context(), name, "wed")
	testenv.Must(s.T, err)
	testenv.Must(s.T, job.Unlock(s.Context()))
}

func (s *site) setQuota(request *coorddv1.QuotaSetRequest) {
	s.Helper()
	request.Namespace = s.ns
	operator := s.c.operator().Operator()
	testenv.Must(s.T, testenv.Poll("quota.set", func() error {
		return operator.Do(s.Context(), "quota.set", "", request, new(coorddv1.QuotaSetReply))
	}))
}

// intercept makes the page's API requests return a function of the URL, unless that returns nothing.
func (b *tab) intercept(respond string) {
	b.t.Helper()
	eval[bool](b, `{ const real = window.realFetch ??= window.fetch
		window.fetch = (url, options) => Promise.resolve((`+respond+`)(new URL(url, location.href)) || real(url, options)); true }`)
}

func TestSummaryLeadsWithWhatNeedsAttention(t *testing.T) {
	s := &site{t, startCluster(t), testenv.Namespace}
	b := s.openAsOperator("locks")
	b.isHealthy()

	for i := range 5 {
		s.failJob(fmt.Sprint("job-", i))
	}
	for _, path := range []string{"locks", "sessions", "events", "locks/job-0", "jobs/job-0"} {
		s.goTo(b, path)
		b.leadsWith("⚠ 5 jobs failing · ", "icon-degraded.svg", "5 jobs failing")
	}
	b.shows("#members", "3/3 nodes up")
	b.click("#members h1 a", "5 jobs failing")
	b.listsJobs("job-0", "job-1", "job-2", "job-3", "job-4")

	s.reporter("host-a", "mail", 8).crash()
	const problems = "5 jobs failing, 1 shard group down"
	b.leadsWith("⚠ "+problems, "icon-degraded.svg", problems)
	b.fitsPhone()

	follower := s.c.Members[2]
	s.c.fail(syscall.SIGKILL, follower)
	b.leadsWith("⚠ Degraded, "+problems, "icon-degraded.svg", "Degraded")
	b.shows("#members .also", problems)
	b.fitsPhone()
	s.c.resume(follower)
	b.leadsWith("⚠ "+problems, "icon-degraded.svg", problems)

	s.c.fail(syscall.SIGKILL, s.c.Members[1:]...)
	b.leadsWith("✖ No quorum", "icon-down.svg", "No quorum")
}

func TestSummaryIncludesQuotasAndSequences(t *testing.T) {
	s := &site{t, startNodes(t, testenv.DefaultProfile(t), 1), testenv.Namespace}
	s.setQuota(&coorddv1.QuotaSetRequest{Holds: new(uint64(1)), Waiters: new(uint64(0))})
	b := s.openAsOperator("locks")
	b.shows("#quota [data-key=waiters]", "0 of 0")
	b.isHealthy()

	l := s.lock("worker", "only")
	b.leadsWith("⚠ 1 quota full · ", "icon-degraded.svg", "1 quota full")
	testenv.Must(t, l.Unlock(t.Context()))
	b.isHealthy()

	_, err := s.client("setup").Sequence(t.Context(), "invoices", client.Max(1000), client.Start(951))
	testenv.Must(t, err)
	b.leadsWith("⚠ 1 sequence running out · ", "icon-degraded.svg", "1 sequence running out")
	b.click("#sequence-alerts li a", "invoices")
	b.shows("#view .bad", "5 %")
}

func TestSummaryIncludesOtherNamespaces(t *testing.T) {
	runSites(t, map[string]func(*site){"home": func(s *site) {
		(&site{s.T, s.c, "away"}).failJob("backup")
		b := s.openAsOperator("locks")
		b.leadsWith("⚠ 1 job failing", "icon-degraded.svg", "1 job failing")
		b.click("#members h1 a", "1 job failing")
		b.listsJobs("backup")
	}}, map[string][]string{"home": {"away"}})
}

func TestSummaryClaimsNoHealthThatIsUnknown(t *testing.T) {
	s := &site{t, startNodes(t, testenv.DefaultProfile(t), 1), testenv.Namespace}
	s.exits(s.runJob("host-a", "backup", "wed", "true"), 0)
	b := s.openAsOperator("locks")
	const busy = `Response.json({error: {code: 'BUSY', message: 'the leader is busy'}}, {status: 429})`
	for path, subjects := range map[string]string{
		"/totals": "jobs and shard groups", "/namespaces": "jobs and shard groups",
		"/quota": "quotas", "/sequences": "sequences", "/status": "nodes",
	} {
		b.isHealthy()
		b.intercept(`u => u.pathname.endsWith(` + quoted(path) + `) && ` + busy)
		b.leadsWith("? Health unknown", "icon-unknown.svg", "Health unknown: "+subjects)
		b.intercept(`() => null`)
	}

	// The findings of one namespace do not apply to the next, whose responses are still pending.
	b.isHealthy()
	b.intercept(`u => u.pathname.endsWith('/jobs') && new Promise(() => {})`)
	eval[string](b, `location.hash = '#/locks?namespace=next'`)
	b.leadsWith("? Checking", "icon-unknown.svg", "Checking")
}

func TestTitleOfHiddenTabShowsFailingJob(t *testing.T) {
	s := &site{t, startNodes(t, testenv.DefaultProfile(t), 1), testenv.Namespace}
	b := s.openAsOperator("locks")
	b.isHealthy()
	// A hidden tab polls rarely, so the test shortens the long timers.
	eval[bool](b, `{ const real = setTimeout
		window.setTimeout = (f, ms) => real(f, ms >= 30_000 ? ms / 20 : ms)
		Object.defineProperty(document, 'hidden', { value: true })
		document.dispatchEvent(new Event('visibilitychange')) }`)
	b.holds(`!document.querySelector('#job-alerts[aria-busy]')`)
	s.failJob("backup")
	b.leadsWith("⚠ 1 job failing", "icon-degraded.svg", "1 job failing")
}
