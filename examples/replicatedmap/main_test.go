package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/coordd/coordd/internal/ports"
	"github.com/coordd/coordd/pkg/raft"
	"github.com/coordd/coordd/pkg/transport/credentials/credentialstest"
)

func TestCommandLines(t *testing.T) {
	t.Parallel()
	std := []int{3262, 3263, 3264}
	for args, want := range map[string]*line{
		"tcp 3262":                     {port: 3262, members: std},
		"tcp 3264 folder":              {port: 3264, folder: "folder", members: std},
		"tcp 3265 folder --join 3262":  {port: 3265, folder: "folder", members: std, join: []int{3262}},
		"tcp 3265 --join 3262,3263":    {port: 3265, members: std, join: []int{3262, 3263}},
		"tcp 1 --members 1,2 --http 9": {port: 1, members: []int{1, 2}, http: 9},
		"mem":                          {inMemory: true, members: std},
		"inmem folder -v":              {inMemory: true, folder: "folder", members: std, verbose: true},
		"":                             nil,
		"tcp":                          nil,
		"tcp x":                        nil,
		"tcp 0":                        nil,
		"tcp 65536":                    nil,
		"tcp 3265":                     nil, // of no list
		"tcp 3262 a b":                 nil,
		"mem a b":                      nil,
		"mem --join 3262":              nil,
		"udp 3262":                     {port: 3262, members: std, datagrams: true},
		"http 3262":                    {port: 3262, members: std, overHTTP: true},
		"tcp+tls 3262":                 nil, // without the files
		"tcp 3262 --tls-cert c":        nil, // without its key
		"mem --tls-cert c --tls-key k --tls-ca a":      nil,
		"udp 3262 --tls-cert c --tls-key k --tls-ca a": {port: 3262, members: std, datagrams: true, cert: "c", key: "k", authority: "a"},
		"tcp 3262 --unknown":                           nil,
		"tcp 3262 --http x":                            nil,
	} {
		got, err := parse(strings.Fields(args))
		switch {
		case want == nil && (err == nil || !strings.Contains(err.Error(), "usage:")):
			t.Errorf("%q: no refusal with the usage: %v", args, err)
		case want != nil && (err != nil || !reflect.DeepEqual(got, *want)):
			t.Errorf("%q: %+v, %v", args, got, err)
		}
	}
}

