package natsserver

import (
	"bufio"
	"io"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/coordd/coordd/internal/test/testenv"
)

// greeted opens a connection that has not logged in. send returns the server's next line.
func greeted(t *testing.T, s *Server) (send func(string) string) {
	t.Helper()
	conn, err := net.Dial("tcp", s.srv.Addr().String())
	check(t, err)
	t.Cleanup(func() { conn.Close() })
	check(t, conn.SetDeadline(time.Now().Add(time.Minute)))
	lines := bufio.NewReader(conn)
	send = func(text string) string {
		t.Helper()
		_, err := io.WriteString(conn, text)
		check(t, err)
		line, err := lines.ReadString('\n')
		check(t, err)
		return strings.TrimSpace(line)
	}
	send("")
	return send
}

const loginRejection = "-ERR 'Authorization Violation'"

func passwordAccess(password string) *Access {
	return &Access{Users: []User{{Name: "ann", Password: password, Publish: []string{"a"}, Subscribe: []string{"a"}}}}
}

func TestReloadLeavesPendingLoginToItsOwnCheck(t *testing.T) {
	t.Parallel()
	for first, want := range map[string]string{
		`CONNECT {"verbose":false,"user":"ann","pass":"new"}`: "PONG",
		`CONNECT {"verbose":false,"user":"ann","pass":"old"}`: loginRejection,
		`CONNECT {}`: loginRejection,
		`SUB > 1`:    loginRejection,
	} {
		s := start(t, Config{Name: "n1", RouteListen: "127.0.0.1:0", Identified: true, Access: passwordAccess("old")})
		before := s.srv.NumClients()
		send := greeted(t, s)
		testenv.Eventually(t, "the server lists the connection", func() bool { return s.srv.NumClients() > before })
		check(t, s.SetCluster("id"))
		check(t, s.SetAccess(passwordAccess("new")))
		if got := send(first + "\r\nPING\r\n"); got != want {
			t.Errorf("%s after a reload returned %q, want %q", first, got, want)
		}
	}
}

// An empty login looks exactly like a pending one. The test holds a reload in the password check of
// a connected client.
func TestEmptyLoginIsRejectedDuringReload(t *testing.T) {
	t.Parallel()
	s := start(t, Config{Name: "n1", Access: passwordAccess("p")})
	if got := greeted(t, s)(`CONNECT {"user":"ann","pass":"p"}` + "\r\n"); got != "+OK" {
		t.Fatalf("the login returned %q, want +OK", got)
	}
	send := greeted(t, s) // the server greets no client during a reload
	next := passwordAccess(hashed(t, "p"))
	release := occupy(s.logins.slot)
	reloaded := make(chan error, 1)
	go func() { reloaded <- s.SetAccess(next) }()
	testenv.Eventually(t, "the reload waits for a slot", func() bool {
		s.logins.slot.mu.Lock()
		defer s.logins.slot.mu.Unlock()
		return len(s.logins.slot.waiting) > 0
	})
	if got := send("CONNECT {}\r\n"); got != loginRejection {
		t.Errorf("an empty login during a reload returned %q, want %q", got, loginRejection)
	}
	release()
	check(t, <-reloaded)
}
