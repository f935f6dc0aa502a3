package sdnotify

import (
	"net"
	"os"
	"path/filepath"
	"regexp"
	"runtime"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/coordd/coordd/internal/test/testenv"
)

// listen returns the manager's end of the socket.
func listen(t *testing.T, name string) *net.UnixConn {
	t.Helper()
	c, err := net.ListenUnixgram("unixgram", &net.UnixAddr{Name: name, Net: "unixgram"})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { c.Close() })
	return c
}

func receive(t *testing.T, c *net.UnixConn) string {
	t.Helper()
	if err := c.SetReadDeadline(time.Now().Add(testenv.Timeout)); err != nil {
		t.Fatal(err)
	}
	b := make([]byte, 4096)
	n, err := c.Read(b)
	if err != nil {
		t.Fatal(err)
	}
	return string(b[:n])
}

func env(kv map[string]string) func(string) string { return func(k string) string { return kv[k] } }

func TestNotifySendsOneDatagram(t *testing.T) {
	t.Parallel()
	sockets := map[string]string{"path": filepath.Join(t.TempDir(), "notify")}
	if runtime.GOOS == "linux" {
		sockets["abstract"] = "@coordd-notify-" + strconv.Itoa(os.Getpid())
	}
	for kind, socket := range sockets {
		t.Run(kind, func(t *testing.T) {
			t.Parallel()
			c := listen(t, socket)
			m, err := FromEnv(env(map[string]string{"NOTIFY_SOCKET": socket}))
			if err != nil || !m.Enabled() {
				t.Fatalf("%v %v", m, err)
			}
			if err := m.Send(Ready, Status("two\nlines")); err != nil {
				t.Fatal(err)
			}
			if got := receive(t, c); got != "READY=1\nSTATUS=two lines" {
				t.Errorf("%q", got)
			}
		})
	}
}

func TestReloadingIncludesTimestamp(t *testing.T) {
	t.Parallel()
	stamp := func() int {
		m := regexp.MustCompile(`^RELOADING=1\nMONOTONIC_USEC=(\d+)$`).FindStringSubmatch(Reloading())
		if m == nil {
			t.Fatalf("%q", Reloading())
		}
		n, _ := strconv.Atoi(m[1])
		return n
	}
	// Clock readings enclose each stamp, so the bounds hold however long any step takes.
	t0, before, t1 := time.Now(), stamp(), time.Now()
	testenv.Eventually(t, "the clock to advance", func() bool { return time.Since(t1) >= 2*time.Millisecond })
	t2, after, t3 := time.Now(), stamp(), time.Now()
	const resolution = 100 * time.Microsecond
	least, most := t2.Sub(t1)-resolution, t3.Sub(t0)+resolution
	if d := time.Duration(after-before) * time.Microsecond; before <= 0 || d < least || d > most {
		t.Errorf("the stamps are %v apart, want %v to %v", d, least, most)
	}
}

func TestNotifyWithoutListener(t *testing.T) {
	t.Parallel()
	m, err := FromEnv(env(nil))
	if err != nil || m.Enabled() || m.Send(Ready) != nil {
		t.Errorf("%v %v", m, err)
	}
	gone, err := FromEnv(env(map[string]string{"NOTIFY_SOCKET": filepath.Join(t.TempDir(), "gone")}))
	if err != nil {
		t.Fatal(err)
	}
	if err := gone.Send(Ready); err == nil || !strings.Contains(err.Error(), "service manager") {
		t.Errorf("%v", err)
	}
}

func TestNotifyNeverBlocks(t *testing.T) {
	t.Parallel()
	socket := filepath.Join(t.TempDir(), "notify")
	listen(t, socket) // never read
	m := Manager{socket: socket}
	for range 100_000 {
		if err := m.Send(Alive); err != nil {
			return
		}
	}
	t.Error("every send succeeded although the socket is never read")
}

func TestWatchdog(t *testing.T) {
	t.Parallel()
	me := strconv.Itoa(os.Getpid())
	for _, c := range []struct {
		usec, pid string
		want      time.Duration
		bad       bool
	}{
		{"30000000", me, 30 * time.Second, false},
		{"30000000", "", 30 * time.Second, false},
		{"30000000", "1", 0, false}, // the watchdog is for another process
		{"", "", 0, false},
		{"soon", me, 0, true},
		{"0", me, 0, true},
		{"9223372036854775807", me, 0, true},
	} {
		m, err := FromEnv(env(map[string]string{"NOTIFY_SOCKET": "/run/x", "WATCHDOG_USEC": c.usec, "WATCHDOG_PID": c.pid}))
		if m.Watchdog() != c.want || (err != nil) != c.bad {
			t.Errorf("%q %q: %v, %v", c.usec, c.pid, m.Watchdog(), err)
		}
	}
	if _, err := FromEnv(env(map[string]string{"NOTIFY_SOCKET": "vsock:2:1"})); err == nil {
		t.Error("an unsupported socket type was accepted")
	}
}
