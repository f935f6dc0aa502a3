package browser

import (
	"encoding/json"
	"fmt"
	"io"
	"net"
	"slices"
	"syscall"
	"testing"
	"time"

	"github.com/chromedp/chromedp/kb"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/pkg/client"
)

// look returns everything but the text that distinguishes the states of health.
func (b *tab) look() [3]string {
	b.t.Helper()
	return eval[[3]string](b, `[getComputedStyle(document.querySelector('.health')).borderColor,
		document.querySelector('.health .icon').innerHTML, document.getElementById('icon').href]`)
}

func (b *tab) titled(want string) {
	b.t.Helper()
	b.holds(`document.title.includes(` + quoted(want) + `)`)
}

// showsDown waits until the page shows that a node has been down since about the given time.
func (b *tab) showsDown(n node, since time.Time) {
	b.t.Helper()
	row := `[...document.querySelectorAll('#members tr.lost')].find(r => r.cells[0].innerText === ` + quoted(n.Name) + `)`
	b.holds(fmt.Sprintf(`(r => !!r && r.checkVisibility() && /down since \d/.test(r.innerText) && !/\d [µm]s/.test(r.innerText) &&
		(t => t <= %d && t > %d)(Date.parse(r.querySelector('time').dateTime)))(%s)`, since.Add(time.Second).UnixMilli(), since.Add(-5*time.Second).UnixMilli(), row))
}

// commits returns the start of each step of the chart that has a commit latency.
func (c *cluster) commits(url string) (steps []string, err error) {
	web := c.Profile.HTTPClient(c.Profile.Operator)
	web.Timeout = testenv.Timeout
	defer web.CloseIdleConnections()
	response, err := web.Get(url + "/api/v1/activity")
	if err != nil {
		return nil, err
	}
	defer response.Body.Close()
	body, err := io.ReadAll(response.Body)
	if err != nil {
		return nil, err
	}
	var activity struct {
		Samples []struct {
			At  string
			P99 string `json:"commit_p99"`
		}
	}
	if err := json.Unmarshal(body, &activity); err != nil || response.StatusCode != 200 {
		return nil, fmt.Errorf("status %d: %s", response.StatusCode, body)
	}
	for _, s := range activity.Samples {
		if s.P99 != "0s" {
			steps = append(steps, s.At)
		}
	}
	return steps, nil
}

// awaitCommits waits until a node's chart has a commit latency, including the given steps.
func (c *cluster) awaitCommits(n node, want ...string) (steps []string) {
	c.t.Helper()
	testenv.Must(c.t, testenv.Poll("the commit latency on "+n.Name, func() (err error) {
		steps, err = c.commits(n.HTTPURL)
		if err == nil && (len(steps) == 0 || slices.ContainsFunc(want, func(at string) bool { return !slices.Contains(steps, at) })) {
			err = fmt.Errorf("got %v, want %v", steps, want)
		}
		return err
	}))
	return steps
}

func TestConsoleExcludesUnreachableLearnerFromQuorum(t *testing.T) {
	c := startCluster(t)
	// The learner's address accepts connections, but never responds.
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	testenv.Must(t, err)
	defer listener.Close()
	learner := &coorddv1.MemberAddRequest{Name: "archive", Address: listener.Addr().String(), Learner: true}
	_, err = c.operator().Operator().AddMember(t.Context(), learner)
	testenv.Must(t, err)

	b := openAs(t, c.Profile.Operator, c.Members[0].HTTPURL)
	b.shows("#members h1", "Degraded: 3/3 voters up, tolerates 1 failure")
	b.shows("#members tr.lost", "archive\tlearner, down")
}

