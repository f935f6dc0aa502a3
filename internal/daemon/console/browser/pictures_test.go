//go:build pictures

package browser

import (
	"bytes"
	"context"
	"encoding/json"
	"flag"
	"fmt"
	"image"
	"image/color"
	"image/draw"
	"image/png"
	"maps"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/chromedp/chromedp"
	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/pkg/client"
)

var (
	flagPictures = flag.String("pictures", "", "the directory for the screenshots")
	flagCurve    = flag.Int("curve", 10, "the minimum number of samples in the charts")
)

// documented maps screenshots to their names in docs/pictures.
var documented = map[string]string{"busy-locks-light": "console", "busy-lock-dark": "console-lock", "busy-lock-narrow": "console-narrow",
	"down-locks-light": "console-outage", "failing-jobs-light": "console-jobs", "failing-job-dark": "console-job",
	"failing-group-light": "console-shards"}

// styles are the color schemes and window widths in which each view is captured.
var styles = []struct {
	name, scheme string
	width        int64
}{{"light", "light", laptopWidth}, {"dark", "dark", laptopWidth}, {"narrow", "light", 390}}

// views maps the name of each view to its URL fragment and to text that it shows when busy.
var views = map[string]struct{ path, text string }{
	"locks": {"locks", "scheduler"}, "lock": {"locks/orders%2F42", "export@eu-2"}, "elections": {"elections", "http://"},
	"jobs": {"jobs", "backup"}, "job": {"jobs/backup", "cron@eu-1"}, "shards": {"shards?namespace=mail", "mailboxes"}, "group": {"shards/mailboxes?namespace=mail", "mailer-2"},
	"sessions": {"sessions", "export@eu-2"}, "sequences": {"sequences", "invoices"}, "events": {"events", "imports/legacy"},
}

// pictures captures the current view in every style. The window is as high as the content.
func (b *tab) pictures(name string) {
	b.t.Helper()
	for _, style := range styles {
		b.media("prefers-color-scheme", style.scheme)
		b.size(style.width, 600)
		b.size(style.width, eval[int64](b, `document.querySelector('dialog') ? 760 : Math.min(1400, Math.ceil(document.getElementById('columns').getBoundingClientRect().bottom + scrollY) + 20)`))
		eval[bool](b, `scrollTo(0, 0) === undefined`)
		b.picture(name + "-" + style.name)
	}
}

// visit opens a view and waits until it has loaded.
func (b *tab) visit(path string) {
	b.t.Helper()
	eval[string](b, `location.hash = `+quoted("#/"+path))
	view := path[:strings.IndexAny(path+"/", "/?")]
	b.holds(`document.querySelector('#places [aria-current]')?.innerText.toLowerCase() === ` + quoted(view) + ` && !document.querySelector('#view[aria-busy]')`)
}

// tour captures every view. Without data, it skips the detail pages.
func (b *tab) tour(state string, data bool) {
	b.t.Helper()
	for name, view := range views {
		if !data && !strings.HasPrefix(view.path+"?", name+"?") {
			continue
		}
		if b.visit(view.path); data {
			b.shows("#view", view.text)
		}
		b.pictures(state + "-" + name)
	}
	if data {
		b.visit("sessions")
		b.shows("#view tbody", "billing-worker-7")
		b.holds(`[...document.querySelectorAll("#view tbody tr")].find(r => r.innerText.includes("billing-worker-7"))?.querySelector("a").click() === undefined`)
		b.shows("#view", "orders/42")
		b.pictures(state + "-session")
	}
	b.visit("locks")
}

// picture takes a screenshot of a tab.
func (b *tab) picture(name string) {
	b.t.Helper()
	ctx, cancel := context.WithTimeout(b.ctx, testenv.Timeout)
	defer cancel()
	shot, err := chromedp.Run(ctx, chromedp.CaptureScreenshot())
	testenv.Must(b.t, err)
	testenv.Must(b.t, os.WriteFile(filepath.Join(*flagPictures, name+".png"), shot, 0o644))
	if in := documented[name]; in != "" {
		small, err := withPalette(shot)
		testenv.Must(b.t, err)
		if len(small) > 100_000 {
			b.t.Errorf("%s has %d bytes", name, len(small))
		}
		testenv.Must(b.t, os.WriteFile(filepath.Join("..", "..", "..", "..", "docs", "pictures", in+".png"), small, 0o644))
	}
}

// withPalette reduces a PNG image to its 256 most frequent colors, for a much smaller file.
func withPalette(data []byte) ([]byte, error) {
	in, err := png.Decode(bytes.NewReader(data))
	if err != nil {
		return nil, err
	}
	bounds, uses := in.Bounds(), make(map[color.Color]int)
	for y := range bounds.Dy() {
		for x := range bounds.Dx() {
			uses[in.At(x, y)]++
		}
	}
	colors := slices.SortedFunc(maps.Keys(uses), func(a, b color.Color) int { return uses[b] - uses[a] })
	out := image.NewPaletted(bounds, colors[:min(256, len(colors))])
	draw.Draw(out, bounds, in, image.Point{}, draw.Src)
	var small bytes.Buffer
	err = (&png.Encoder{CompressionLevel: png.BestCompression}).Encode(&small, out)
	return small.Bytes(), err
}

