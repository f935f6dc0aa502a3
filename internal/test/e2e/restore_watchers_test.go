//go:build e2e

package e2e

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"iter"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/pkg/client"
)

const (
	watchedElection = "watched"
	// The owners of the election's leaders before and after the cluster is replaced.
	oldLeader, newLeader = "predecessor", "successor"
)

// A replacement turns the data directory of a stopped node into that of another cluster.
type replacement struct {
	name         string
	replace      func(c *cluster, backup string)
	externalNATS bool // the clients stay connected, so they miss no message of the new cluster
}

func wipeData(c *cluster, _ string) { testenv.Must(c.t, os.RemoveAll(c.Members[0].DataDir)) }

func restoreData(c *cluster, backup string) {
	wipeData(c, backup)
	nd := c.Members[0]
	c.must(c.coordd("snapshot", "restore", backup, "--name", nd.Name, "--cluster", nd.Flag("--cluster"), "--data-dir", nd.DataDir))
}

func recoverData(c *cluster, _ string) {
	c.must(c.coordd("member", "recover", "--data-dir", c.Members[0].DataDir, "--accept-loss"))
}

// restoreLongerLog lets the restored log grow at other addresses, so that every position in the old
// log also exists in the new one.
func restoreLongerLog(c *cluster, backup string) {
	restoreData(c, backup)
	elsewhere := clusterIn(c.t, c.Profile, c.bin, c.Members[0].DataDir)
	elsewhere.start(elsewhere.Members...)
	elsewhere.growLog(1000)
	elsewhere.Members[0].Terminate(c.t)
}

// watcherCase describes one way to watch a cluster.
type watcherCase struct {
	name string
	// start starts the watcher, and returns a function that returns its output so far.
	start   func(c *cluster) (output func() string)
	started string // appears in the output once the watcher has read from the old cluster
	want    string // the report of a replacement
}

func watcherCases() []watcherCase {
	const wrongCluster, gap = "WRONG_CLUSTER", "event: GAP"
	return []watcherCase{
		{"Go Watch", goWatcher(func(ctx context.Context, cl *client.Client) iter.Seq2[client.Transition, error] {
			return cl.Watch(ctx, watchedElection)
		}), oldLeader, wrongCluster},
		{"Go WatchPrefix", goWatcher(func(ctx context.Context, cl *client.Client) iter.Seq2[client.Transition, error] {
			return cl.WatchPrefix(ctx, watchedElection)
		}), oldLeader, wrongCluster},
		{"Go Election.Observe", goWatcher(func(ctx context.Context, cl *client.Client) iter.Seq2[client.Leader, error] {
			return cl.Election(watchedElection).Observe(ctx)
		}), oldLeader, wrongCluster},
		{"Go Shards.Observe", goWatcher(func(ctx context.Context, cl *client.Client) iter.Seq2[client.ShardsInfo, error] {
			return cl.Shards("group", 1).Observe(ctx)
		}), "group", wrongCluster},
		{"Go WatchMembers", goWatcher(func(ctx context.Context, cl *client.Client) iter.Seq2[*coorddv1.MemberEvent, error] {
			return cl.Operator().WatchMembers(ctx)
		}), "n1", wrongCluster},
		{"Go Session.Events", sessionEventsWatcher, "opened", string(client.EventSessionExpired)},

		{"lock watch", commandWatcher("lock", "watch", watchedElection), oldLeader, wrongCluster},
		{"election observe", commandWatcher("election", "observe", watchedElection), oldLeader, wrongCluster},
		{"member watch", commandWatcher("member", "watch"), "n1", wrongCluster},

		{"Python", programWatcher(pythonClient), oldLeader, wrongCluster},
		{"asyncio", programWatcher(asyncioClient), oldLeader, wrongCluster},
		{"JavaScript", programWatcher(javaScriptClient), oldLeader, wrongCluster},

		{"lock stream", streamWatcher("/locks/" + watchedElection + "/events"), oldLeader, gap},
		{"election stream", streamWatcher("/elections/" + watchedElection + "/events"), oldLeader, gap},
		{"prefix stream", streamWatcher("/events?prefix=" + watchedElection), oldLeader, gap},
		{"session stream", sessionStreamWatcher, "id: ", gap},
		{"member stream", streamWatcher("/members/events"), "n1", "event: STATE"},
		{"lock stream of one cluster", pinnedStreamWatcher("/locks/" + watchedElection + "/events"), oldLeader, wrongCluster},
		{"member stream of one cluster", pinnedStreamWatcher("/members/events"), "n1", wrongCluster},

		{"feed", feedWatcher("/feed"), "FORCED", `"missed":true`},
		{"stale feed", feedWatcher("/stale/feed"), "FORCED", `"missed":true`},
	}
}

