package coorddtest

import (
	"encoding/base64"
	"strconv"
	"strings"

	"github.com/nats-io/nats.go"
	"google.golang.org/protobuf/proto"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/protocol/verb"
)

// Request describes a client's request to a [Match].
type Request struct {
	// Verb is the verb in the request's subject, such as lock.acquire, or "batch" for a batch.
	Verb string
	// Commands holds the request's single command, or all commands of a batch.
	Commands []Command

	session uint64
}

// Command is one command in a [Request].
type Command struct {
	Verb string // for example lock.acquire or session.keepalive
	Name string // lock, election, sequence or pool name; empty if the verb has none
}

// Match reports whether a fault applies to a request.
type Match func(Request) bool

// Verb matches requests that contain a command with the given verb, alone or in a batch.
func Verb(verb string) Match {
	return func(q Request) bool {
		for _, c := range q.Commands {
			if c.Verb == verb {
				return true
			}
		}
		return false
	}
}

// Named matches requests that contain a command for the given name.
func Named(name string) Match {
	return func(q Request) bool {
		for _, c := range q.Commands {
			if c.Name == name {
				return true
			}
		}
		return false
	}
}

// rule is a fault to inject into upcoming requests that satisfy all of its matchers.
type rule struct {
	remaining       int
	matches         []Match
	drop, duplicate bool
}

func (u *rule) applies(q Request) bool {
	for _, m := range u.matches {
		if !m(q) {
			return false
		}
	}
	return u.remaining > 0
}

// applyRulesLocked applies the oldest matching rule of each kind to a request.
func (r *relay) applyRulesLocked(q Request) (drop, duplicate bool) {
	kept := r.rules[:0]
	for _, u := range r.rules {
		if (u.drop && !drop || u.duplicate && !duplicate) && u.applies(q) {
			u.remaining--
			drop = drop || u.drop
			duplicate = duplicate || u.duplicate
		}
		if u.remaining > 0 {
			kept = append(kept, u)
		}
	}
	r.rules = kept
	return drop, duplicate
}

func (r *relay) add(u *rule) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.rules = append(r.rules, u)
}

// splitVerb splits the tokens after a subject's namespace into a verb and an encoded name. The verb
// is nil if it is not in the verb table.
func splitVerb(tokens []string) (*verb.Spec, string) {
	for n := range tokens {
		if v := verb.Lookup(strings.Join(tokens[:n+1], ".")); v != nil {
			return v, strings.Join(tokens[n+1:], ".")
		}
	}
	return nil, ""
}

// requestOf parses a message to the service. It returns false if the subject has no client verb.
func requestOf(m *nats.Msg) (q Request, ok bool) {
	tokens := strings.Split(m.Subject, ".") // coord, v1, the namespace, then verb and name
	if len(tokens) < 4 || tokens[1] != "v1" {
		return Request{Verb: m.Subject}, false
	}
	v, name := splitVerb(tokens[3:])
	if v == nil {
		return Request{Verb: strings.Join(tokens[3:], ".")}, false
	}
	if v.Scope == verb.AnyNode { // match follower reads by their base verb
		v = v.Base
	}
	q.Verb = v.Name
	if coded, is := strings.CutPrefix(name, "~"); is {
		if raw, err := base64.RawURLEncoding.DecodeString(coded); err == nil {
			name = string(raw)
		}
	}
	var batch coorddv1.BatchRequest
	if q.Verb == verb.Batch.Name && proto.Unmarshal(m.Data, &batch) == nil {
		q.session = batch.GetSession()
		for _, c := range batch.GetCommands() {
			q.Commands = append(q.Commands, Command{Verb: c.GetVerb(), Name: c.GetName()})
		}
		return q, true
	}
	q.Commands = []Command{{Verb: q.Verb, Name: name}}
	q.session = sessionOf(v, m.Data)
	return q, true
}

// sessionOf returns the session ID in a request, or 0. The session is the first field of every
// command.
func sessionOf(v *verb.Spec, body []byte) uint64 {
	if v.Session == verb.None || v.Session == verb.Opens {
		return 0
	}
	var k coorddv1.SessionKeepaliveRequest
	if proto.Unmarshal(body, &k) != nil {
		return 0
	}
	return k.GetSession()
}

// filterPartitionedLocked filters the traffic of partitioned sessions out of a request. In a batch
// of keepalives it corrupts their secrets, so the service rejects those keepalives and still
// processes the others.
func (r *relay) filterPartitionedLocked(q Request, body []byte) (filtered []byte, pass bool) {
	if r.partitioned[q.session] {
		return nil, false
	}
	if q.Verb != verb.Batch.Name || q.session != 0 {
		return body, true
	}
	var batch coorddv1.BatchRequest
	if proto.Unmarshal(body, &batch) != nil {
		return body, true
	}
	for _, c := range batch.GetCommands() {
		var k coorddv1.SessionKeepaliveRequest
		if proto.Unmarshal(c.GetRaw(), &k) != nil || !r.partitioned[k.GetSession()] {
			continue
		}
		k.Secret = []byte("cut off by session " + strconv.FormatUint(k.GetSession(), 10))
		if raw, err := proto.Marshal(&k); err == nil {
			c.Raw = raw
		}
	}
	if changed, err := proto.Marshal(&batch); err == nil {
		return changed, true
	}
	return body, true
}
