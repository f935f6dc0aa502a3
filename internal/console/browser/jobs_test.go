package browser

import (
	"context"
	"fmt"
	"net/url"
	"os"
	"os/exec"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/chromedp/chromedp"
	"github.com/chromedp/chromedp/kb"

	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/pkg/client"
)

func TestJobsAndShards(t *testing.T) {
	runSites(t, map[string]func(*site){
		"jobs": jobRuns, "failed-job": failedJob, "shards": shardOwners, "large-group": largeShardGroup,
		"dots": dotNames, "focus": focusAfterNavigation,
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

	// The first run has no completion record yet.
	gate := s.TempDir() + "/gate"
	first := s.runJob("host-a", hostile, "wed", "until [ -e "+gate+" ]; do sleep 0.05; done")
	b.shows("#view tbody tr", "Running wed on host-a")
	b.shows("#view tbody tr", "No record")
	b.click("#view tbody a", hostile)
	b.shows("#view h2", hostile)
	waiter := s.runJob("host-b", hostile, "wed", "exit 9", "--wait", "1m")
	b.shows("dl.job", "1 waiting")
	b.holds(`/^#\/sessions\/\d+\?namespace=jobs$/.test([...document.querySelectorAll('dl.job a')].find(a => a.innerText === 'host-a').hash)`)
	testenv.Must(s.T, os.WriteFile(gate, nil, 0o600))
	s.exits(first, 0)
	s.exits(waiter, 0)
	b.shows("dl.job", "wed by host-a")
	b.shows(".runs tbody tr:first-child", "Probably skipped")

	// The latest run is not the last in the order of the keys.
	s.exits(s.runJob("host-b", hostile, "thu", "true"), 0)
	b.shows("dl.job", "thu by host-b")
	s.exits(s.runJob("host-c", hostile, "fri", "exit 7"), 7)
	b.shows("dl.job", "Not completed on host-c")

	_, err := s.client("host-d").BeginJob(s.Context(), hostile, "fri", client.MaxHold(time.Second))
	testenv.Must(s.T, err)
	b.shows("dl.job", "Lost the lock on host-d")
	b.shows(".runs tbody tr:first-child", "max hold time reached")
	b.holds(`[...document.querySelectorAll('.runs time')].every(t => Math.abs(Date.parse(t.dateTime) - Date.now()) < 300_000)`)
	b.fitsPhone()

	b.click("dl.job a", hostile)
	b.holds(`location.hash.startsWith('#/locks/')`)
	b = s.open("jobs")
	b.shows("#view tbody tr", "thu\thost-b\tNot running\t2")
	b.holds(`document.querySelector('#view img') === null`)
	b.fitsPhone()

	b = s.open("jobs/orders") // only a prefix of the job's name
	b.shows("dl.job", "No record")
}

// failedJob checks that a search leads to a job that the list omits because it has only failed.
func failedJob(s *site) {
	s.exits(s.runJob("host-a", hostile, "wed", "exit 7"), 7)
	b := s.open("jobs")
	b.shows("#view", "A job that has only failed is not listed")
	b.press("/" + hostile)
	b.click("#view a", "Open job "+hostile)
	b.shows("dl.job", "Not completed on host-a")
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

// shardWorker runs a worker until the test ends. work runs for each shard that the worker owns.
func (s *site) shardWorker(name, group string, count int, work func(ctx context.Context, shard int)) {
	shards := s.client(name).Shards(group, count, client.ShardWorker(name))
	var wg sync.WaitGroup
	s.Cleanup(wg.Wait)
	wg.Go(func() {
		_ = shards.Run(s.Context(), func(ctx context.Context, shard int, _ *client.Lock) error { // ends with the test
			work(ctx, shard)
			return nil
		})
	})
}

func untilRevoked(ctx context.Context, _ int) { <-ctx.Done() }

// idleWorker joins a group without a worker's logic, and acquires the shards that owns selects.
func (s *site) idleWorker(name, group string, count, slot int, owns func(shard int) bool) {
	s.Helper()
	cl, prefix := s.client(name), "shards/"+group
	_, err := cl.Lock(s.Context(), prefix+"/m/"+name, client.Meta(map[string]string{"shards.count": fmt.Sprint(count)}))
	testenv.Must(s.T, err)
	names := []string{fmt.Sprint(prefix, "/n/", slot)}
	for shard := range count {
		if owns(shard) {
			names = append(names, fmt.Sprint(prefix, "/s/", shard))
		}
	}
	for chunk := range slices.Chunk(names, 256) {
		_, err := cl.LockAll(s.Context(), chunk...)
		testenv.Must(s.T, err)
	}
}

func shardOwners(s *site) {
	b := s.open("shards")
	b.shows("#view", "No shards")
	release := make(chan struct{})
	unblock := sync.OnceFunc(func() { close(release) })
	defer unblock()
	s.shardWorker("<b>slow", hostile, 8, func(ctx context.Context, _ int) { <-ctx.Done(); <-release })
	b.shows("#view tbody tr", "All shards owned")
	b.click("#view tbody a", hostile)
	b.shows(".workers", "<b>slow 8 shards")

	// The first worker does not release the shards that the second worker waits for.
	s.shardWorker("quick", hostile, 8, untilRevoked)
	b.shows(".shards .summary", "4 stuck")
	b.holds(`document.querySelector('.shard-map .sign.stuck').getAttribute('d').split('M').length === 5`)
	b.shows(".shard-problem", "Stuck shards: ")
	unblock()
	b.shows(".workers", "quick 4 shards")
	b.shows(".shards .summary", "All shards owned")
	b.holds(`document.querySelector('#view img, .workers b') === null`)
	b.fitsPhone()

	b.do(chromedp.Click(".shard-map"))
	b.shows(".shard-picker", "is owned by")
	b.click(".workers button", "B")
	b.holds(`[...document.querySelectorAll('.worker-tag')].map(e => e.textContent).join('') === 'BBBB'`)
	b.click(".workers a", "quick")
	b.holds(`location.hash.startsWith('#/sessions/')`)
	b.shows("#view", "/m/quick")

	s.open("shards/unknown").shows("#view", "This group has no workers")
}

func largeShardGroup(s *site) {
	const count, workers, unowned = 16384, 4, 9000
	for i := range workers {
		s.idleWorker(fmt.Sprint("w", i), "eu/large", count, i, func(shard int) bool { return shard%workers == i && shard != unowned })
	}
	b := s.open("shards/" + url.PathEscape("eu/large"))
	b.shows(".shards .state", "16,384 shards, 4 workers")
	b.shows(".shard-problem", "Unowned shard: 9000")
	b.holds(`document.querySelector('.shard-map .enlarged.unowned').getBoundingClientRect().width >= 8`)
	if n := eval[int](b, `document.querySelectorAll('#view *').length`); n > 200 {
		s.Errorf("the view has %d elements", n)
	}
	if tree := accessible(b); !strings.Contains(tree, "application Map of shards") {
		s.Errorf("the map has no accessible name:%s", tree)
	}
	b.fitsPhone()

	b.do(chromedp.Focus(".shard-map"))
	b.press(kb.ArrowRight + kb.ArrowRight)
	b.shows(".shard-picker", "Shard 1 is owned by w1")
	b.press("n")
	b.shows(".shard-picker", "Shard 9000 is unowned")
	b.press(kb.Home)
	b.shows(".shard-picker", "Shard 0 is owned by w0")
	b.press("N")
	b.shows(".shard-picker", "Shard 9000 is unowned")
	b.press(kb.ArrowLeft + kb.Enter)
	b.shows("#view h2", "shards/eu/large/s/8999")
	b.shows("#view", "w3")
}