// Every watcher reports that its cluster was replaced, before it delivers anything from the new one.
func TestClientsWatchersReportReplacedCluster(t *testing.T) {
	t.Parallel()
	bin := buildBinary(t)
	for _, r := range []replacement{
		{name: "restore", replace: restoreData},
		{name: "restore with a longer log", replace: restoreLongerLog},
		{name: "recovery", replace: recoverData},
		{name: "recovery with external NATS", replace: recoverData, externalNATS: true},
		{name: "wipe", replace: wipeData},
		{name: "wipe with external NATS", replace: wipeData, externalNATS: true},
	} {
		t.Run(r.name, func(t *testing.T) {
			t.Parallel()
			testWatchers(t, bin, r)
		})
	}
}

func testWatchers(t *testing.T, bin string, r replacement) {
	c := newClusterWith(t, testenv.Plain(), bin, 1)
	nd := c.Members[0]
	if r.externalNATS {
		external, err := server.NewServer(&server.Options{Host: "127.0.0.1", Port: freePorts(t, 1)[0], NoLog: true, NoSigs: true})
		testenv.Must(t, err)
		external.Start()
		t.Cleanup(external.Shutdown)
		nd.UseExternalNATS(external.ClientURL())
	}
	c.start(nd)
	backup := filepath.Join(t.TempDir(), "backup.snap")
	c.must(c.operate("snapshot", "save", backup))
	c.growLog(100)

	cases := watcherCases()
	outputs := make([]func() string, len(cases))
	for i, w := range cases {
		outputs[i] = w.start(c)
	}
	cl, leadership := c.campaign(oldLeader)
	for i, w := range cases {
		testenv.Eventually(t, w.name+" to start", func() bool {
			if strings.Contains(outputs[i](), w.started) {
				return true
			}
			// A watch reports only future transitions.
			testenv.Must(t, leadership.Proclaim(t.Context(), nil))
			return false
		})
	}
	testenv.Must(t, cl.Close())
	nd.Terminate(t)
	before := make([]int, len(cases))
	for i := range cases {
		before[i] = len(outputs[i]())
	}

	r.replace(c, backup)
	c.start(nd)
	c.campaign(newLeader)
	deadline := time.Now().Add(testenv.Timeout)
	for i, w := range cases {
		err := testenv.PollFor(max(time.Until(deadline), time.Second), w.name, func() error {
			if got := outputs[i]()[before[i]:]; !strings.Contains(got, w.want) {
				return fmt.Errorf("got %.300q, want %q", got, w.want)
			}
			return nil
		})
		if err != nil {
			t.Error(err)
		} else if early, _, _ := strings.Cut(outputs[i]()[before[i]:], w.want); strings.Contains(early, newLeader) {
			t.Errorf("%s delivered %q before %q, want nothing from the new cluster", w.name, early, w.want)
		}
	}
}

// campaign returns a new client that leads the watched election.
func (c *cluster) campaign(owner string) (*client.Client, *client.Leadership) {
	c.t.Helper()
	cl := c.connectTenant(c.Profile.App, "default", client.WithOwner(owner))
	l, err := cl.Election(watchedElection).Campaign(c.t.Context(), nil)
	testenv.Must(c.t, err)
	return cl, l
}

// growLog raises the log index and the fencing counter, and adds an event to the feed.
func (c *cluster) growLog(grants int) {
	c.t.Helper()
	cl := c.connectTenant(c.Profile.App, "default")
	for range grants {
		l, err := cl.Lock(c.t.Context(), "other")
		testenv.Must(c.t, err)
		testenv.Must(c.t, l.Unlock(c.t.Context()))
	}
	_, err := cl.Lock(c.t.Context(), "other")
	testenv.Must(c.t, err)
	c.must(c.operate("lock", "release", "other", "--force", "--now", "--reason", "test"))
	testenv.Must(c.t, cl.Close())
}

// transcript is the output of a watcher that runs in the test's process.
type transcript struct {
	mu   sync.Mutex
	text strings.Builder
}

func (o *transcript) add(line string) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.text.WriteString(line + "\n")
}

func (o *transcript) String() string {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.text.String()
}

// record runs watch until the test ends.
func record(t *testing.T, watch func(ctx context.Context, out *transcript)) func() string {
	out := new(transcript)
	var running sync.WaitGroup
	running.Go(func() { watch(t.Context(), out) })
	t.Cleanup(running.Wait)
	return out.String
}

