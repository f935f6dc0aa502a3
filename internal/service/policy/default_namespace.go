package policy

import (
	"cmp"
	"fmt"
	"hash/fnv"
	"slices"

	"github.com/coordd/coordd/internal/machine"
)

// globalNamespace is the default of a user whose entry implies no other.
const globalNamespace = "default"

// User is the part of an entry in the users file that decides the user's default namespace.
type User struct {
	namespaces []string
	explicit   bool
	shown      machine.UserDefault // what the entry means without a record
}

// NewUser describes an entry. explicit is the value of default_namespace, or "".
func NewUser(namespaces []string, explicit string, admin bool) User {
	only := globalNamespace
	if len(namespaces) == 1 && namespaces[0] != "*" {
		only = namespaces[0]
	}
	h := fnv.New64a()
	h.Write(fmt.Appendln(nil, slices.Sorted(slices.Values(namespaces)), explicit, admin))
	shown := machine.UserDefault{HTTP: cmp.Or(explicit, only), NATS: cmp.Or(explicit, only), Entry: h.Sum64()}
	if admin { // its reads and forced releases over NATS have always gone there
		shown.NATS = cmp.Or(explicit, globalNamespace)
	}
	return User{namespaces, explicit != "", shown}
}

// Shown returns the default that a reader of the users file would expect.
func (u *User) Shown() machine.UserDefault { return u.shown }

// Default returns the default in force: the explicit one, or else the recorded one for as long as the
// user may use it.
func (u *User) Default(record machine.UserDefault) machine.UserDefault {
	d := u.shown
	if u.keeps(record.HTTP) {
		d.HTTP = record.HTTP
	}
	if u.keeps(record.NATS) {
		d.NATS = record.NATS
	}
	return d
}

func (u *User) keeps(ns string) bool {
	return !u.explicit && ns != "" && (slices.Contains(u.namespaces, ns) || slices.Contains(u.namespaces, "*"))
}

// RecordState describes how far a node can trust its copy of a user's record.
type RecordState struct {
	Held      bool // the upgrade is not finished, so no record exists
	CaughtUp  bool // a read barrier has passed since the node started
	Edited    bool // the user's entry has changed since the last barrier, or else since the start
	Alone     bool // the node has applied the whole of an intact log, and finds no leader
	Recording bool // a leader is about to record the users of a new file
}

// Resolve returns the result of Default for one protocol, and whether the node may act on it. A NATS
// client keeps its namespace for life, so a guess could give a lock two holders.
//
// A node without a leader trusts a record that was made for the same entry, so that lookups survive
// an outage. That result is wrong only if the node missed the whole finish of the upgrade, or both
// a move and the edit that restored the entry.
func (u *User) Resolve(record machine.UserDefault, st RecordState, overHTTP bool) (ns string, known bool) {
	d := u.Default(record)
	ns, shown, recorded := d.NATS, u.shown.NATS, record.NATS
	if overHTTP {
		ns, shown, recorded = d.HTTP, u.shown.HTTP, record.HTTP
	}
	noChoice := u.explicit || !slices.ContainsFunc(u.namespaces, func(other string) bool { return other != shown })
	switch {
	case st.Held:
		return ns, noChoice || !st.Edited && (st.CaughtUp || st.Alone)
	case record == machine.UserDefault{}: // the record should precede the user's first lock
		return ns, noChoice && !st.Recording
	case ns != recorded && u.keeps(ns): // this file is ahead of the quorum, or behind it
		return ns, noChoice
	}
	return ns, noChoice || !st.Edited && (st.CaughtUp || st.Alone && record.Entry == u.shown.Entry)
}

// MaxDefaultChanges limits the changes in one report, and in one entry.
const MaxDefaultChanges = 1000

// DefaultsReport has the changes that a member's users file requires, or none if the member is silent.
type DefaultsReport struct {
	Voter   bool
	Changes []machine.SetDefault
}

// AgreedDefaults returns the commands for the reports of all members. One member suffices for a user's
// first record, because clients may already use that member. Any other change needs a quorum of the
// voters, so that an outdated file on one member moves nothing.
func AgreedDefaults(records machine.UserDefaults, reports []DefaultsReport) (agreed []machine.Command) {
	var all []machine.SetDefault
	votes := make(map[machine.SetDefault]int)
	voters := 0
	for _, r := range reports {
		all = append(all, r.Changes...)
		if r.Voter {
			voters++
			for _, change := range r.Changes {
				votes[change]++
			}
		}
	}
	// If first records conflict, most voters keep their default. In a tie, a permission is probably being
	// added, and the file without it has the default.
	slices.SortStableFunc(all, func(a, b machine.SetDefault) int {
		return cmp.Or(votes[b]-votes[a], globals(a.To)-globals(b.To))
	})
	decided := make(map[string]bool)
	for _, change := range all {
		supported := change.From == machine.UserDefault{} || votes[change] > voters/2
		if supported && !decided[change.User] && change.From == records.Of(change.User) {
			decided[change.User] = true
			agreed = append(agreed, machine.Command{Kind: machine.KindSetDefault, Body: &change})
		}
	}
	return agreed[:min(len(agreed), MaxDefaultChanges)]
}

func globals(d machine.UserDefault) (n int) {
	for _, ns := range []string{d.HTTP, d.NATS} {
		if ns == globalNamespace {
			n++
		}
	}
	return n
}
