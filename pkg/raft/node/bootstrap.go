package node

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"github.com/coordd/coordd/internal/raft/remedy"
	"github.com/coordd/coordd/pkg/raft"
)

const (
	// bootstrapLogDelay is how long bootstrap waits for missing members before logging a warning.
	bootstrapLogDelay = 3 * time.Second
	// bootstrapLogInterval is the interval at which an unchanged warning is repeated.
	bootstrapLogInterval = 10 * time.Minute
	// maxInboundRejections limits the number of rejected inbound handshakes that are recorded.
	maxInboundRejections = 8
)

// Awaited describes a member that bootstrap is waiting for.
type Awaited struct {
	ID      raft.MemberID
	Name    string
	Address string
	// Refusal is the reason why the handshake with the node at Address was rejected. It is empty if
	// no node has been detected at that address.
	Refusal string
}

// FirstStart returns a description of what bootstrap is waiting for, or "" if the node is not
// waiting to bootstrap. All operator-facing output uses this text.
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
	text := "bootstrap requires all members in node.Config.Members: " + describeMissing(names)
	for _, reason := range append(more, s.unknownPeers...) {
		text += "; " + reason
	}
	return text
}

// describeMissing formats names as "a, b and c are missing".
func describeMissing(names []string) string {
	last := len(names) - 1
	if last == 0 {
		return names[0] + " is missing"
	}
	return strings.Join(names[:last], ", ") + " and " + names[last] + " are missing"
}

// explain annotates the awaited members with handshake rejections. It also describes other rejected
// nodes, because one of them may be a missing member under a different name or address. It returns
// nil if a handshake shows that the cluster already exists. In that case this member's data
// directory was replaced, and starting other members would not help.
func (h *rejectionLog) explain(awaited []Awaited, now time.Duration) (members []Awaited, unknown []string) {
	if len(awaited) == 0 {
		return nil, nil
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	members = slices.Clone(awaited)
	for i := range members {
		m := &members[i]
		call, ok := h.outbound[m.ID]
		if !ok || now-call.at >= rejectionTTL {
			continue
		}
		if call.HasBegun() {
			return nil, nil
		}
		m.Refusal = remedy.ForLibrary(call.Text)
	}
	for _, c := range h.inbound {
		switch {
		case now-c.at >= rejectionTTL:
		case !c.Cluster.IsZero():
			return nil, nil
		case !slices.ContainsFunc(members, func(m Awaited) bool { return m.Refusal != "" && m.Address == c.Address }):
			unknown = append(unknown, label(c.Identity)+" connected from "+c.Address+": "+remedy.ForLibrary(c.Text))
		}
	}
	slices.Sort(unknown)
	return members, unknown
}

// awaitedOf returns the given members of c, sorted by name.
func awaitedOf(ids []raft.MemberID, c *raft.Configuration) (out []Awaited) {
	for _, id := range ids {
		m, _ := c.Member(id)
		out = append(out, Awaited{ID: id, Name: m.Name, Address: m.Address})
	}
	slices.SortFunc(out, func(a, b Awaited) int { return strings.Compare(a.Name, b.Name) })
	return out
}

// bootstrapLog tracks what the node has logged about members that are missing during bootstrap.
type bootstrapLog struct {
	since      time.Duration // when a member was first found missing
	waiting    bool
	lastLogged string
	at         time.Duration // when lastLogged was logged
}

// report logs the missing members initially and whenever the list changes. It also logs when
// bootstrap stops waiting.
func (f *bootstrapLog) report(n *Node, s *Status, now time.Duration) {
	text := s.FirstStart()
	switch {
	case text == "":
		if f.lastLogged != "" {
			n.cfg.Logger.Info("no longer waiting for members to bootstrap")
		}
		*f = bootstrapLog{}
	case !f.waiting:
		f.waiting = true
		f.since = now
	case now-f.since < bootstrapLogDelay, now-f.at < bootstrapLogDelay && f.lastLogged != "":
	case text != f.lastLogged || now-f.at >= bootstrapLogInterval:
		f.lastLogged = text
		f.at = now
		n.cfg.Logger.Warn(text)
	}
}
