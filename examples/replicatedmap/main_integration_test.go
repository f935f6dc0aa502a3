//go:build integration

package main

import (
	"bytes"
	"context"
	"fmt"
	"maps"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/pkg/raft"
	"github.com/coordd/coordd/pkg/transport/credentials/credentialstest"
)

// TestRunInOneProcess runs all members in one process, as `mem` does, across a restart.
func TestRunInOneProcess(t *testing.T) {
	t.Parallel()
	ports := freePorts(t, 3)
	for i := range ports {
		ports[i] -= httpOffset // only the HTTP ports are bound
	}
	folder := t.TempDir()
	args := []string{"mem", folder, "--members", list(ports)}
	p := &processes{t: t, http: map[int]int{}, client: newClient(t)}
	for _, port := range ports {
		p.http[port] = port + httpOffset
	}
	for life := range 2 {
		for _, port := range p.http {
			awaitFree(t, loopback(port))
		}
		ctx, cancel := context.WithCancel(context.Background())
		ended := make(chan error, 1)
		var out bytes.Buffer
		go func() { ended <- run(ctx, args, &out) }()
		for _, port := range ports {
			p.want(port, "PUT", "/map/a", "v")
			if got, _ := p.want(port, "GET", "/map/a", ""); got != "v" {
				t.Errorf("run %d, node %d: %q", life, port, got)
			}
		}
		p.client.CloseIdleConnections()
		cancel()
		select {
		case err := <-ended:
			if err != nil {
				t.Errorf("life %d: %v\n%s", life, err, out.String())
			}
		case <-time.After(testenv.Timeout):
			t.Fatalf("run %d did not exit", life)
		}
	}
}

// processes runs each member as a separate process with its own directory.
type processes struct {
	t       *testing.T
	program string
	members string
	http    map[int]int // HTTP port by member port
	folders string
	running map[int]*testenv.Process
	client  *http.Client
}

func buildProgram(t *testing.T) *processes {
	p := &processes{t: t, program: testenv.Program{Package: "."}.Build(t), http: map[int]int{}, folders: t.TempDir(),
		running: map[int]*testenv.Process{}, client: newClient(t)}
	free := freePorts(t, 6)
	for i, port := range free[:3] {
		p.http[port] = free[3+i]
	}
	p.members = list(free[:3])
	return p
}

// list formats ports as a flag value.
func list(ports []int) string {
	return strings.Trim(strings.ReplaceAll(fmt.Sprint(ports), " ", ","), "[]")
}

func (p *processes) start(port int) *testenv.Process { return p.startOver("tcp", port) }

func (p *processes) startOver(transport string, port int, more ...string) *testenv.Process {
	p.t.Helper()
	cmd := exec.Command(p.program, append([]string{transport, fmt.Sprint(port), filepath.Join(p.folders, fmt.Sprint(port)),
		"--members", p.members, "--http", fmt.Sprint(p.http[port])}, more...)...)
	p.running[port] = testenv.Start(p.t, cmd)
	return p.running[port]
}

// end sends a signal to a process and waits for it to exit.
func (p *processes) end(port int, how os.Signal) error {
	process := p.running[port]
	delete(p.running, port)
	if err := process.Signal(how); err != nil {
		p.t.Error(err)
	}
	return process.Wait()
}

// want retries a request until the status is 200. The results are the body and the port that served
// it.
func (p *processes) want(port int, method, path, body string) (response, by string) {
	p.t.Helper()
	var r reply
	must(p.t, testenv.Poll(fmt.Sprintf("%s %s on %d", method, path, port), func() (err error) {
		// The Client and Sequence headers make retries idempotent.
		r, err = request(p.client, method, fmt.Sprintf("http://127.0.0.1:%d%s", p.http[port], path), body, "Client", path, "Sequence", "1")
		if err == nil && r.code != http.StatusOK {
			err = fmt.Errorf("status %d: %s", r.code, r.body)
		}
		return err
	}))
	return r.body, r.by
}

