package daemon_test

import (
	"context"
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/nats-io/nats.go"

	"github.com/coordd/coordd/internal/daemon/config"
	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/internal/test/testenv/nodetest"
)

const oldToken, newToken = "0123456789abcdef", "fedcba9876543210"

// writeSecret updates a directory as the kubelet updates a Secret volume: the files are symlinks
// through ..data, which is swapped atomically.
func writeSecret(t *testing.T, dir, users, tokens string) {
	t.Helper()
	version, err := os.MkdirTemp(dir, "..version")
	testenv.Must(t, err)
	for name, text := range map[string]string{"users": users, "tokens": tokens} {
		testenv.Must(t, os.WriteFile(filepath.Join(version, name), []byte(text), 0o440))
		if err := os.Symlink(filepath.Join("..data", name), filepath.Join(dir, name)); !os.IsExist(err) {
			testenv.Must(t, err)
		}
	}
	testenv.Must(t, os.Symlink(filepath.Base(version), filepath.Join(dir, "..tmp")))
	testenv.Must(t, os.Rename(filepath.Join(dir, "..tmp"), filepath.Join(dir, "..data")))
}

func startWithSecret(t *testing.T, users string) (r *nodetest.Node, dir string) {
	t.Helper()
	dir = t.TempDir()
	writeSecret(t, dir, users, oldToken)
	cfg := nodetest.SingleConfig(t, "n1")
	cfg.NATSUsers, cfg.ConsoleTokenFile = filepath.Join(dir, "users"), filepath.Join(dir, "tokens")
	r = nodetest.Start(t, cfg)
	r.WaitReady()
	return r, dir
}

func basic(login string) string { return "Basic " + base64.StdEncoding.EncodeToString([]byte(login)) }

func expectStatus(t *testing.T, r *nodetest.Node, authorization string, want int) {
	t.Helper()
	if got := r.Do("GET /locks", "Authorization", authorization); got.Status != want {
		t.Errorf("%s: got %v, want %d", authorization, got, want)
	}
}

func TestAccessReloadsWhenSecretChanges(t *testing.T) {
	t.Parallel()
	r, dir := startWithSecret(t, `users: [{user: a, password: pa, namespaces: [a]}, {user: b, password: pb, namespaces: [b]},
  {user: c, password: pc, namespaces: [c]}, {user: d, password: pd, namespaces: [d]}]`)
	url := "nats://" + r.Config().NATSListen
	lock, err := connect(t, url, "a", nats.UserInfo("a", "pa"), nats.NoReconnect()).TryLock(t.Context(), "x")
	testenv.Must(t, err)
	removed, changed := dialNATS(t, url, nats.UserInfo("b", "pb"), nats.NoReconnect()), dialNATS(t, url, nats.UserInfo("c", "pc"), nats.NoReconnect())
	ctx, cancel := context.WithTimeout(t.Context(), testenv.Timeout)
	defer cancel()
	client := &http.Client{Transport: &http.Transport{DisableKeepAlives: true}}
	streams := make(map[string]io.Reader)
	for _, login := range []string{basic("b:pb"), basic("c:pc"), basic("d:pd"), "Bearer " + oldToken} {
		resp, err := r.As("Authorization", login).Open(ctx, client, "GET /locks/x/events")
		testenv.Must(t, err)
		defer resp.Body.Close()
		if resp.StatusCode != http.StatusOK {
			t.Fatalf("stream of %s: %s", login, resp.Status)
		}
		streams[login] = resp.Body
	}
	expectStatus(t, r, basic("c:new"), 401) // the gateway caches this rejection

	writeSecret(t, dir, `users: [{user: a, password: pa, namespaces: [a]}, {user: c, password: new, namespaces: [c]},
  {user: d, password: pd, namespaces: [other]}]`, newToken)
	testenv.Eventually(t, "b and c to be disconnected", func() bool { return removed.nc.IsClosed() && changed.nc.IsClosed() })
	for login, body := range streams {
		if _, err := io.Copy(io.Discard, body); err != nil {
			t.Errorf("stream of %s did not end: %v", login, err)
		}
	}
	r.PollAccess() // waits for the poll in progress
	for login, status := range map[string]int{basic("a:pa"): 200, basic("b:pb"): 401, basic("c:pc"): 401, basic("c:new"): 200,
		"Bearer " + oldToken: 401, "Bearer " + newToken: 200} {
		expectStatus(t, r, login, status)
	}
	if err := lock.Unlock(t.Context()); err != nil {
		t.Errorf("the unchanged user lost its lock or its connection: %v", err)
	}
}

func TestAccessReloadKeepsPreviousUsersIfInvalid(t *testing.T) {
	t.Parallel()
	r, dir := startWithSecret(t, threeUsers)
	poll := func() {
		for range 4 {
			r.PollAccess()
		}
	}
	poll()
	if strings.Contains(r.Log.String(), "reloaded NATS users") {
		t.Error("an unchanged file was reloaded")
	}
	writeSecret(t, dir, "users: [", newToken)
	poll()
	expectUnusableFiles(t, r, "users")
	expectStatus(t, r, basic("a:pa"), 200)
	expectStatus(t, r, "Bearer "+oldToken, 401) // tokens do not depend on the users file
	r.ExpectPage("/metrics", 200, "coordd_access_reload_failed 1")
	if n := strings.Count(r.Log.String(), "failed to reload NATS users"); n != 1 {
		t.Errorf("the error was logged %d times, want once", n)
	}

	writeSecret(t, dir, threeUsers, "short")
	poll()
	expectUnusableFiles(t, r, "tokens")
	expectStatus(t, r, "Bearer "+newToken, 200)
	r.ExpectPage("/metrics", 200, "coordd_access_reload_failed 1")

	writeSecret(t, dir, threeUsers, newToken)
	poll()
	r.ExpectPage("/metrics", 200, "coordd_access_reload_failed 0")
	expectUnusableFiles(t, r)
}

func TestReloadReportsUnusableFilesWithoutContents(t *testing.T) {
	t.Parallel()
	r, dir := startWithSecret(t, threeUsers)
	settings := config.Tunables{LogLevel: "info", PhiThreshold: 8}
	for name, readErr := range map[string]error{"invalid files": nil, "invalid configuration": errors.New("invalid")} {
		writeSecret(t, dir, "users: [{user: a, misplaced-secret: x}]", "short")
		if err := r.Reload(func() (config.Tunables, error) { return settings, readErr }); err == nil {
			t.Fatalf("Reload with %s succeeded, want an error", name)
		}
		expectUnusableFiles(t, r, "users", "tokens")
		r.ExpectPage("/metrics", 200, "coordd_access_reload_failed 1")
		if status := r.Service().Status().String(); strings.Contains(status, "misplaced-secret") {
			t.Errorf("Status returned %s, want no text of the users file", status)
		}

		writeSecret(t, dir, threeUsers, oldToken)
		testenv.Must(t, r.Tune(settings))
		expectUnusableFiles(t, r)
	}
}

func expectUnusableFiles(t *testing.T, r *nodetest.Node, want ...string) {
	t.Helper()
	// On a busy machine, the check can time out, and the node reuses its result.
	testenv.Must(t, testenv.Poll("the unusable files", func() error {
		if got := r.Service().Status().GetUnusableFiles(); !slices.Equal(got, want) {
			return fmt.Errorf("the status has %q, want %q", got, want)
		}
		return nil
	}))
}
