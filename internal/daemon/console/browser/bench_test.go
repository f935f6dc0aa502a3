//go:build load

package browser

import (
	"context"
	"flag"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/pkg/client"
)

var flagRounds = flag.Int("rounds", 5, "pairs of rounds, with and without consoles, for each view")

const (
	recordFor = 20 * time.Second
	roundTime = time.Second
	// consoles is the number of consoles replayed at once. Their phases differ, so every round has
	// its share of the infrequent, expensive requests, and the cost rises above the noise.
	consoles    = 5
	loadWorkers = 32
)

// benchViews lists the measured views. The first has no page, and shows the noise.
var benchViews = []struct{ name, hash, text string }{
	{"no console", "", ""},
	{"locks (default)", "#/locks", "Next page"},
	{"search, no match", "#/locks?find=absent", "No matches"},
	{"jobs", "#/jobs", "nightly/"},
	{"shard map", "#/shards/orders", "worker-0"},
	{"events", "#/events", "leader"},
}

// TestConsoleCost measures search latency, and the throughput that open consoles cost other
// clients, with 100,000 locks. An operator's browser does not share the nodes' CPU, so the test
// records the page's requests in Chromium, closes the page, and replays the requests.
func TestConsoleCost(t *testing.T) {
	c := startNodes(t, testenv.Plain(), 3)
	acquireMany(t, c)
	addJobsAndShards(t, c)
	target := c.Members[0].HTTPURL

	// Under a light load, the page gets events but has no reason to back off.
	stop := startLoad(t, c, 1, 20*time.Millisecond, new(atomic.Int64))
	recordings := make([]*recording, len(benchViews))
	t.Run("record", func(t *testing.T) {
		for i, v := range benchViews {
			if recordings[i] = new(recording); v.hash != "" {
				open(t, recordings[i].proxy(t, target)+"/"+v.hash).shows("#view", v.text)
			}
		}
		began := time.Now()
		time.Sleep(recordFor)
		for _, r := range recordings {
			r.cut(began)
		}
	})
	stop()
	if t.Failed() {
		return
	}

	var done atomic.Int64
	defer startLoad(t, c, loadWorkers, 0, &done)()
	t.Run("search", func(t *testing.T) { measureSearch(t, target) })

	fmt.Printf("\n%d workers; medians of %d pairs of rounds, without and with %d consoles\n", loadWorkers, *flagRounds, consoles)
	fmt.Println("| View | Requests/s per console | Operations/s | Loss per console (quartiles) | Node CPU per operation, µs | Node memory, MiB |")
	for i, v := range benchViews {
		r := recordings[i]
		var rates, cpu, memory [2][]float64
		var loss []float64
		for pair := range *flagRounds {
			for _, with := range []int{pair % 2, 1 - pair%2} { // alternating the order cancels drift
				ops, began := done.Load(), time.Now()
				used, _ := usage(t, c)
				if with == 1 {
					r.replay(t, target, time.Duration(pair)*roundTime)
				} else {
					time.Sleep(roundTime)
				}
				n, took := float64(done.Load()-ops), time.Since(began)
				total, resident := usage(t, c)
				rates[with], cpu[with], memory[with] = append(rates[with], n/took.Seconds()), append(cpu[with], (total-used)/n), append(memory[with], resident)
			}
			loss = append(loss, 100*(1-rates[1][pair]/rates[0][pair])/consoles)
		}
		both := func(x [2][]float64) string {
			return fmt.Sprintf("%.0f → %.0f", quantile(x[0], 0.5), quantile(x[1], 0.5))
		}
		fmt.Printf("| %s | %.1f | %s | %.1f %% (%.1f to %.1f) | %s | %s |\n", v.name, float64(len(r.requests))/recordFor.Seconds(), both(rates),
			quantile(loss, 0.5), quantile(loss, 0.25), quantile(loss, 0.75), both(cpu), both(memory))
		if quantile(loss, 0.5) >= 5 {
			t.Errorf("%s: a console costs 5 %% of the throughput or more; its requests: %v", v.name, r.requests)
		}
	}
}

// measureSearch times searches in the page, from the change of the URL until the result is shown.
func measureSearch(t *testing.T, target string) {
	b := open(t, target+"/#/locks")
	for _, s := range []struct{ name, text, shown string }{{"rare", "T/099999", "shop/cart/099999"}, {"absent", "absent", "No matches"}} {
		var times []float64
		for range 7 {
			eval[string](b, `location.hash = '#/events'`)
			b.shows("#view", "recent event")
			eval[bool](b, `{ const view = document.getElementById('view'), began = performance.now(); window.took = 0
				new MutationObserver((_, o) => { if (view.textContent.includes(`+quoted(s.shown)+`)) { window.took = performance.now() - began; o.disconnect() } })
					.observe(view, { childList: true, subtree: true, characterData: true })
				location.hash = '#/locks?find=' + encodeURIComponent(`+quoted(s.text)+`); true }`)
			b.holds(`window.took > 0`)
			times = append(times, eval[float64](b, `window.took`))
		}
		fmt.Printf("search for %s text under load: median %.0f ms, slowest %.0f ms\n", s.name, quantile(times, 0.5), quantile(times, 1))
		if quantile(times, 0.5) >= 1000 {
			t.Errorf("a search for %s text takes a second or more", s.name)
		}
	}
}

