package node

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"github.com/coordd/coordd/pkg/raft"
)

const (
	// firstStartPatience is how long a first start waits for its members without a word in the log.
	firstStartPatience = 3 * time.Second
	// firstStartReminder is when the log says the same again.
	firstStartReminder = 10 * time.Minute
	// callersLimit bounds how many are remembered that this member turned away.
	callersLimit = 8
)

// Awaited is a member that a first start waits for.
type Awaited struct {
	ID      raft.MemberID
	Name    string
	Address string
	// Refusal is why the node at that address and this one do not take each other; empty: none is there, as far as is known.
	Refusal string
}

// FirstStart says what a first start waits for; empty: for nothing, or it is none. Everybody who tells an operator of it
// says it in these words.
func (s *Status) FirstStart() string {
	if len(s.Awaited) == 0 {
		return ""
	}
	var names, more []string
	for _, a := range s.Awaited {
		names = append(names, cmp.Or(a.Name, a.ID.String()))
		if a.Refusal != "" {
			more = append(more, "at "+a.Address+": "+a.Refusal)
		}
	}
	text := "the first start needs every member of --peers once: " + listed(names)
	for _, why := range append(more, s.strangers...) {
		text += "; " + why
	}
	return text
}

// listed says of names that they are missing.
func listed(names []string) string {
	last := len(names) - 1
	if last == 0 {
		return names[0] + " is missing"
	}
	return strings.Join(names[:last], ", ") + " and " + names[last] + " are missing"
}

// explain adds to the members that are waited for what handshakes told of them, and returns who else calls in vain: the
// missing one, perhaps, under another name or address. It returns nobody where they told that the cluster has begun: then
// this member's directory is another one than it had, and no start of a member helps.
func (h *handshakes) explain(awaited []Awaited, now time.Duration) (members []Awaited, strangers []string) {
	if len(awaited) == 0 {
		return nil, nil
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	members = slices.Clone(awaited)
	for i := range members {
		m := &members[i]
		call, ok := h.called[m.ID]
		if !ok || now-call.at >= refusalLasts {
			continue
		}
		if call.HasBegun() {
			return nil, nil
		}
		m.Refusal = call.Text
	}
	for _, c := range h.callers {
		switch {
		case now-c.at >= refusalLasts:
		case !c.Cluster.IsZero():
			return nil, nil
		case !slices.ContainsFunc(members, func(m Awaited) bool { return m.Refusal != "" && m.Address == c.Address }):
			strangers = append(strangers, label(c.Identity)+" calls from "+c.Address+": "+c.Text)
		}
	}
	slices.Sort(strangers)
	return members, strangers
}

// awaitedOf lists members of a configuration.
func awaitedOf(ids []raft.MemberID, c *raft.Configuration) (out []Awaited) {
	for _, id := range ids {
		m, _ := c.Member(id)
		out = append(out, Awaited{ID: id, Name: m.Name, Address: m.Address})
	}
	slices.SortFunc(out, func(a, b Awaited) int { return strings.Compare(a.Name, b.Name) })
	return out
}

// firstStart follows what the log was told of a first start.
type firstStart struct {
	since time.Duration // the first look at which somebody was missing
	waits bool
	told  string
	at    time.Duration // of what was told
}

// tell logs once who is missing, again when that changes, and when nobody is any more.
func (f *firstStart) tell(n *Node, s *Status, now time.Duration) {
	text := s.FirstStart()
	switch {
	case text == "":
		if f.told != "" {
			n.cfg.Logger.Info("the first start waits for nobody any more")
		}
		*f = firstStart{}
	case !f.waits:
		f.waits, f.since = true, now
	case now-f.since < firstStartPatience, now-f.at < firstStartPatience && f.told != "":
	case text != f.told || now-f.at >= firstStartReminder:
		f.told, f.at = text, now
		n.cfg.Logger.Warn(text)
	}
}
