package sdnotify

import (
	"fmt"
	"net"
	"os"
	"strconv"
	"strings"
	"time"
)

// sendLimit is the write timeout, which applies when the manager's queue is full.
const sendLimit = time.Second

// Manager is the service manager that started this process. The zero value means no manager.
type Manager struct {
	socket   string
	watchdog time.Duration
}

// FromEnv returns the manager that the environment describes. An error names the invalid variable.
func FromEnv(getenv func(string) string) (Manager, error) {
	m := Manager{socket: getenv("NOTIFY_SOCKET")}
	if m.socket == "" {
		return Manager{}, nil
	}
	if m.socket[0] != '/' && m.socket[0] != '@' {
		return Manager{}, fmt.Errorf(
			"invalid $NOTIFY_SOCKET %q: must be an absolute path or an abstract socket (@name)", m.socket)
	}
	usec, pid := getenv("WATCHDOG_USEC"), getenv("WATCHDOG_PID")
	if usec == "" || pid != "" && pid != strconv.Itoa(os.Getpid()) { // no watchdog for this process
		return m, nil
	}
	n, err := strconv.ParseInt(usec, 10, 64)
	if err != nil || n <= 0 || n > int64(time.Hour*24*365/time.Microsecond) {
		return Manager{}, fmt.Errorf("invalid $WATCHDOG_USEC %q: must be a number of microseconds", usec)
	}
	m.watchdog = time.Duration(n) * time.Microsecond
	return m, nil
}

// Enabled reports whether a manager is configured.
func (m Manager) Enabled() bool { return m.socket != "" }

// Watchdog returns how long the manager waits for [Alive] before it kills the service, or 0 if the
// watchdog is disabled.
func (m Manager) Watchdog() time.Duration { return m.watchdog }

// Ready, Stopping and Alive are the fixed notifications that coordd sends.
const (
	Ready    = "READY=1"
	Stopping = "STOPPING=1"
	Alive    = "WATCHDOG=1"
)

// Status returns a notification that sets the human-readable status of the service.
func Status(text string) string {
	// A newline would start another variable.
	return "STATUS=" + strings.Join(strings.Fields(text), " ")
}

// Reloading returns a notification that a reload is in progress until the next [Ready]. The
// timestamp lets the manager match the notification to its latest signal.
func Reloading() string {
	return "RELOADING=1\nMONOTONIC_USEC=" + strconv.FormatInt(monotonic().Microseconds(), 10)
}

// Send sends the lines to the manager in one datagram.
func (m Manager) Send(lines ...string) error {
	if m.socket == "" {
		return nil
	}
	c, err := net.DialUnix("unixgram", nil, &net.UnixAddr{Name: m.socket, Net: "unixgram"})
	if err != nil {
		return fmt.Errorf("failed to notify service manager: %w", err)
	}
	defer c.Close()
	if err := c.SetWriteDeadline(time.Now().Add(sendLimit)); err != nil {
		return fmt.Errorf("failed to notify service manager: %w", err)
	}
	if _, err := c.Write([]byte(strings.Join(lines, "\n"))); err != nil {
		return fmt.Errorf("failed to notify service manager: %w", err)
	}
	return nil
}