// addJobsAndShards creates 200 jobs with five runs each, and a group of 1,024 shards.
func addJobsAndShards(t *testing.T, c *cluster) {
	cl := c.client()
	var wg sync.WaitGroup
	for job := range 200 {
		wg.Go(func() {
			for run := range 5 {
				if _, err := cl.Once(t.Context(), fmt.Sprint("nightly/", job), fmt.Sprint(run), func(context.Context, *client.Lock) error { return nil }); err != nil {
					t.Error(err)
				}
			}
		})
	}
	wg.Wait()
	var owned atomic.Int64
	for w := range 4 {
		shards := c.client().Shards("orders", 1024, client.ShardWorker(fmt.Sprint("worker-", w)))
		wg.Go(func() {
			_ = shards.Run(t.Context(), func(ctx context.Context, _ int, _ *client.Lock) error { // ends with the test
				owned.Add(1)
				defer owned.Add(-1)
				<-ctx.Done()
				return nil
			})
		})
	}
	t.Cleanup(wg.Wait)
	testenv.Eventually(t, "all shards to be owned", func() bool { return owned.Load() == 1024 })
}

// startLoad runs workers that acquire and release locks in the console's namespace, and counts the
// operations. The names are spread among the held locks, which makes each view of the state costly.
func startLoad(t *testing.T, c *cluster, n int, pause time.Duration, done *atomic.Int64) (stop func()) {
	cl := c.client()
	var stopped atomic.Bool
	var wg sync.WaitGroup
	for w := range n {
		wg.Go(func() {
			for i := 0; !stopped.Load(); i++ {
				name := fmt.Sprintf("shop/cart/%06d/%d", (i%100*n+w)*31%manyLocks, w)
				if err := cl.Do(t.Context(), name, func(context.Context, *client.Lock) error { return nil }); err != nil {
					t.Error(err)
					return
				}
				done.Add(2)
				time.Sleep(pause)
			}
		})
	}
	return func() { stopped.Store(true); wg.Wait() }
}

// recording holds the requests of one page.
type recording struct {
	mu       sync.Mutex
	seen     map[time.Time]string
	requests map[time.Duration]string // by time since the start of the recording
	streams  []string
}

// proxy returns the URL of a proxy that records requests to target.
func (r *recording) proxy(t *testing.T, target string) string {
	to, err := url.Parse(target)
	testenv.Must(t, err)
	r.seen = map[time.Time]string{}
	forward := httputil.NewSingleHostReverseProxy(to)
	forward.ErrorHandler = func(w http.ResponseWriter, _ *http.Request, _ error) { w.WriteHeader(http.StatusBadGateway) }
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, req *http.Request) {
		r.mu.Lock()
		if uri := req.URL.RequestURI(); !strings.HasSuffix(req.URL.Path, "/events") {
			r.seen[time.Now()] = uri
		} else if !slices.Contains(r.streams, uri) {
			r.streams = append(r.streams, uri)
		}
		r.mu.Unlock()
		forward.ServeHTTP(w, req)
	}))
	t.Cleanup(func() { server.CloseClientConnections(); server.Close() })
	return server.URL
}

// cut keeps the requests of the recorded period.
func (r *recording) cut(began time.Time) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.requests = map[time.Duration]string{}
	for at, uri := range r.seen {
		if d := at.Sub(began); d >= 0 && d < recordFor {
			r.requests[d] = uri
		}
	}
}

// replay sends one round of each console's requests, starting at an offset into the recording. It
// returns when the round is over and all responses have arrived.
func (r *recording) replay(t *testing.T, target string, offset time.Duration) {
	round, cancel := context.WithTimeout(t.Context(), roundTime)
	defer cancel()
	get := func(ctx context.Context, uri string) {
		req, _ := http.NewRequestWithContext(ctx, http.MethodGet, target+uri, nil) // the URI was valid when recorded
		resp, err := replayClient.Do(req)
		if err == nil {
			_, err = io.Copy(io.Discard, resp.Body)
			resp.Body.Close()
			if resp.StatusCode != http.StatusOK {
				t.Errorf("GET %s: %s", uri, resp.Status)
			}
		}
		if err != nil && ctx.Err() == nil {
			t.Errorf("GET %s: %v", uri, err)
		}
	}
	var wg sync.WaitGroup
	for console := range time.Duration(consoles) {
		for at, uri := range r.requests {
			if wait := (at + recordFor - (offset+console*recordFor/consoles)%recordFor) % recordFor; wait < roundTime {
				wg.Go(func() { time.Sleep(wait); get(t.Context(), uri) })
			}
		}
		for _, uri := range r.streams {
			wg.Go(func() { get(round, uri) })
		}
	}
	<-round.Done()
	wg.Wait()
}

// replayClient keeps its connections open, as browsers do.
var replayClient = &http.Client{Transport: &http.Transport{MaxIdleConnsPerHost: 6 * consoles}}

// usage returns the nodes' total CPU time in microseconds, and their resident memory in MiB.
func usage(t *testing.T, c *cluster) (cpu, memory float64) {
	for _, n := range c.Members {
		stat, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", n.Process().PID()))
		testenv.Must(t, err)
		fields := strings.Fields(string(stat[strings.LastIndexByte(string(stat), ')')+1:]))
		field := func(number int) float64 { // numbered as in proc(5)
			v, err := strconv.ParseFloat(fields[number-3], 64)
			testenv.Must(t, err)
			return v
		}
		cpu += (field(14) + field(15)) * 1e4 // ticks of 10 ms
		memory += field(24) * float64(os.Getpagesize()) / (1 << 20)
	}
	return cpu, memory
}

func quantile(values []float64, q float64) float64 {
	sorted := slices.Sorted(slices.Values(values))
	at := q * float64(len(sorted)-1)
	low := int(at)
	return sorted[low] + (at-float64(low))*(sorted[min(low+1, len(sorted)-1)]-sorted[low])
}
