//go:build unix

package testenv

import (
	"fmt"
	"net/netip"
	"os"
	"os/exec"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"
)

// remoteTimeout bounds a request to a member on another host, whose packets a fault may drop.
const remoteTimeout = 5 * time.Second

// Member is a `coordd serve` that a test starts, breaks and restarts. A change to its fields or flags
// takes effect at the next start, and must not race with that start.
type Member struct {
	Node
	Profile          *Profile
	NATSURL, HTTPURL string // for clients

	Binary  string
	Wrapper []string // command that runs the binary in the same process, such as `ip netns exec n1`
	Env     []string // added to the test's environment
	Flags   []string // follow the flags of Node
	Log     string   // path of the file that receives the output of all starts

	Token      string // console token for [Member.Get] on another host
	MayDiverge bool   // the test makes this member's state differ

	mu      sync.Mutex
	process *Process
}

// NewMember configures n as a single node in profile p. The host of p must resolve to n's listeners.
func NewMember(binary string, p *Profile, n Node, log string) (*Member, error) {
	flags, err := p.Flags(n)
	if err != nil {
		return nil, err
	}
	return &Member{
		Node:    n,
		Profile: p,
		NATSURL: p.NATSURL(n.NATS),
		HTTPURL: p.HTTPURL(n.HTTP),
		Binary:  binary,
		Flags:   flags,
		Log:     log,
	}, nil
}

// Configure adds flags. A later flag overrides an earlier one, unless the flag takes a list.
func (m *Member) Configure(flags ...string) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.Flags = slices.Concat(m.Flags, flags)
}

// Unset removes flags and their values.
func (m *Member) Unset(names ...string) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, name := range names {
		for i := slices.Index(m.Flags, name); i >= 0; i = slices.Index(m.Flags, name) {
			m.Flags = slices.Concat(m.Flags[:i], m.Flags[i+2:])
		}
	}
}

// Set replaces the value of a flag, or adds the flag.
func (m *Member) Set(name, value string) {
	m.Unset(name)
	m.Configure(name, value)
}

// Flag returns the last value of a flag in Flags, and panics if the flag is missing.
func (m *Member) Flag(name string) string {
	m.mu.Lock()
	defer m.mu.Unlock()
	for i, flag := range slices.Backward(m.Flags) {
		if flag == name {
			return m.Flags[i+1]
		}
	}
	panic(fmt.Sprintf("%s has no flag %s in %q", m.Name, name, m.Flags))
}

// PeerAddress returns the address at which other members reach m.
func (m *Member) PeerAddress() string { return m.Profile.Address(m.Peer) }

// JoinAt makes the member join through the given peer addresses instead of bootstrapping.
func (m *Member) JoinAt(peers ...string) {
	m.Unset("--peers")
	m.Set("--join", strings.Join(peers, ","))
	if m.Profile.Secure() {
		m.Set("--peer-advertise", m.PeerAddress())
	}
}

// UseExternalNATS replaces the embedded NATS server with the servers at urls.
func (m *Member) UseExternalNATS(urls string) {
	m.NATS = ""
	m.Route = ""
	m.NATSURL = urls
	m.Unset("--nats-routes")
	m.Set("--nats-external", urls)
}

// Launch starts the member unless it is running, and does not wait until it is ready.
func (m *Member) Launch() error { return m.LaunchBinary(m.Binary) }

// LaunchBinary is [Member.Launch] with another binary, for this start only.
func (m *Member) LaunchBinary(binary string) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.process != nil && m.process.Running() {
		return nil
	}
	line := slices.Concat(m.Wrapper, m.Command(binary, m.Flags...).Args)
	cmd := exec.Command(line[0], line[1:]...)
	cmd.Env = append(os.Environ(), m.Env...)
	p, err := Launch(cmd, m.Log)
	if err != nil {
		return fmt.Errorf("start %s: %w", m.Name, err)
	}
	m.process = p
	return nil
}

// WaitReady waits until the member is ready, and fails as soon as its process exits.
func (m *Member) WaitReady() error { return waitReady(m.HTTP, m.Process(), m.Get) }

// Process returns the member's latest process, or nil before its first start.
func (m *Member) Process() *Process {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.process
}

// PID returns the process ID while the member runs, and 0 otherwise.
func (m *Member) PID() int {
	if p := m.Process(); p != nil && p.Running() {
		return p.PID()
	}
	return 0
}

// Output returns the member's output since its latest start.
func (m *Member) Output() string {
	if p := m.Process(); p != nil {
		return p.Output()
	}
	return ""
}

// Signal sends a signal to the member, which must have been started.
func (m *Member) Signal(s os.Signal) error { return m.Process().Signal(s) }

// Pause freezes the member. Its connections stay open.
func (m *Member) Pause() error { return m.Signal(syscall.SIGSTOP) }

// Resume ends a pause.
func (m *Member) Resume() error { return m.Signal(syscall.SIGCONT) }

// Kill sends SIGKILL if the member runs, and waits for the exit.
func (m *Member) Kill() {
	if p := m.Process(); p != nil {
		p.Kill()
	}
}

// Terminate sends SIGTERM. The test fails unless the member was running and exits with code 0.
func (m *Member) Terminate(t testing.TB) {
	t.Helper()
	p := m.Process()
	if !p.Running() {
		t.Errorf("stop %s: the process has already exited: %v", m.Name, p.Cmd.ProcessState)
		return
	}
	if err := p.Stop(); err != nil {
		t.Errorf("stop %s: %v", m.Name, err)
	}
	if p.Running() {
		t.FailNow()
	}
}

// Get sends a GET request to the member; see [Get]. A node with TLS accepts plain requests only from
// loopback, so Get reaches such a node on another host over HTTPS, with Token.
func (m *Member) Get(path string) (code int, body string) {
	listen, err := netip.ParseAddrPort(m.HTTP)
	if err != nil {
		return 0, err.Error()
	}
	if listen.Addr().IsLoopback() || !m.Profile.Secure() {
		return Get("http://" + m.HTTP + path)
	}
	c := m.Profile.HTTPClient(User{})
	c.Timeout = remoteTimeout
	defer c.CloseIdleConnections()
	return get(c, m.HTTPURL+path, m.Token)
}

// Metric returns the value of one of the member's metrics, or 0 if it is missing.
func (m *Member) Metric(name string) (v float64) {
	_, text := m.Get("/metrics")
	for line := range strings.Lines(text) {
		if rest, ok := strings.CutPrefix(line, name+" "); ok {
			_, _ = fmt.Sscan(rest, &v) // the alert tests validate the format
		}
	}
	return v
}
