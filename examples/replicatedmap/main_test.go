package main

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"os"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/coordd/coordd/internal/ports"
	"github.com/coordd/coordd/internal/test/testenv"
)

func TestCommandLines(t *testing.T) {
	t.Parallel()
	std := []int{3262, 3263, 3264}
	for args, want := range map[string]*commandLine{
		"tcp 3262":                     {port: 3262, members: std},
		"tcp 3264 folder":              {port: 3264, dataDir: "folder", members: std},
		"tcp 3265 folder --join 3262":  {port: 3265, dataDir: "folder", members: std, join: []int{3262}},
		"tcp 3265 --join 3262,3263":    {port: 3265, members: std, join: []int{3262, 3263}},
		"tcp 1 --members 1,2 --http 9": {port: 1, members: []int{1, 2}, http: 9},
		"mem":                          {inMemory: true, members: std},
		"inmem folder -v":              {inMemory: true, dataDir: "folder", members: std, verbose: true},
		"":                             nil,
		"tcp":                          nil,
		"tcp x":                        nil,
		"tcp 0":                        nil,
		"tcp 65536":                    nil,
		"tcp 3265":                     nil, // not in the member list
		"tcp 3262 a b":                 nil,
		"mem a b":                      nil,
		"mem --join 3262":              nil,
		"udp 3262":                     {port: 3262, members: std, datagrams: true},
		"http 3262":                    {port: 3262, members: std, overHTTP: true},
		"tcp+tls 3262":                 nil, // TLS files are missing
		"tcp 3262 --tls-cert c":        nil, // key is missing
		"mem --tls-cert c --tls-key k --tls-ca a":      nil,
		"udp 3262 --tls-cert c --tls-key k --tls-ca a": {port: 3262, members: std, datagrams: true, cert: "c", key: "k", authority: "a"},
		"tcp+ssl 3262":             {port: 3262, members: std, throwaway: true},
		"udp+ssl 3262 --tls-dir d": {port: 3262, members: std, datagrams: true, throwaway: true, tlsDir: "d"},
		"tcp+ssl 3262 --tls-cert c --tls-key k --tls-ca a": {port: 3262, members: std, cert: "c", key: "k", authority: "a"},
		"mem --write-interval 1m --no-replace":             {inMemory: true, members: std, writeInterval: time.Minute, noReplace: true},
		"mem --write-interval -1s":                         nil,
		"mem+ssl":                                          nil,
		"tcp+ 3262":                                        nil,
		"tcp+ssl+tls 3262":                                 nil,
		"tcp 3262 --tls-dir d":                             nil,
		"tcp 3262 --unknown":                               nil,
		"tcp 3262 --http x":                                nil,
	} {
		if want != nil {
			want.writeInterval = cmp.Or(want.writeInterval, 2*time.Second)
		}
		got, err := parse(strings.Fields(args))
		switch {
		case want == nil && (err == nil || !strings.Contains(err.Error(), "usage:")):
			t.Errorf("%q: got %v, want an error with the usage", args, err)
		case want != nil && (err != nil || !reflect.DeepEqual(got, *want)):
			t.Errorf("%q: %+v, %v", args, got, err)
		}
	}
}

// documented returns the invocations of command in the package comment and the guide.
func documented(t *testing.T, command string) (lines []string) {
	t.Helper()
	find := regexp.MustCompile(`(?m)^(?://\t| *)` + regexp.QuoteMeta(command) + ` (.*)$`)
	for _, file := range []string{"doc.go", "../../docs/internals/raft.md"} {
		text, err := os.ReadFile(file)
		must(t, err)
		found := find.FindAllStringSubmatch(string(text), -1)
		if len(found) < 3 {
			t.Errorf("%s has %d lines of %q", file, len(found), command)
		}
		for _, f := range found {
			lines = append(lines, f[1])
		}
	}
	return lines
}