// TestLeaderKillAcrossThreeProcesses kills the leader's process. The other members must keep the
// data, and the old leader must rejoin.
func TestLeaderKillAcrossThreeProcesses(t *testing.T) {
	t.Parallel()
	p := buildProgram(t)
	printed := map[int]*testenv.Process{}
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
		t.Error("a killed process exited successfully")
	}
	for port := range p.running {
		_, by := p.want(port, "PUT", "/map/after", "x")
		if by == fmt.Sprint(p.http[leader]) {
			t.Error("the killed member served the response")
		}
	}
	t.Logf("first write succeeded %v after the leader was killed", time.Since(killed).Round(time.Millisecond))
	for port := range p.running {
		for other := range p.http {
			if got, _ := p.want(port, "GET", fmt.Sprintf("/map/%d", other), ""); got != "before" {
				t.Errorf("value written through %d reads as %q on %d", other, got, port)
			}
		}
	}
	p.start(leader)
	p.want(leader, "GET", "/ready", "")
	if got, _ := p.want(leader, "GET", "/map/after", ""); got != "x" {
		t.Errorf("the restarted member has %q", got)
	}
	// SIGINT must stop each process cleanly.
	for port := range p.http {
		if err := p.end(port, os.Interrupt); err != nil {
			t.Errorf("%d after an interrupt: %v\n%s", port, err, printed[port].Output())
		}
	}
	if !strings.Contains(printed[leader].Output(), fmt.Sprintf("%s  leader in term", nameOf(raft.MemberID(leader)))) {
		t.Errorf("the leader did not print its role:\n%s", printed[leader].Output())
	}
}

// TestPlaygroundInThreeTerminals follows the package comment: no folders and no certificates.
func TestPlaygroundInThreeTerminals(t *testing.T) {
	t.Parallel()
	p, home := buildProgram(t), t.TempDir()
	start := func(port int) {
		cmd := exec.Command(p.program, "tcp+ssl", fmt.Sprint(port), "--members", p.members, "--http", fmt.Sprint(p.http[port]), "--write-interval", "100ms")
		cmd.Env = append(os.Environ(), "HOME="+home, "XDG_CACHE_HOME="+home)
		p.running[port] = testenv.Start(t, cmd)
	}
	awaitOutput := func(text string, ports ...int) {
		t.Helper()
		must(t, testenv.Poll(text, func() error {
			all := ""
			for _, port := range ports {
				all += p.running[port].Output()
			}
			if !strings.Contains(all, text) {
				return fmt.Errorf("output:\n%s", all)
			}
			return nil
		}))
	}
	ports := slices.Sorted(maps.Keys(p.http))
	third := nameOf(raft.MemberID(ports[2]))
	start(ports[0])
	start(ports[1])
	awaitOutput("first election; missing: "+third+"\n", ports[0])
	start(ports[2])
	for _, port := range ports {
		awaitOutput("put "+counterKey+" 3\n", port)
	}
	p.want(ports[2], "PUT", "/map/city", "Vienna")
	must(t, p.end(ports[2], os.Interrupt))
	start(ports[2])
	awaitOutput(third+" restarted without its log; replacing it", ports[0], ports[1])
	if got, _ := p.want(ports[2], "GET", "/map/city", ""); got != "Vienna" {
		t.Errorf("the replaced member has %q", got)
	}
}

func portOf(p *processes, web string) int {
	for port, h := range p.http {
		if fmt.Sprint(h) == web {
			return port
		}
	}
	p.t.Fatalf("no server responds at %s", web)
	return 0
}

// TestTransportsReplicateWrites writes through one member and reads from another, on every
// transport except plain TCP.
func TestTransportsReplicateWrites(t *testing.T) {
	t.Parallel()
	authority := credentialstest.New(t, clusterName)
	for _, test := range []struct {
		transport string
		secure    bool
	}{{"tcp+tls", true}, {"http", false}, {"udp", false}, {"udp", true}} {
		t.Run(fmt.Sprintf("%s, TLS %v", test.transport, test.secure), func(t *testing.T) {
			t.Parallel()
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
