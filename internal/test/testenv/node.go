//go:build unix

package testenv

import (
	"fmt"
	"io"
	"net/http"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/coordd/coordd/internal/ports"
)

// Node is the identity of a `coordd serve`, which stays the same across restarts.
type Node struct {
	Name    string
	DataDir string

	// Listen addresses, host:port. An empty address omits its flag.
	Peer, NATS, HTTP, Route string
}

// NewNode returns a node with free loopback ports and a temporary data directory.
func NewNode(t testing.TB, name string) Node {
	t.Helper()
	addrs := Addresses(t, 3)
	return Node{Name: name, DataDir: filepath.Join(t.TempDir(), name), Peer: addrs[0], NATS: addrs[1], HTTP: addrs[2]}
}

// Addresses returns n free loopback addresses, which no other test receives until t ends.
func Addresses(t testing.TB, n int) []string {
	t.Helper()
	addrs, err := ports.Addresses(n)
	Must(t, err)
	t.Cleanup(func() { ports.Release(addrs) })
	return addrs
}

// NATSURL returns the URL that clients connect to.
func (n Node) NATSURL() string { return "nats://" + n.NATS }

// Command returns the command that runs the node with the given coordd binary and extra flags.
func (n Node) Command(binary string, flags ...string) *exec.Cmd {
	args := []string{"serve", "--name", n.Name, "--data-dir", n.DataDir}
	listen := func(flag, addr string) {
		if addr != "" {
			args = append(args, flag, addr)
		}
	}
	listen("--peer-listen", n.Peer)
	listen("--nats-listen", n.NATS)
	listen("--http-listen", n.HTTP)
	listen("--nats-cluster-listen", n.Route)
	return exec.Command(binary, append(args, flags...)...)
}

// Start runs the node until the test ends, and waits until it is ready.
func (n Node) Start(t testing.TB, binary string, flags ...string) *Process {
	t.Helper()
	p := Start(t, n.Command(binary, flags...))
	Must(t, WaitReady(n.HTTP, p))
	return p
}

// WaitReady waits until /readyz at addr returns 200. If p is not nil, WaitReady fails as soon as p
// exits, and its error includes the end of p's output.
func WaitReady(addr string, p *Process) error {
	return waitReady(addr, p, func(path string) (int, string) { return Get("http://" + addr + path) })
}

func waitReady(addr string, p *Process, get func(path string) (code int, body string)) error {
	exited := false
	err := Poll(addr+" to be ready", func() error {
		if exited = p != nil && !p.Running(); exited {
			return nil
		}
		if code, body := get("/readyz?verbose"); code != http.StatusOK {
			return fmt.Errorf("status %d: %s", code, body)
		}
		return nil
	})
	if exited {
		err = fmt.Errorf("the node at %s exited before it was ready: %v", addr, p.Cmd.ProcessState)
	}
	if err != nil && p != nil {
		err = fmt.Errorf("%w\n%s", err, p.Tail())
	}
	return err
}

// httpClient keeps no idle connection, which would outlive the test, and uses no proxy.
var httpClient = &http.Client{Timeout: Timeout / 4, Transport: &http.Transport{DisableKeepAlives: true}}

// Get returns the status code and body of a GET request. Code 0 means that the request failed, and
// body then holds the error.
func Get(url string) (code int, body string) { return get(httpClient, url, "") }

func get(c *http.Client, url, token string) (code int, body string) {
	req, err := http.NewRequest(http.MethodGet, url, nil)
	if err != nil {
		return 0, err.Error()
	}
	if token != "" {
		req.Header.Set("Authorization", "Bearer "+token)
	}
	resp, err := c.Do(req)
	if err != nil {
		return 0, err.Error()
	}
	defer resp.Body.Close()
	b, err := io.ReadAll(resp.Body)
	if err != nil {
		return 0, err.Error()
	}
	return resp.StatusCode, string(b)
}
