package natsserver

import (
	"crypto/hmac"
	"crypto/rand"
	"crypto/sha256"
	"crypto/subtle"
	"encoding/base64"
	"maps"
	"runtime"
	"sync"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nkeys"
	"golang.org/x/crypto/bcrypt"
)

// logins lets clients in, in place of nats-server's own check, which compares a password with its bcrypt hash each time and for all who
// come at once. [A node's restart brought all of its clients back together: their checks took the processors from the leader, nobody's
// ended within his patience, and everybody came again.]
//
// A hash is compared once for each password. What it said is kept, in a form that is of use to this process alone.
type logins struct {
	key  []byte        // of what is kept
	slot chan struct{} // bounds concurrent comparisons: the rest of the node has to go on meanwhile
	// inProcess does the same for HTTP callers. The gateway limits their failures, and the wrong
	// passwords of NATS clients must not delay their renewals.
	inProcess chan struct{}

	mu       sync.RWMutex
	users    map[string]login            // by name or public nkey
	accepted map[string]passwordDigest   // by name: what fits
	rejected map[passwordDigest]struct{} // what does not, of the last tries: clients go on trying
}

// passwordDigest stands for a hash and a password that was compared with it.
type passwordDigest [sha256.Size]byte

// maxCachedFailures bounds what strangers can have remembered by trying passwords.
const maxCachedFailures = 10_000

type login struct {
	server.User        // of one with an nkey: without a name
	inside      bool   // may come from inside this process alone
	nkey        string // public
}

func newLogins() *logins {
	key := make([]byte, sha256.Size)
	_, _ = rand.Read(key) // crypto/rand.Read never fails
	return &logins{key: key, accepted: make(map[string]passwordDigest), rejected: make(map[passwordDigest]struct{}),
		slot: make(chan struct{}, max(1, runtime.GOMAXPROCS(0)/2)), inProcess: make(chan struct{}, max(1, runtime.GOMAXPROCS(0)/4))}
}

// set takes the users of the options.
func (l *logins) set(opts *server.Options) {
	users := make(map[string]login)
	for _, u := range opts.Users {
		users[u.Username] = login{User: *u, inside: u.AllowedConnectionTypes != nil}
	}
	for _, u := range opts.Nkeys {
		users[u.Nkey] = login{User: server.User{Permissions: u.Permissions}, nkey: u.Nkey}
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.users = users
	maps.DeleteFunc(l.accepted, func(name string, _ passwordDigest) bool { _, known := users[name]; return !known })
}

// Check implements server.Authentication. The server also asks when its options change, about everybody who is connected.
func (l *logins) Check(c server.ClientAuthentication) bool {
	o := c.GetOpts()
	name := o.Nkey
	if name == "" {
		name = o.Username
	}
	l.mu.RLock()
	u, known := l.users[name]
	l.mu.RUnlock()
	inProcess, slot := false, l.slot
	if from := c.RemoteAddress(); from != nil && from.Network() == "pipe" {
		inProcess, slot = true, l.inProcess
	}
	switch {
	case !known, u.inside && !inProcess:
		return false
	case u.nkey != "":
		if !signed(u.nkey, c.GetNonce(), o.Sig) {
			return false
		}
	case o.Nkey != "" || !l.matches(&u.User, o.Password, slot):
		return false
	}
	c.RegisterUser(&u.User)
	return true
}

func signed(nkey string, nonce []byte, text string) bool {
	sig, err := base64.RawURLEncoding.DecodeString(text)
	if err != nil {
		if sig, err = base64.StdEncoding.DecodeString(text); err != nil {
			return false
		}
	}
	pub, err := nkeys.FromPublicKey(nkey)
	return err == nil && len(nonce) > 0 && pub.Verify(nonce, sig) == nil
}

func (l *logins) matches(u *server.User, password string, slot chan struct{}) bool {
	if _, err := bcrypt.Cost([]byte(u.Password)); err != nil {
		return subtle.ConstantTimeCompare([]byte(u.Password), []byte(password)) == 1
	}
	mac := hmac.New(sha256.New, l.key)
	_, _ = mac.Write([]byte(u.Password + "\x00" + password)) // a hash takes everything
	p := passwordDigest(mac.Sum(nil))
	if fits, known := l.compared(u.Username, p); known {
		return fits
	}
	slot <- struct{}{}
	defer func() { <-slot }()
	if fits, known := l.compared(u.Username, p); known { // while this one waited
		return fits
	}
	fits := bcrypt.CompareHashAndPassword([]byte(u.Password), []byte(password)) == nil
	l.mu.Lock()
	defer l.mu.Unlock()
	if fits {
		l.accepted[u.Username] = p
		return true
	}
	if len(l.rejected) >= maxCachedFailures {
		clear(l.rejected)
	}
	l.rejected[p] = struct{}{}
	return false
}

func (l *logins) compared(name string, p passwordDigest) (fits, known bool) {
	l.mu.RLock()
	defer l.mu.RUnlock()
	right, fits := l.accepted[name]
	fits = fits && hmac.Equal(right[:], p[:])
	_, wrong := l.rejected[p]
	return fits, fits || wrong
}