func TestDocumentedCommandLinesParse(t *testing.T) {
	t.Parallel()
	for _, args := range documented(t, "go run ./examples/replicatedmap") {
		if _, err := parse(strings.Fields(args)); err != nil {
			t.Errorf("%q: %v", args, err)
		}
	}
}

func TestDocumentedRequestsAreServed(t *testing.T) {
	t.Parallel()
	m := &member{}
	mux := m.routes()
	for _, args := range documented(t, "curl") {
		words := strings.Fields(args)
		method := "GET"
		if i := slices.Index(words, "-X"); i >= 0 {
			method = words[i+1]
		}
		at := slices.IndexFunc(words, func(w string) bool { return strings.HasPrefix(w, "http://127.0.0.1:426") })
		if at < 0 {
			t.Errorf("curl %s: no URL", args)
			continue
		}
		u, err := url.Parse(words[at])
		if err != nil {
			t.Errorf("curl %s: %v", args, err)
			continue
		}
		if _, pattern := mux.Handler(&http.Request{Method: method, URL: u, Host: u.Host}); pattern == "" {
			t.Errorf("curl %s: no such request is served", args)
		}
	}
}

// A single member keeps its map across restarts, even if the transport changes.
func TestRunSingleMemberKeepsStateAcrossRestarts(t *testing.T) {
	t.Parallel()
	free := freePorts(t, 2)
	port, web := fmt.Sprint(free[0]), fmt.Sprint(free[1])
	folder, client := t.TempDir(), newClient(t)
	for life, transport := range []string{"tcp", "udp", "http"} {
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		ended := make(chan error, 1)
		go func() {
			ended <- run(ctx, []string{transport, port, folder, "--members", port, "--http", web}, io.Discard)
		}()
		request := func(method, path, body string) (r reply) {
			must(t, testenv.Poll(method+" "+path, func() (err error) {
				if len(ended) > 0 {
					t.Fatalf("%s: run returned %v", transport, <-ended)
				}
				r, err = request(client, method, "http://"+loopback(free[1])+path, body)
				if err == nil && r.code >= http.StatusInternalServerError {
					err = fmt.Errorf("status %d: %s", r.code, r.body)
				}
				return err
			}))
			return r
		}
		request("GET", "/ready", "")
		if life == 0 {
			request("PUT", "/map/a", "v")
		}
		if r := request("GET", "/map/a", ""); r.code != http.StatusOK || r.body != "v" {
			t.Errorf("%s: %d %q", transport, r.code, r.body)
		}
		client.CloseIdleConnections()
		cancel()
		must(t, <-ended)
	}
}

func TestRunRejectsInvalidSettings(t *testing.T) {
	t.Parallel()
	taken := listen(t, "127.0.0.1:0")
	defer taken.Close()
	port := strings.TrimPrefix(taken.Addr().String(), "127.0.0.1:")
	file := t.TempDir() + "/file"
	must(t, os.WriteFile(file, nil, 0o600))
	free := fmt.Sprint(freePorts(t, 1)[0])
	for name, args := range map[string][]string{
		"the HTTP port is taken": {"tcp", free, "--members", free, "--http", port},
		"the port is taken":      {"tcp", port, "--members", port, "--http", free},
		"--tls-dir is a file":    {"tcp+ssl", free, "--tls-dir", file, "--members", free, "--http", fmt.Sprint(freePorts(t, 1)[0])},
		"the folder is a file":   {"tcp", free, file, "--members", free, "--http", fmt.Sprint(freePorts(t, 1)[0])},
	} {
		ctx, cancel := context.WithTimeout(context.Background(), testenv.Timeout)
		if err := run(ctx, args, &bytes.Buffer{}); err == nil || errors.Is(ctx.Err(), context.DeadlineExceeded) {
			t.Errorf("%s: %v", name, err)
		}
		cancel()
	}
}

func freePorts(t *testing.T, count int) []int {
	t.Helper()
	free, err := ports.Free(count)
	must(t, err)
	return free
}
