package natsserver

import (
	"errors"
	"io"
	"net"
	"os"
	"testing"
	"testing/synctest"
	"time"
)

func lazyPipe(t *testing.T) (conn *lazyDeadlineConn, far net.Conn) {
	near, far := net.Pipe()
	conn = &lazyDeadlineConn{Conn: near}
	t.Cleanup(func() { _ = conn.Close() })
	return conn, far
}

func TestLazyDeadlineEndsBlockedWriteOnTime(t *testing.T) {
	t.Parallel()
	// Each case follows a deadline that was set one second earlier, for two seconds, and cleared.
	for name, c := range map[string]struct{ idle, timeout time.Duration }{
		"later deadline":        {0, 2 * time.Second},
		"same deadline":         {0, time.Second},
		"earlier deadline":      {0, time.Millisecond},
		"past deadline":         {0, -time.Second},
		"after the timer fired": {time.Minute, 2 * time.Second},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				conn, far := lazyPipe(t)
				check(t, conn.SetDeadline(time.Now().Add(2*time.Second)))
				check(t, conn.SetDeadline(time.Time{}))
				time.Sleep(time.Second + c.idle)
				for range 2 { // the second deadline replaces an expired one
					start := time.Now()
					check(t, conn.SetWriteDeadline(start.Add(c.timeout)))
					_, err := conn.Write([]byte("x"))
					if took := time.Since(start); !errors.Is(err, os.ErrDeadlineExceeded) || took != max(c.timeout, 0) {
						t.Fatalf("write returned %v after %v, want a timeout after %v", err, took, c.timeout)
					}
				}
				check(t, conn.SetWriteDeadline(time.Time{}))
				time.AfterFunc(time.Hour, func() { _, _ = io.Copy(io.Discard, far) })
				_, err := conn.Write([]byte("x"))
				check(t, err)
			})
		})
	}
}

func TestLazyDeadlineDoesNotAllocate(t *testing.T) {
	conn, _ := lazyPipe(t)
	allocs := testing.AllocsPerRun(1000, func() {
		_ = conn.SetWriteDeadline(time.Now().Add(time.Hour))
		_ = conn.SetWriteDeadline(time.Time{})
	})
	if allocs != 0 {
		t.Errorf("setting and clearing a deadline allocates %v times, want 0", allocs)
	}
}
