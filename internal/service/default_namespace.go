package service

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/coordd/coordd/internal/machine"
	"github.com/coordd/coordd/internal/natsserver"
	"github.com/coordd/coordd/internal/protocol/natsconn"
	"github.com/coordd/coordd/internal/protocol/version"
	"github.com/coordd/coordd/internal/service/policy"
)

const (
	// defaultsWait is how long a node waits for a leader, or for the first record of a user, before it
	// uses what it has.
	defaultsWait = 2 * time.Second
	// maxNamespaceWarnings limits the users that a status names.
	maxNamespaceWarnings = 20
)

// userDefaults is the node's part in the default namespaces; see policy.User.
type userDefaults struct {
	mu          sync.Mutex
	file        *usersFile
	confirmed   atomic.Uint64 // number of the last file that preceded a read barrier
	confirmedAt atomic.Int64  // time of that barrier since the start
}

// usersFile is an immutable version of the users file.
type usersFile struct {
	source *natsserver.Access
	number uint64   // 1 at the start
	names  []string // sorted
	users  map[string]*fileUser
}

type fileUser struct {
	policy.User
	readsAll bool
	since    uint64 // number of the file in which the entry last changed
}

// usersFile returns the file that is in force in the NATS server.
func (s *Service) usersFile() *usersFile {
	d := &s.defaults
	d.mu.Lock()
	defer d.mu.Unlock()
	old := d.file
	if s.cfg.Access == nil || s.cfg.Access() == old.source {
		return old
	}
	f := &usersFile{source: s.cfg.Access(), number: old.number + 1, users: map[string]*fileUser{}}
	for _, entry := range f.source.Users {
		if entry.InProcessOnly {
			continue
		}
		name := cmp.Or(entry.Name, entry.NKey)
		readsAll := slices.Contains(entry.Reads.Namespaces, "*")
		u := &fileUser{policy.NewUser(entry.Namespaces, entry.DefaultNamespace, readsAll), readsAll, f.number}
		if before := old.users[name]; before != nil {
			if before.Shown() == u.Shown() {
				u.since = before.since
			}
			record := s.sm.UserDefaults().Of(name)
			s.warnOfMove(name, before.Default(record), u.Default(record))
		}
		f.users[name] = u
	}
	f.names = slices.Sorted(maps.Keys(f.users))
	d.file = f
	notify(s.sm.defaultsChanged)
	return f
}

// UsersReloaded applies a new result of Config.Access without waiting for a request.
func (s *Service) UsersReloaded() { s.usersFile() }

// warnOfMove reports a user whose clients may now be split between two namespaces, where their locks
// do not exclude each other.
func (s *Service) warnOfMove(user string, from, to machine.UserDefault) {
	if from.HTTP != "" && describeDefault(from) != describeDefault(to) {
		s.cfg.Logger.Warn("the default namespace of a user has changed, but running Go clients and commands keep "+
			"the old one; set the namespace explicitly in all of the user's clients",
			"user", user, "old", describeDefault(from), "new", describeDefault(to))
	}
}

func describeDefault(d machine.UserDefault) string {
	if d.HTTP == d.NATS {
		return d.HTTP
	}
	return d.HTTP + " over HTTP and " + d.NATS + " over NATS"
}

// DefaultNamespace returns the namespace of a user's requests that select none. If known is false, ns
// is a guess, and the caller should retry. DefaultNamespace does not block.
func (s *Service) DefaultNamespace(user string, overHTTP bool) (ns string, known bool) {
	f := s.usersFile()
	u := f.users[user]
	if u == nil {
		return natsconn.DefaultNamespace, true
	}
	confirmed := s.defaults.confirmed.Load() // before the state that it vouches for
	st := policy.RecordState{CaughtUp: confirmed > 0, Edited: u.since > max(confirmed, 1)}
	st.Alone = !st.CaughtUp && s.isAlone()
	age := time.Since(s.started) - time.Duration(s.defaults.confirmedAt.Load())
	st.Recording = (confirmed < u.since || age < defaultsWait) && s.HasLeader()
	if s.sm.version.Load() < version.V060 {
		limit := s.node.LowestVersion() // a new cluster has none at first, and then finishes by itself
		st.Held = limit < version.V060 && (limit != 0 || !st.Recording)
	}
	return u.Resolve(s.sm.UserDefaults().Of(user), st, overHTTP)
}

// isAlone computes policy.RecordState.Alone.
func (s *Service) isAlone() bool {
	st := s.node.Status()
	silence, _ := s.LeaderContact()
	intact := !st.Blank && !st.Recovering && st.Joining == "" && s.node.LowestVersion() != 0
	return intact && st.Applied >= st.Commit && silence > defaultsWait+s.cfg.ElectionTimeoutMax
}

// namespaceWarnings describes the users whose default this node's file does not show. Only the owner
// of a private inbox can read a response, so reply decides which names the caller may see.
func (s *Service) namespaceWarnings(reply string) (warnings []string) {
	f := s.usersFile()
	caller, _, _ := strings.Cut(strings.TrimPrefix(reply, natsserver.InboxPrefix("")), ".")
	seesAll := f.users[caller] != nil && f.users[caller].readsAll
	records := s.sm.UserDefaults()
	unnamed := 0
	for _, name := range f.names {
		u, record := f.users[name], records.Of(name)
		recorded, shown := describeDefault(record), describeDefault(u.Shown())
		used := describeDefault(u.Default(record))
		switch {
		case recorded == "" || recorded == shown:
		case !seesAll && name != caller, len(warnings) == maxNamespaceWarnings:
			unnamed++
		case used != recorded:
			warnings = append(warnings, fmt.Sprintf("the users file of %s gives user %s the default namespace %s, "+
				"but the cluster has recorded %s", s.cfg.Name, name, used, recorded))
		case record.HTTP != record.NATS:
			warnings = append(warnings, fmt.Sprintf("user %s keeps the default namespace %s, so set the namespace "+
				"in its clients before you add default_namespace, which applies to both", name, used))
		default:
			warnings = append(warnings, fmt.Sprintf("user %s keeps a default namespace that the users file does not show, "+
				"so add `default_namespace: %s`", name, used))
		}
	}
	if unnamed > 0 {
		warnings = append(warnings, fmt.Sprintf("the users file does not show the default namespace of other users (%d); "+
			"an admin sees the first %d", unnamed, maxNamespaceWarnings))
	}
	return warnings
}
