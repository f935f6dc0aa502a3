package natsserver

import (
	"cmp"
	"crypto/hmac"
	"crypto/rand"
	"crypto/sha256"
	"crypto/subtle"
	"encoding/base64"
	"maps"
	"runtime"
	"strings"
	"sync"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nkeys"
	"golang.org/x/crypto/bcrypt"

	"github.com/coordd/coordd/internal/natsserver/certlogin"
)

// logins authenticates clients. It replaces nats-server's own check, which runs bcrypt for every
// connection without a concurrency limit. When all clients of a restarted node reconnect together,
// those checks starve the leader of CPU, time out, and trigger more reconnects.
//
// Each password is compared with its hash only once. The result is cached under an HMAC whose key
// exists only in this process.
type logins struct {
	key  []byte // HMAC key of the cache
	slot *slots // limits concurrent comparisons, to leave CPU for the rest of the node
	// inProcess is a separate limit for HTTP callers, so that failed NATS client logins cannot
	// delay their renewals. The gateway already limits failed HTTP logins.
	inProcess *slots

	trust     func() *certlogin.Trust // nil without TLS
	deadlines *sync.Map               // certificate expiry by connection ID
	log       *logBridge
	shares    *clientShares
	loggedIn  func(user string, conn uint64) // may be nil

	mu         sync.RWMutex
	users      map[string]login            // by name or public NKey
	userByName map[string]string           // user by certificate name
	accepted   map[string]passwordDigest   // correct password by user name
	rejected   map[passwordDigest]struct{} // recent wrong passwords, because clients retry
}

// passwordDigest identifies a (bcrypt hash, password) pair.
type passwordDigest [sha256.Size]byte

// maxCachedFailures limits the memory that unauthenticated clients can consume with wrong
// passwords.
const maxCachedFailures = 10_000

type login struct {
	server.User   // Username is empty for an NKey user
	inProcessOnly bool
	certificate   bool   // network clients log in with a certificate
	nkey          string // public key
	tenant        string // the user's namespaces
}

func newLogins() *logins {
	key := make([]byte, sha256.Size)
	_, _ = rand.Read(key) // crypto/rand.Read never fails
	return &logins{
		key:       key,
		deadlines: new(sync.Map),
		shares:    newClientShares(0),
		accepted:  make(map[string]passwordDigest),
		rejected:  make(map[passwordDigest]struct{}),
		slot:      newSlots(runtime.GOMAXPROCS(0) / 2),
		inProcess: newSlots(runtime.GOMAXPROCS(0) / 4),
	}
}

// set replaces the users with those in opts, to which a has been applied.
func (l *logins) set(opts *server.Options, a *Access) {
	users := make(map[string]login)
	for _, u := range opts.Users {
		users[u.Username] = login{User: *u, inProcessOnly: u.AllowedConnectionTypes != nil}
	}
	for _, u := range opts.Nkeys {
		users[u.Nkey] = login{User: server.User{Permissions: u.Permissions}, nkey: u.Nkey}
	}
	userByName := make(map[string]string)
	for _, u := range a.Users {
		for _, name := range u.CertificateNames {
			userByName[name] = u.Name
			users[u.Name] = login{User: users[u.Name].User, certificate: true}
		}
		id := cmp.Or(u.NKey, u.Name)
		own := users[id]
		own.tenant = strings.Join(u.Reads.Namespaces, ",")
		users[id] = own
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.users = users
	l.userByName = userByName
	maps.DeleteFunc(l.accepted, func(name string, _ passwordDigest) bool { _, known := users[name]; return !known })
}

// Check implements server.Authentication. The server also calls it for every connected client when
// its options are reloaded.
func (l *logins) Check(c server.ClientAuthentication) bool {
	o := c.GetOpts()
	name := o.Nkey
	if name == "" {
		name = o.Username
	}
	if name == "" {
		// The server accepts nothing from this connection before a login, which gets its own check.
		return calledByReload()
	}
	l.mu.RLock()
	u, known := l.users[name]
	l.mu.RUnlock()
	inProcess, slot := false, l.slot
	// RemoteAddress also waits until the server has decoded a login that arrives during a reload.
	if from := c.RemoteAddress(); from != nil && from.Network() == "pipe" {
		inProcess, slot = true, l.inProcess
	}
	switch {
	case !known, u.inProcessOnly && !inProcess:
		return false
	case u.certificate && !inProcess: // in process, the password is the process secret
		if err := l.checkCertificate(c, &u.User); err != nil {
			l.log.limiter.log("certificate", l.log.out.Warn, "certificate login failed", "user", name, "error", err)
			return false
		}
	case u.nkey != "":
		if !signed(u.nkey, c.GetNonce(), o.Sig) {
			return false
		}
	case o.Nkey != "" || !l.matches(&u.User, o.Password, slot):
		return false
	}
	c.RegisterUser(&u.User)
	if inProcess {
		u.tenant = inProcessTenant
	} else if l.loggedIn != nil {
		l.loggedIn(name, c.GetID())
	}
	l.shares.add(c.GetID(), u.tenant)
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

func (l *logins) matches(u *server.User, password string, slot *slots) bool {
	if _, err := bcrypt.Cost([]byte(u.Password)); err != nil {
		return subtle.ConstantTimeCompare([]byte(u.Password), []byte(password)) == 1
	}
	mac := hmac.New(sha256.New, l.key)
	_, _ = mac.Write([]byte(u.Password + "\x00" + password)) // hash writes never fail
	p := passwordDigest(mac.Sum(nil))
	if valid, known := l.cachedResult(u.Username, p); known {
		return valid
	}
	slot.acquire()
	defer slot.release()
	// Another call cached the result while this one waited.
	if valid, known := l.cachedResult(u.Username, p); known {
		return valid
	}
	valid := bcrypt.CompareHashAndPassword([]byte(u.Password), []byte(password)) == nil
	l.mu.Lock()
	defer l.mu.Unlock()
	if valid {
		l.accepted[u.Username] = p
		return true
	}
	if len(l.rejected) >= maxCachedFailures {
		clear(l.rejected)
	}
	l.rejected[p] = struct{}{}
	return false
}

func (l *logins) cachedResult(name string, p passwordDigest) (valid, known bool) {
	l.mu.RLock()
	defer l.mu.RUnlock()
	accepted, valid := l.accepted[name]
	valid = valid && hmac.Equal(accepted[:], p[:])
	_, wrong := l.rejected[p]
	return valid, valid || wrong
}
