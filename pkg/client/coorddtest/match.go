package coorddtest

import (
	"encoding/base64"
	"strconv"
	"strings"

	"github.com/nats-io/nats.go"
	"google.golang.org/protobuf/proto"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/verb"
)

// Request is a client's message to the service, as far as a [Match] may want to see it.
type Request struct {
	// Verb is the verb of its subject, such as lock.acquire; batch for several commands together.
	Verb string
	// Commands are what it asks for: one, or those of a batch.
	Commands []Command

	session uint64
}

// Command is one command of a request.
type Command struct {
	Verb string // lock.acquire, session.keepalive, …
	Name string // of the lock, election, sequence, pool; "" for verbs without
}

// Match says whether a request is meant.
type Match func(Request) bool

// Verb matches requests that hold a command with the verb, in a batch or alone.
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

// Named matches requests that hold a command for the name.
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

// rule is what happens to the next so many requests that all of its matches mean.
type rule struct {
	left        int
	matches     []Match
	drop, twice bool
}

func (u *rule) applies(q Request) bool {
	for _, m := range u.matches {
		if !m(q) {
			return false
		}
	}
	return u.left > 0
}

// fateLocked applies the oldest rule of each kind that means the request.
func (r *relay) fateLocked(q Request) (drop, twice bool) {
	kept := r.rules[:0]
	for _, u := range r.rules {
		if (u.drop && !drop || u.twice && !twice) && u.applies(q) {
			u.left--
			drop, twice = drop || u.drop, twice || u.twice
		}
		if u.left > 0 {
			kept = append(kept, u)
		}
	}
	r.rules = kept
	return drop, twice
}

func (r *relay) add(u *rule) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.rules = append(r.rules, u)
}

// splitVerb splits the tokens after a subject's namespace into a verb and an encoded name. The verb
// is nil if the table does not have it.
func splitVerb(tokens []string) (*verb.Spec, string) {
	for n := range tokens {
		if v := verb.Lookup(strings.Join(tokens[:n+1], ".")); v != nil {
			return v, strings.Join(tokens[n+1:], ".")
		}
	}
	return nil, ""
}

// requestOf parses a message to the service, and returns false unless it has a client's verb.
func requestOf(m *nats.Msg) (q Request, ok bool) {
	tokens := strings.Split(m.Subject, ".") // coord, v1, the namespace, then verb and name
	if len(tokens) < 4 || tokens[1] != "v1" {
		return Request{Verb: m.Subject}, false
	}
	v, name := splitVerb(tokens[3:])
	if v == nil {
		return Request{Verb: strings.Join(tokens[3:], ".")}, false
	}
	if v.Scope == verb.AnyNode { // rules match a read wherever it is sent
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

// sessionOf returns the session that a request names, or 0. The session is the first field of every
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

// withoutCutLocked takes what belongs to sessions that are cut off out of a request. A keepalive among those of other
// sessions loses its secret, which has it refused and the others answered.
func (r *relay) withoutCutLocked(q Request, body []byte) (left []byte, pass bool) {
	if r.cut[q.session] {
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
		if proto.Unmarshal(c.GetRaw(), &k) != nil || !r.cut[k.GetSession()] {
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