// documented returns the lines of the package's comment and of the guide that begin a command.
func documented(t *testing.T, command string) (lines []string) {
	t.Helper()
	find := regexp.MustCompile(`(?m)^(?://\t| *)` + regexp.QuoteMeta(command) + ` (.*)$`)
	for _, file := range []string{"doc.go", "../../docs/raft.md"} {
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

func TestDocumentedCommandLinesAreUnderstood(t *testing.T) {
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

// All members in one process, as `mem` runs them, over a restart, until they are told to end.
func TestRunInOneProcess(t *testing.T) {
	t.Parallel()
	ports := freePorts(t, 3)
	for _, p := range ports {
		if p+httpOffset > 65535 {
			ports = []int{21262, 21263, 21264}
		}
	}
	folder := t.TempDir()
	args := []string{"mem", folder, "--members", list(ports)}
	p := &processes{t: t, http: map[int]int{}, client: newClient(t)}
	for _, port := range ports {
		p.http[port] = port + httpOffset
	}
	for life := range 2 {
		ctx, cancel := context.WithCancel(context.Background())
		ended := make(chan error, 1)
		var out bytes.Buffer
		go func() { ended <- run(ctx, args, &out) }()
		for _, port := range ports {
			p.want(port, "PUT", "/map/a", "v")
			if got, _ := p.want(port, "GET", "/map/a", ""); got != "v" {
				t.Errorf("life %d, node %d: %q", life, port, got)
			}
		}
		p.client.CloseIdleConnections()
		cancel()
		select {
		case err := <-ended:
			if err != nil {
				t.Errorf("life %d: %v\n%s", life, err, out.String())
			}
		case <-time.After(limit):
			t.Fatalf("life %d did not end", life)
		}
	}
}

func TestRunRefusesWhatItCannotDo(t *testing.T) {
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
		"the folder is a file":   {"tcp", free, file, "--members", free, "--http", fmt.Sprint(freePorts(t, 1)[0])},
	} {
		ctx, cancel := context.WithTimeout(context.Background(), limit)
		if err := run(ctx, args, &bytes.Buffer{}); err == nil || errors.Is(ctx.Err(), context.DeadlineExceeded) {
			t.Errorf("%s: %v", name, err)
		}
		cancel()
	}
}

// processes are members that run the built program, each with a folder.
type processes struct {
	t       *testing.T
	program string
	members string
	http    map[int]int // port of a member → that of its HTTP server
	folders string
	running map[int]*exec.Cmd
	client  *http.Client
}

func buildProgram(t *testing.T) *processes {
	p := &processes{t: t, program: filepath.Join(t.TempDir(), "replicatedmap"), http: map[int]int{}, folders: t.TempDir(),
		running: map[int]*exec.Cmd{}, client: newClient(t)}
	if out, err := exec.Command("go", "build", "-o", p.program, ".").CombinedOutput(); err != nil {
		t.Fatalf("go build: %v\n%s", err, out)
	}
	free := freePorts(t, 6)
	for i, port := range free[:3] {
		p.http[port] = free[3+i]
	}
	p.members = list(free[:3])
	t.Cleanup(func() {
		for port := range p.running {
			p.end(port, os.Kill)
		}
	})
	return p
}

// list is a flag's value.
func list(ports []int) string {
	return strings.Trim(strings.ReplaceAll(fmt.Sprint(ports), " ", ","), "[]")
}

func freePorts(t *testing.T, count int) []int {
	t.Helper()
	free, err := ports.Free(count)
	must(t, err)
	return free
}

func (p *processes) start(port int) *bytes.Buffer { return p.startOver("tcp", port) }

func (p *processes) startOver(transport string, port int, more ...string) *bytes.Buffer {
	p.t.Helper()
	cmd := exec.Command(p.program, append([]string{transport, fmt.Sprint(port), filepath.Join(p.folders, fmt.Sprint(port)),
		"--members", p.members, "--http", fmt.Sprint(p.http[port])}, more...)...)
	var out bytes.Buffer
	cmd.Stdout, cmd.Stderr = &out, &out
	must(p.t, cmd.Start())
	p.running[port] = cmd
	return &out
}

// end sends one process a signal and waits until it has ended.
func (p *processes) end(port int, how os.Signal) error {
	cmd := p.running[port]
	delete(p.running, port)
	if err := cmd.Process.Signal(how); err != nil {
		p.t.Error(err)
	}
	return cmd.Wait()
}

// want asks until the answer is 200, and returns it with the port of who gave it in the end.
func (p *processes) want(port int, method, path, body string) (answer, by string) {
	p.t.Helper()
	var r reply
	var err error
	if !eventually(func() bool {
		// Each key is written once, however often the request has to be sent.
		r, err = ask(p.client, method, fmt.Sprintf("http://127.0.0.1:%d%s", p.http[port], path), body, "Client", path, "Sequence", "1")
		return err == nil && r.code == http.StatusOK
	}) {
		p.t.Fatalf("%s %s on %d: %d %s %v", method, path, port, r.code, r.body, err)
	}
	return r.body, r.by
}

// Three terminals: the leader's process is killed, the others go on with what was written, and it comes back.
func TestThreeTerminals(t *testing.T) {
	t.Parallel()
	p := buildProgram(t)
	printed := map[int]*bytes.Buffer{}
	for port := range p.http {
		printed[port] = p.start(port)
	}
	for port := range p.http {
		p.want(port, "GET", "/ready", "")
	}
	var leader int
	for port := range p.http {
		key := fmt.Sprintf("/map/%d", port)
		_, by := p.want(port, "PUT", key, "before")
		leader = portOf(p, by)
		if got, _ := p.want(port, "GET", key, ""); got != "before" {
			t.Errorf("%s on %d: %q", key, port, got)
		}
	}
	killed := time.Now()
	if err := p.end(leader, os.Kill); err == nil {
		t.Error("a killed process ended well")
	}
	for port := range p.running {
		_, by := p.want(port, "PUT", "/map/after", "x")
		if by == fmt.Sprint(p.http[leader]) {
			t.Error("the one that was killed answered")
		}
	}
	t.Logf("written again %v after the leader was killed", time.Since(killed).Round(time.Millisecond))
	for port := range p.running {
		for other := range p.http {
			if got, _ := p.want(port, "GET", fmt.Sprintf("/map/%d", other), ""); got != "before" {
				t.Errorf("what was written through %d is %q on %d", other, got, port)
			}
		}
	}
	p.start(leader)
	p.want(leader, "GET", "/ready", "")
	if got, _ := p.want(leader, "GET", "/map/after", ""); got != "x" {
		t.Errorf("the one that came back has %q", got)
	}
	// Ctrl-C ends each in order, and says nothing of an error.
	for port := range p.http {
		if err := p.end(port, os.Interrupt); err != nil {
			t.Errorf("%d after an interrupt: %v\n%s", port, err, printed[port])
		}
	}
	if !strings.Contains(printed[leader].String(), fmt.Sprintf("%s  leader in term", nameOf(raft.MemberID(leader)))) {
		t.Errorf("the leader did not say that it leads:\n%s", printed[leader])
	}
}

func portOf(p *processes, web string) int {
	for port, h := range p.http {
		if fmt.Sprint(h) == web {
			return port
		}
	}
	p.t.Fatalf("nobody serves at %s", web)
	return 0
}

// TestOtherTransports writes through one member and reads from another one, over each transport but bare TCP.
func TestOtherTransports(t *testing.T) {
	t.Parallel()
	authority := credentialstest.New(t, clusterName)
	for _, test := range []struct {
		transport string
		secure    bool
	}{{"tcp+tls", true}, {"http", false}, {"udp", false}, {"udp", true}} {
		t.Run(fmt.Sprintf("%s, TLS %v", test.transport, test.secure), func(t *testing.T) {
			p := buildProgram(t)
			for port := range p.http {
				var more []string
				if test.secure {
					files := authority.Files(t, t.TempDir(), nameOf(raft.MemberID(port)))
					more = []string{"--tls-cert", files.Cert, "--tls-key", files.Key, "--tls-ca", files.Authority}
				}
				p.startOver(test.transport, port, more...)
			}
			for port := range p.http {
				key := fmt.Sprintf("/map/%d", port)
				p.want(port, "PUT", key, "x")
				for other := range p.http {
					if got, _ := p.want(other, "GET", key, ""); got != "x" {
						t.Errorf("%s on %d: %q", key, other, got)
					}
				}
			}
		})
	}
}
