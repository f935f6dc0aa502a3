package natsserver

import (
	"fmt"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/coordd/coordd/internal/test/testenv"
)

func TestStopTimeoutSetsLameDuckDuration(t *testing.T) {
	t.Parallel()
	for timeout, want := range map[time.Duration]time.Duration{1: time.Millisecond, 0: defaultStopTimeout, time.Hour: time.Hour} {
		s := start(t, Config{Name: "n1", StopTimeout: timeout})
		if got := s.opts.LameDuckDuration; got != want {
			t.Errorf("StopTimeout %v: got %v, want %v", timeout, got, want)
		}
		nc, err := nats.Connect(s.ClientURL(), nats.NoReconnect(), nats.Timeout(testenv.Timeout))
		check(t, err)
		stop(t, s) // fails if Stop waits for the hour after the last client has left
		testenv.Eventually(t, "the client to be disconnected", nc.IsClosed)
	}
}

func TestStopDoesNotWaitForClientThatStoppedReading(t *testing.T) {
	t.Parallel()
	s := start(t, Config{Name: "n1", StopTimeout: 10 * time.Millisecond})
	conn, err := net.Dial("tcp", strings.TrimPrefix(s.ClientURL(), "nats://"))
	check(t, err)
	defer s.Wait()
	defer conn.Close()
	// The client subscribes to its own messages, which exceed the socket buffers, and reads none.
	const size, count = 64 << 10, 256
	_, err = fmt.Fprint(conn, "CONNECT {\"verbose\":false}\r\nSUB x 1\r\n",
		strings.Repeat(fmt.Sprintf("PUB x %d\r\n%s\r\n", size, make([]byte, size)), count), "SUB end 2\r\n")
	check(t, err)
	testenv.Eventually(t, "the server to read all messages", func() bool { return s.Interest("end") })
	stop(t, s)
	select {
	case <-s.stopped:
		t.Error("Stop waited for the blocked write")
	default:
	}
	check(t, checkFree("clients", conn.RemoteAddr().String()))
}