// people creates holders and waiters.
func people(s *site) {
	s.lock("billing-worker-7@eu-1", "orders/42", client.Meta(map[string]string{"job": "invoices of December", "host": "eu-1.shop"}))
	s.wait("billing-worker-2@eu-2", "orders/42")
	s.wait("export@eu-2", "orders/42")
	s.lock("report-runner@eu-3", "reports/nightly")
	cl := s.client("scheduler-2@eu-3")
	if _, err := cl.Election("scheduler").Campaign(s.Context(), []byte("http://10.0.0.7:9000")); err != nil {
		s.Fatal(err)
	}
	for name, end := range map[string]int64{"invoices": 999_999, "customers": 1 << 60} {
		if _, err := cl.Sequence(s.Context(), name, client.Max(end), client.Start(48_213)); err != nil {
			s.Fatal(err)
		}
	}
}

// workers creates jobs, a shard group and a forced release.
func workers(s *site) {
	cron := s.client("cron@eu-1")
	for _, key := range []string{"2026-12-25", "2026-12-26"} {
		_, err := cron.Once(s.Context(), "backup", key, func(context.Context, *client.Lock) error { return nil })
		testenv.Must(s.T, err)
	}
	_, err := cron.BeginJob(s.Context(), "backup", "2026-12-27")
	testenv.Must(s.T, err)
	for _, name := range []string{"mailer-1", "mailer-2"} {
		group := s.c.client(client.WithOwner(name), client.WithNamespace("mail")).Shards("mailboxes", 48, client.ShardWorker(name))
		go group.Run(s.Context(), func(ctx context.Context, _ int, _ *client.Lock) error { // until the test ends
			<-ctx.Done()
			return nil
		})
	}
	s.lock("importer@eu-2", "imports/legacy")
	b := s.open("locks/imports%2Flegacy")
	b.click("button.danger", "Force")
	b.press("host is down")
	b.pictures("dialog-force")
	b.click("dialog label", "immediately")
	b.click("dialog button", "Force release")
	b.shows("#said", "force-released")
	b.do(chromedp.Navigate("about:blank"))
}

// busy acquires and releases a lock in another namespace at a varying rate, to fill the chart.
func busy(s *site) {
	cl := s.c.client(client.WithNamespace("others"))
	for i := 0; s.Context().Err() == nil; i++ {
		_ = cl.Do(s.Context(), "busy", func(context.Context, *client.Lock) error { return nil }) // until the test ends
		select {                                                                                 // paces the load
		case <-s.Context().Done():
		case <-time.After(time.Duration(1+i/40%7) * time.Millisecond):
		}
	}
}

// hasCurve reports whether the chart has at least the given number of samples.
func hasCurve(url string, steps int) error {
	resp, err := http.Get(url + "/api/v1/activity")
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	var told struct{ Samples []any }
	if err := json.NewDecoder(resp.Body).Decode(&told); err != nil {
		return err
	}
	if n := len(told.Samples); n < steps {
		return fmt.Errorf("%d steps of %d", n, steps)
	}
	return nil
}

// startPictured starts a cluster like that of `coordd dev`, which the manual's readers run.
func startPictured(t *testing.T) *cluster {
	t.Helper()
	return startNodes(t, testenv.Plain(), 3, "--cluster", "dev")
}

// TestPictures captures every view while the cluster is empty, busy and without a quorum.
func TestPictures(t *testing.T) {
	s := &site{t, startPictured(t), "default"}
	url := s.c.Members[0].HTTPURL
	b := open(t, url)
	b.shows("#members", "Healthy")
	b.tour("empty", false)

	go busy(s)
	people(s)
	workers(s)
	testenv.Must(t, testenv.Poll("a curve", func() error { return hasCurve(url, *flagCurve) }))
	b = open(t, url)
	b.shows("#members", "Healthy")
	b.tour("busy", true)

	s.c.fail(syscall.SIGKILL, s.c.Members[2])
	b.shows("#members", "down since")
	b.shows("#members", "Degraded")
	b.holds(`document.getElementById('said').innerText === ''`)
	b.pictures("degraded-locks")

	s.c.fail(syscall.SIGKILL, s.c.Members[1])
	b.shows("#members", "No quorum: 1/3")
	b = open(t, url)
	b.shows("#members", "No quorum: 1/3")
	b.tour("down", true)

	s.c.fail(syscall.SIGKILL, s.c.Members[0])
	b.shows("#members", "This node is unreachable")
	b.pictures("unreachable-locks")
}

