//go:build integration

package natsserver

import (
	"errors"
	"os"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/coordd/coordd/internal/test/testenv"
)

func TestConnectSurvivesProcessStall(t *testing.T) {
	t.Parallel()
	s := start(t, Config{Name: "n1"})
	still := &stalledServer{InProcessConnProvider: s.srv}
	still.inRead.Store(true)
	nc, err := s.connect(still, ConnOptions{})
	check(t, err)
	nc.Close()
}

func TestQueuedLoginWaitsForItsTimeout(t *testing.T) {
	t.Parallel()
	const queued = 3 * time.Second // nats-server's default first ping is due after at most 2.4 s
	user := User{Name: "u", Password: hashed(t, "p"), Subscribe: []string{InboxPrefix("u") + ".>"}}
	timeout := nats.Timeout(testenv.Timeout)
	for name, connect := range map[string]func(*Server) (*nats.Conn, error){
		"network": func(s *Server) (*nats.Conn, error) {
			return nats.Connect(s.ClientURL(), nats.UserInfo("u", "p"), timeout)
		},
		"in process": func(s *Server) (*nats.Conn, error) { return s.ConnectAs("u", "p", "", timeout) },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := start(t, Config{Name: "n1", Access: &Access{Users: []User{user}}})
			time.AfterFunc(queued, occupy(s.logins.slot))
			time.AfterFunc(queued, occupy(s.logins.inProcess))
			nc, err := connect(s)
			if err != nil {
				t.Fatalf("a login that was queued for %v returned %v, want nil", queued, err)
			}
			nc.Close()
		})
	}
}

// A bcrypt comparison takes 100 ms or more, so each password is compared once, with limited
// concurrency.
func TestPasswordHashIsComparedOnce(t *testing.T) {
	t.Parallel()
	user := func(name, password string) User {
		return User{Name: name, Password: hashed(t, password), Publish: []string{"x"}, Subscribe: []string{InboxPrefix(name) + ".>"}}
	}
	s := start(t, Config{Name: "n1", Access: &Access{Users: []User{user("u", "p"), user("v", "q")}}})
	within := time.Minute
	connect := func(name, password string) error {
		nc, err := nats.Connect(s.ClientURL(), nats.UserInfo(name, password), nats.Timeout(within))
		if err == nil {
			nc.Close()
		}
		return err
	}
	check(t, connect("u", "p"))
	if err := connect("u", "q"); !errors.Is(err, nats.ErrAuthorization) {
		t.Errorf("u, with another's password: %v", err)
	}
	release := occupy(s.logins.slot)
	if err := connect("u", "p"); err != nil {
		t.Errorf("a password that was compared: %v", err)
	}
	within = 300 * time.Millisecond // these attempts must time out
	for name, password := range map[string]string{"u": "r", "v": "q"} {
		if err := connect(name, password); !errors.Is(err, nats.ErrTimeout) && !errors.Is(err, os.ErrDeadlineExceeded) {
			t.Errorf("%s, with a password that was not compared: %v", name, err)
		}
	}
	within = time.Minute
	if err := connect("u", "q"); !errors.Is(err, nats.ErrAuthorization) {
		t.Errorf("u, with a password that was wrong before: %v", err)
	}
	release()
	if err := connect("v", "q"); err != nil {
		t.Error(err)
	}
	if err := connect("u", "q"); err == nil {
		t.Error("u logged in with another user's password")
	}
}
