//go:build e2e

package e2e

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/coordd/coordd/internal/test/testenv"
)

// postAdvance sends a confirmed fence.advance over HTTP.
func postAdvance(t *testing.T, nd *node, u testenv.User, above uint64, skew time.Duration) (status int, body string) {
	t.Helper()
	web := nd.Profile.HTTPClient(u)
	defer web.CloseIdleConnections()
	clock := time.Now().Add(skew).UTC().Format(time.RFC3339)
	request := fmt.Sprintf(`{"above":"%d","clock":%q,"confirm":true}`, above, clock)
	response, err := web.Post(nd.HTTPURL+"/api/v1/fence/advance", "application/json", strings.NewReader(request))
	testenv.Must(t, err)
	defer response.Body.Close()
	data, err := io.ReadAll(response.Body)
	testenv.Must(t, err)
	return response.StatusCode, string(data)
}

// nextToken acquires and releases a lock as the ordinary user.
func (c *cluster) nextToken() uint64 {
	c.t.Helper()
	out := c.must(c.coorddAs(c.Profile.App, "lock", "run", "next", "--nats-url", c.NATSURLs(), "--timeout", "60s",
		"--", "printenv", "COORDD_FENCE"))
	token, err := strconv.ParseUint(strings.TrimSpace(string(out)), 10, 64)
	testenv.Must(c.t, err)
	return token
}

func TestMigrationAdvanceRejectionsAndAudit(t *testing.T) {
	c := coorddService{newClusterWith(t, testenv.Production(t), buildBinary(t), 1)}
	c.start(c.Members...)
	c.advance(5000)
	p := c.Profile
	for _, r := range []struct {
		name   string
		user   testenv.User
		above  uint64
		skew   time.Duration
		status int
		text   string
	}{
		{"a lower value", p.Operator, 7, 0, http.StatusOK, `"5000"`},
		{"no value", p.Operator, 0, 0, http.StatusBadRequest, "above is required"},
		{"microseconds", p.Operator, uint64(time.Now().UnixMicro()), 0, http.StatusBadRequest, "ceiling of"},
		{"a wrong clock", p.Operator, 9000, time.Hour, http.StatusBadRequest, "may differ"},
		{"an ordinary user", p.App, 9000, 0, http.StatusForbidden, "DENIED"},
	} {
		status, body := postAdvance(t, c.Members[0], r.user, r.above, r.skew)
		if status != r.status || !strings.Contains(body, r.text) {
			t.Errorf("an advance with %s returned %d %s, want %d with %q", r.name, status, body, r.status, r.text)
		}
	}
	_, err := c.coorddAs(p.App, "fence", "advance", "--above", "9000", "--nats-url", c.NATSURLs(), "--timeout", "60s")
	if !strings.Contains(fmt.Sprint(err), "DENIED") {
		t.Errorf("an ordinary user's advance over NATS returned %v, want DENIED", err)
	}
	if got := c.nextToken(); got != 5001 {
		t.Errorf("the grant after the rejections has token %d, want 5001", got)
	}
	testenv.Eventually(t, "an audit record with the verb, the user and the value", func() bool {
		for line := range strings.Lines(c.Members[0].Output()) {
			if strings.Contains(line, "fence.advance") && strings.Contains(line, "5000") {
				return strings.Contains(line, p.Operator.Name)
			}
		}
		return false
	})
}

func TestMigrationAdvanceKeepsHoldsAndRaisesWaiters(t *testing.T) {
	const above = 9_000_000_000
	c := startCoorddService(t, 1)
	held, err := c.connect(t)(t.Context(), "l")
	testenv.Must(t, err)
	acquire := c.connect(t)
	var waiter serviceHold
	granted := make(chan error, 1)
	go func() {
		var err error
		waiter, err = acquire(t.Context(), "l")
		granted <- err
	}()
	observer, err := c.connectApp(t.Context())
	testenv.Must(t, err)
	defer observer.Close()
	testenv.Eventually(t, "a waiter", func() bool {
		info, err := observer.LockInfo(t.Context(), "l")
		return err == nil && info.Waiting == 1
	})
	c.advance(above)
	testenv.Must(t, held.Valid())
	testenv.Must(t, held.Unlock(t.Context()))
	testenv.Must(t, <-granted)
	if got := waiter.Fence(); got <= above {
		t.Errorf("the queued waiter got token %d, want more than %d", got, uint64(above))
	}
}

func TestMigrationRestoreExceedsCeiling(t *testing.T) {
	old := startCoorddService(t, 1)
	file := filepath.Join(t.TempDir(), "backup.snap")
	old.must(old.operate("snapshot", "save", file))

	_, body := postAdvance(t, old.Members[0], old.Profile.Operator, 1<<62, 0)
	var rejection struct {
		Error struct {
			Details struct {
				Fence uint64 `json:",string"`
			}
		}
	}
	testenv.Must(t, json.Unmarshal([]byte(body), &rejection))
	ceiling := rejection.Error.Details.Fence
	old.advance(ceiling)
	last := old.nextToken()
	if last <= ceiling {
		t.Fatalf("the grant after the advance has token %d, want more than the ceiling %d", last, ceiling)
	}

	dir := filepath.Join(t.TempDir(), "restored")
	next := clusterIn(t, old.Profile, old.bin, dir)
	next.must(next.coordd("snapshot", "restore", file, "--name", "n1", "--cluster", testenv.ClusterName,
		"--data-dir", dir, "--domain", "65535"))
	next.start(next.Members...)
	if got := next.nextToken(); got <= last {
		t.Errorf("the restored cluster granted token %d, want more than the old cluster's %d", got, last)
	}
}

// The page's nested commands pass both tokens, and mark the job in both clusters.
func TestMigrationNestedCommands(t *testing.T) {
	source := startCoorddService(t, 1)
	target := coorddService{newClusterWith(t, source.Profile, source.bin, 1)}
	target.start(target.Members...)
	target.advance(5000)
	run := func(c coorddService, key string, command ...string) []string {
		return append([]string{c.bin, "lock", "run", "l", "--once", key, "--nats-url", c.NATSURLs(),
			"--wait", "forever", "--timeout", "60s", "--"}, command...)
	}
	for _, step := range []struct {
		name    string
		command []string
		want    string
	}{
		{"the nested job", run(source, "today", run(target, "today", "printenv", "COORDD_FENCES")...), "1,5001\n"},
		{"its retry in the source", run(source, "today", "echo", "ran"), ""},
		{"its retry in the target", run(target, "today", "echo", "ran"), ""},
		{"recreating a mark", run(target, "yesterday", "true"), ""},
		{"a retry of the recreated job", run(target, "yesterday", "echo", "ran"), ""},
	} {
		if got := source.must(source.coorddAs(source.Profile.App, step.command[1:]...)); string(got) != step.want {
			t.Errorf("%s printed %q, want %q", step.name, got, step.want)
		}
	}
}