// TestConsoleThroughOutage fails the leader, then a second node. It checks each state in a tab that
// was opened before the outage and in a new one.
func TestConsoleThroughOutage(t *testing.T) {
	for name, sig := range map[string]syscall.Signal{"killed": syscall.SIGKILL, "paused": syscall.SIGSTOP} {
		t.Run(name, func(t *testing.T) {
			c := startCluster(t)
			holder := c.client(client.WithOwner("holder"), client.WithTTL(10*time.Minute))
			_, err := holder.Lock(t.Context(), "before")
			testenv.Must(t, err)
			nodes := c.leaderFirst()
			url := nodes[2].HTTPURL
			history := c.awaitCommits(nodes[0])

			early := openAs(t, c.Profile.Operator, url)
			early.shows("#members", "Healthy: 3/3 nodes up")
			early.shows("#view tbody", "before")
			early.titled("Healthy")
			early.holds(`!document.getElementById('member-table').checkVisibility()`)
			if !c.Profile.Secure() {
				early.holds(`document.getElementById('who').innerText === ''`)
			}
			healthy := early.look()

			first := time.Now()
			c.fail(sig, nodes[0])
			for _, next := range []func() *tab{func() *tab { return early }, func() *tab { return openAs(t, c.Profile.Operator, url) }} {
				b := next()
				b.shows("#members", "Degraded: 2/3 nodes up, tolerates no failures")
				b.titled("Degraded")
				b.showsDown(nodes[0], first)
				b.shows("#view tbody", "before")
				b.holds(`!document.querySelector('.old')`)
			}
			degraded := early.look()
			c.awaitCommits(nodes[2], history...)

			second := time.Now()
			c.fail(sig, nodes[1])
			for _, next := range []func() *tab{func() *tab { return early }, func() *tab { return openAs(t, c.Profile.Operator, url) }} {
				b := next()
				b.shows("#members", "No quorum: 1/3 nodes up, 2 needed")
				b.shows("#members", "Locks cannot be acquired or renewed. Holders stop when their TTL ends.")
				b.titled("No quorum")
				b.showsDown(nodes[0], first)
				b.showsDown(nodes[1], second)
				b.shows("#view .old", "Last known state")
				b.shows("#view tbody", "holder")
				b.shows("#activity", "Commit latency")
			}
			for i, down := range early.look() {
				if down == healthy[i] || down == degraded[i] || healthy[i] == degraded[i] {
					t.Errorf("states look alike: %q, %q, %q", healthy[i], degraded[i], down)
				}
			}
			c.awaitCommits(nodes[2], history...)

			// The age of the data advances, but the holder's countdown does not.
			early.click("#view tbody a", "before")
			early.shows(".holders", "holder")
			countdown, age := early.text(".holders .time"), early.text(".old .time")
			for range 2 {
				early.holds(`document.querySelector('.old .time').innerText !== ` + quoted(age))
				age = early.text(".old .time")
			}
			if now := early.text(".holders .time"); now != countdown {
				t.Errorf("stale times changed from %q to %q", countdown, now)
			}

			c.resume(nodes...)
			early.shows("#members", "Healthy: 3/3 nodes up")
			early.holds(`!document.querySelector('.old') && !document.getElementById('member-table').checkVisibility()`)
			// The history also outlives the only node that ran throughout.
			c.awaitCommits(nodes[0], history...)
			c.fail(sig, nodes[2])
			c.awaitCommits(nodes[0], history...)
			early.shows("#members", "This node is unreachable")
			early.titled("Node unreachable")
		})
	}
}

// TestConsoleKeepsLoginThroughOutage covers the tabs of users that logged in before the outage.
func TestConsoleKeepsLoginThroughOutage(t *testing.T) {
	c := startCluster(t)
	_, err := c.client(client.WithOwner("holder"), client.WithTTL(10*time.Minute)).Lock(t.Context(), "before")
	testenv.Must(t, err)
	nodes := c.leaderFirst()
	app := openAs(t, c.Profile.App, nodes[2].HTTPURL)
	app.shows("#view tbody", "before")
	operator := openAs(t, c.Profile.Operator, nodes[2].HTTPURL)
	operator.shows("#members", "Healthy: 3/3 nodes up")

	c.fail(syscall.SIGKILL, nodes[:2]...)
	operator.shows("#members", "No quorum: 1/3 nodes up, 2 needed")
	for _, b := range []*tab{app, operator} {
		b.reload()
		b.shows("#members h1", "No quorum")
		b.shows("#view .old", "Last known state")
		b.shows("#view tbody", "holder")
	}

	c.resume(nodes...)
	operator.shows("#members", "Healthy: 3/3 nodes up")
	app.holds(`!document.querySelector('.old')`)
	app.shows("#view tbody", "before")
}

// TestConsoleOverviewByKeyboard opens the member table and reads a chart without a mouse.
func TestConsoleOverviewByKeyboard(t *testing.T) {
	c := startCluster(t)
	b := openAs(t, c.Profile.Operator, c.Members[0].HTTPURL)
	b.shows("#members", "Healthy")
	eval[bool](b, `document.querySelector('.disclosure').focus() === undefined`)
	b.press(kb.Enter)
	b.shows("#members thead", "Version")
	b.holds(`[...document.querySelectorAll('#members tbody tr')].filter(r => r.cells[2].innerText !== '').length === 3`)

	b.holds(`document.querySelector('.chart')?.ariaValueMax > 0`)
	b.shows("#activity .y-axis", "/s")
	b.shows("#activity .legend", "p99")
	eval[bool](b, `document.querySelector('.chart').focus() === undefined`)
	b.press(kb.Home)
	b.holds(`document.activeElement.ariaValueNow === '0' && /^[\d:]+: acquired .*\/s$/.test(document.activeElement.ariaValueText)`)
	b.press(kb.ArrowRight)
	b.holds(`document.activeElement.ariaValueNow === '1'`)
	b.shows("#activity .hint", "At ")
	b.press(kb.Escape)
	b.shows("#activity .hint", "Last ")

	b.size(390, 844)
	b.holds(`document.getElementById('find').offsetWidth > 300 && document.documentElement.scrollWidth <= 390 &&
		[...document.querySelectorAll('#places a')].filter(a => a.getBoundingClientRect().right <= 390).length === 7`)
}
