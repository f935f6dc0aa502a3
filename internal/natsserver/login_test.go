package natsserver

import (
	"errors"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nkeys"
	"golang.org/x/crypto/bcrypt"

	"github.com/coordd/coordd/internal/test/testenv"
)

func hashed(t *testing.T, password string) string {
	t.Helper()
	hash, err := bcrypt.GenerateFromPassword([]byte(password), bcrypt.MinCost)
	check(t, err)
	return string(hash)
}

// occupy acquires all slots, as the comparisons of other logins would. release frees one of them.
func occupy(s *slots) (release func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.free = 0
	return s.release
}

// The older logins of a backlog belong to clients that have timed out.
func TestSlotsAdmitNewestWaiterFirst(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		s := newSlots(1)
		s.acquire()
		admitted := make(chan string, 3)
		for _, name := range []string{"first", "second", "third"} {
			go func() {
				s.acquire()
				admitted <- name
			}()
			synctest.Wait()
		}
		for _, want := range []string{"third", "second", "first"} {
			s.release()
			synctest.Wait()
			if len(admitted) != 1 {
				t.Fatalf("release admitted %d waiters, want 1", len(admitted))
			}
			if got := <-admitted; got != want {
				t.Errorf("release admitted the %s waiter, want the %s", got, want)
			}
		}
	})
}

// A cached result, positive or negative, needs no slot. Any other comparison waits for one.
func TestLoginsCacheHashComparisons(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		l, u := newLogins(), &server.User{Username: "u", Password: hashed(t, "p")}
		compare := func() {
			if !l.matches(u, "p", l.slot) || l.matches(u, "q", l.slot) {
				t.Error("the right password was rejected, or a wrong one accepted")
			}
		}
		compare()
		release := occupy(l.slot)
		compare()
		result := make(chan bool, 1)
		go func() { result <- l.matches(u, "r", l.slot) }()
		if synctest.Wait(); len(result) > 0 {
			t.Error("a new password was compared without a slot")
		}
		release()
		if <-result {
			t.Error("a wrong password was accepted")
		}
	})
}

func TestLoginsInProcessDoNotQueueBehindNATSClients(t *testing.T) {
	t.Parallel()
	s := start(t, Config{Name: "n1", Access: &Access{Users: []User{{Name: "u", Password: hashed(t, "p"), Subscribe: []string{InboxPrefix("u") + ".>"}}}}})
	release := occupy(s.logins.slot)
	defer release()
	nc, err := s.ConnectAs("u", "p", "", nats.Timeout(testenv.Timeout))
	check(t, err)
	nc.Close()
}

func TestLoginInProcessReportsRejection(t *testing.T) {
	t.Parallel()
	s := start(t, Config{Name: "n1", Access: &Access{Users: []User{{Name: "u", Password: "p", Publish: []string{"x"}, Subscribe: []string{InboxPrefix("u") + ".>"}}}}})
	flushTimeout := nats.FlusherTimeout(testenv.Timeout)
	for _, password := range []string{"q", ""} {
		user := "u"
		if password == "" {
			user = ""
		}
		if nc, err := s.ConnectAs(user, password, "", flushTimeout); !errors.Is(err, nats.ErrAuthorization) {
			t.Errorf("%q with password %q: %v, %v", user, password, nc, err)
		}
	}
	nc, err := s.ConnectAs("u", "p", "", flushTimeout)
	check(t, err)
	defer nc.Close()
	for range 3 {
		check(t, nc.Flush())
	}
}

// TestUsersReload adds, changes and removes users at run time. Clients that are still authorized
// stay connected.
func TestUsersReload(t *testing.T) {
	t.Parallel()
	pair, err := nkeys.CreateUser()
	check(t, err)
	public, err := pair.PublicKey()
	check(t, err)
	user := func(name, hash string, publish ...string) User {
		return User{Name: name, Password: hash, Publish: publish, Subscribe: []string{InboxPrefix(name) + ".>"}}
	}
	p, q := hashed(t, "p"), hashed(t, "q")
	s := start(t, Config{Name: "n1", Access: &Access{Users: []User{user("stays", p, "a"), user("goes", p, "a"), user("changes", p, "a")}}})
	connect := func(o ...nats.Option) *nats.Conn { return client(t, s, append(o, nats.NoReconnect())...) }
	respond(t, inside(t, s), "*", func(m *nats.Msg) []byte { return []byte(m.Subject) })
	stays, goes, changes := connect(nats.UserInfo("stays", "p"), nats.CustomInboxPrefix(InboxPrefix("stays"))), connect(nats.UserInfo("goes", "p")), connect(nats.UserInfo("changes", "p"))
	check(t, s.SetAccess(&Access{Users: []User{user("stays", p, "a", "b"), user("changes", q, "a"), {NKey: public, Publish: []string{"a"}, Subscribe: []string{"_INBOX.>"}}}}))
	testenv.Eventually(t, "the other clients to be disconnected", func() bool { return goes.IsClosed() && changes.IsClosed() })
	if m, err := stays.Request("b", nil, time.Minute); err != nil || string(m.Data) != "b" {
		t.Errorf("newly granted permission: %v", err)
	}
	connect(nats.UserInfo("changes", "q"))
	keyed := connect(nats.Nkey(public, pair.Sign))
	if _, err := keyed.Request("a", nil, time.Minute); err != nil {
		t.Errorf("a user with a key: %v", err)
	}
	if _, err := nats.Connect(s.ClientURL(), nats.Nkey(public, func([]byte) ([]byte, error) { return make([]byte, 64), nil })); err == nil {
		t.Error("a wrong signature was accepted")
	}
}

// A starting node reloads its server when it learns the cluster ID.
func TestLoginsSurviveReloads(t *testing.T) {
	t.Parallel()
	access := &Access{Users: []User{{Name: "ann", Password: "p", Publish: []string{"a"}, Subscribe: []string{"a"}}}}
	s := start(t, Config{Name: "n1", Access: access})
	var stop atomic.Bool
	var reloader sync.WaitGroup
	defer reloader.Wait()
	defer stop.Store(true)
	reloader.Go(func() {
		for !stop.Load() {
			if err := s.SetAccess(access); err != nil {
				t.Errorf("SetAccess = %v, want nil", err)
				return
			}
		}
	})
	for i := range 100 {
		nc, err := s.ConnectAs("ann", "p", "")
		if err != nil {
			t.Fatalf("login %d during reloads = %v, want nil", i, err)
		}
		nc.Close()
	}
}