// exitError is the failure of a job's command.
type exitError int

func (e exitError) Error() string         { return fmt.Sprint("exit code ", int(e)) }
func (e exitError) ExitCode() int         { return int(e) }
func (e exitError) FailureReason() string { return "" }

// dailyJob creates one attempt for each day of a history that ends today: + completed, x failed,
// ! lost, > still running, and a space for a day without a start.
func dailyJob(s *site, name, history string) {
	hosts := []*client.Client{s.client("cron@eu-1"), s.client("cron@eu-2"), s.client("cron@eu-3")}
	for day, outcome := range strings.TrimRight(history, " ") {
		opts := []client.LockOption{client.Cron("0 0 * * *", "UTC"), client.Wait(testenv.Timeout)}
		if outcome == '!' {
			opts = append(opts, client.MaxHold(time.Second))
		}
		job, err := hosts[day%len(hosts)].BeginJob(s.Context(), name, dailyKey(len(history)-1-day), opts...)
		testenv.Must(s.T, err)
		switch outcome {
		case '+':
			testenv.Must(s.T, job.Done(s.Context()))
		case 'x':
			testenv.Must(s.T, job.Fail(s.Context(), exitError(2)))
		}
	}
}

// TestPicturesOfFailingJobs captures jobs in every state.
func TestPicturesOfFailingJobs(t *testing.T) {
	s := &site{t, startPictured(t), "default"}
	go busy(s)
	dailyJob(s, "backup", "++!+xxx")
	dailyJob(s, "billing/invoices", "++++x+++++")
	dailyJob(s, "certificates/renew", "+++++   ")
	dailyJob(s, "search/reindex", "++++++++++>")
	s.exits(s.runJob("deploy@eu-1", "migrate", "v42", "true"), 0)
	testenv.Must(t, testenv.Poll("a curve", func() error { return hasCurve(s.c.Members[0].HTTPURL, *flagCurve) }))
	b := s.open("jobs")
	b.shows("#members h1", "1 job failing, 1 job overdue")
	b.shows("#job-alerts", "2 jobs need attention")
	b.shows("#view", "Overdue")
	b.pictures("failing-jobs")
	b.visit("jobs/backup")
	b.shows("dl.job", "Failed")
	b.pictures("failing-job")
	b.visit("jobs/certificates%2Frenew")
	b.shows("dl.job", "Overdue")
	b.pictures("overdue-job")
	b.click("#view button", "Forget")
	b.pictures("dialog-forget")
}

// TestPicturesOfFailingShards captures shard groups in every state.
func TestPicturesOfFailingShards(t *testing.T) {
	s := &site{t, startPictured(t), "default"}
	s.shardWorker("indexer-1", "search", 16, untilRevoked)
	s.reporter("biller-1", "invoices", 8).crash()
	s.reporter("importer-1", "legacy-import", 4).exit()
	s.reporter("mailer-3", "mailboxes", 32).crash()
	var mailers []*reporter
	for i := range 4 {
		mailers = append(mailers, s.reporter(fmt.Sprint("mailer-", i+1), "mailboxes", 32))
	}
	for slot, w := range mailers[:3] {
		var shards []int
		for shard := slot; shard < 32; shard += 3 {
			shards = append(shards, shard)
		}
		w.join(shards...)
	}
	mailers[1].report(fields{"phase": "ACTIVE", "failing": 2, "failures": failures("panic: malformed MIME header", 7, 19)})
	mailers[3].join()
	mailers[3].report(fields{"phase": "WAITING", "broken": true, "failing": 6,
		"failures": failures("open /var/spool/mail: read-only file system", 3, 11, 15, 23, 27, 31)})

	b := s.open("shards")
	b.shows("#shard-alerts", "1 down, 1 degraded")
	b.showsRow(".groups", "search", "OK")
	b.pictures("failing-shards")
	b.size(laptopWidth, 800) // the map adapts to the width when the view is drawn
	b.visit("shards/mailboxes")
	b.shows(".workers", "released its shards")
	b.pictures("failing-group")
	b.visit("shards/invoices")
	b.shows(".shards .state", "Down")
	b.pictures("crashed-group")
}

// TestPicturesOfLogin captures a node that requires authentication.
func TestPicturesOfLogin(t *testing.T) {
	b := open(t, startWithLogins(t, testenv.Plain()).Members[0].HTTPURL)
	b.shows("#view", "Authentication required")
	b.shows("#members h1", "Log in")
	b.pictures("anonymous-locks")
	b.click("#who button", "Log in")
	b.pictures("dialog-login")
}

// TestPicturesOfLongList captures a page of a long list.
func TestPicturesOfLongList(t *testing.T) {
	c := startPictured(t)
	acquireMany(t, c)
	b := open(t, c.Members[0].HTTPURL+"/#/locks?order=name&find=shop")
	b.shows("#view", "shop/cart/000099")
	b.pictures("many-locks")
}