// goWatcher uses a client without a session, which would otherwise bind the client to its cluster.
func goWatcher[T any](watch func(context.Context, *client.Client) iter.Seq2[T, error]) func(*cluster) func() string {
	return func(c *cluster) func() string {
		cl := c.connectTenant(c.Profile.App, "default")
		return record(c.t, func(ctx context.Context, out *transcript) {
			for item, err := range watch(ctx, cl) {
				var rejection *client.Error
				if errors.As(err, &rejection) {
					out.add(rejection.Code)
				} else {
					out.add(fmt.Sprint(item, err))
				}
			}
		})
	}
}

func sessionEventsWatcher(c *cluster) func() string {
	cl := c.connectTenant(c.Profile.App, "default", client.WithTTL(15*time.Second))
	s, err := cl.NewSession(c.t.Context())
	testenv.Must(c.t, err)
	return record(c.t, func(ctx context.Context, out *transcript) {
		out.add("opened")
		context.AfterFunc(ctx, func() { _ = cl.Close() }) // closes the channel; the session's cluster is gone
		for e := range s.Events() {
			out.add(string(e.Kind))
		}
	})
}

func commandWatcher(args ...string) func(*cluster) func() string {
	return func(c *cluster) func() string {
		cmd := exec.Command(c.bin, append(args, "--nats-url", c.NATSURLs())...)
		return testenv.Start(c.t, cmd).Output
	}
}

func programWatcher(kind clientKind) func(*cluster) func() string {
	return func(c *cluster) func() string {
		p := c.startProgram(kind, task{Role: "client-observer"}, watchedElection)
		return record(c.t, func(ctx context.Context, out *transcript) {
			context.AfterFunc(ctx, p.kill)
			for p.out.Scan() {
				out.add(p.out.Text())
			}
		})
	}
}

// pollAPI sends a GET request again and again, and passes the body of each response to read. The
// node is down in between, so a failed request is retried.
func (c *cluster) pollAPI(ctx context.Context, next func() (path, lastID string), read func(io.Reader)) {
	for ; ctx.Err() == nil; pause(ctx, 100*time.Millisecond) {
		path, lastID := next()
		req, err := http.NewRequestWithContext(ctx, http.MethodGet, c.Members[0].HTTPURL+"/api/v1"+path, nil)
		if err != nil {
			c.t.Error(err)
			return
		}
		req.Close = true
		if lastID != "" {
			req.Header.Set("Last-Event-ID", lastID)
		}
		if resp, err := http.DefaultClient.Do(req); err == nil {
			read(resp.Body)
			resp.Body.Close()
		}
	}
}

// streamWatcher resumes a stream like an EventSource.
func streamWatcher(path string) func(*cluster) func() string {
	return func(c *cluster) func() string {
		return record(c.t, func(ctx context.Context, out *transcript) {
			lastID := ""
			c.pollAPI(ctx, func() (string, string) { return path, lastID }, func(body io.Reader) {
				for lines := bufio.NewScanner(body); lines.Scan(); {
					if id, ok := strings.CutPrefix(lines.Text(), "id: "); ok {
						lastID = id
					}
					out.add(lines.Text())
				}
			})
		})
	}
}

func pinnedStreamWatcher(path string) func(*cluster) func() string {
	return func(c *cluster) func() string {
		st, err := queryStatus(c.Members[0])
		testenv.Must(c.t, err)
		return streamWatcher(path + "?cluster=" + st.Cluster.ID)(c)
	}
}

func sessionStreamWatcher(c *cluster) func() string {
	var opened struct{ Session string }
	c.request("coord.v1.default.session.open", `{"ttl":"3600s"}`, &opened)
	return streamWatcher("/sessions/" + opened.Session + "/events")(c)
}

func feedWatcher(path string) func(*cluster) func() string {
	return func(c *cluster) func() string {
		return record(c.t, func(ctx context.Context, out *transcript) {
			var feed struct {
				Cursor string                  `json:"cursor"`
				Missed bool                    `json:"missed"`
				Events []struct{ Kind string } `json:"events"`
			}
			c.pollAPI(ctx, func() (string, string) { return path + "?after=" + feed.Cursor, "" }, func(body io.Reader) {
				if err := json.NewDecoder(body).Decode(&feed); err == nil && (feed.Missed || len(feed.Events) > 0) {
					out.add(fmt.Sprintf(`"missed":%t %v`, feed.Missed, feed.Events))
				}
			})
		})
	}
}
