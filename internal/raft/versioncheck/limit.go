package versioncheck

import (
	"fmt"
	"slices"

	"github.com/coordd/coordd/pkg/raft"
)

// The version limit is the lowest version in the members' records; see [Lowest]. By default, a
// record follows its node's program. A cluster that holds its limit records [Held] instead, which
// keeps the version of the previous release until [Finish] raises it.
//
// The limit has no field of its own, because it must survive under a leader of an earlier release.
// Such a leader drops what it does not know, and raises the configuration's version as soon as all
// records allow it.

// Held returns the version to record for a member whose program supports the given version. A
// recorded version never rises, and a new member inherits the limit. In a new cluster, which has no
// limit yet, the result is the supported version.
func Held(conf *raft.Configuration, id raft.MemberID, supported uint32) uint32 {
	if m, _ := conf.Member(id); m.Version != 0 {
		return min(m.Version, supported)
	}
	for i := range conf.Members {
		if conf.Members[i].Version != 0 {
			return Lowest(supported, conf.Members)
		}
	}
	if conf.Version != 0 { // a restored cluster
		return min(conf.Version, supported)
	}
	return supported
}

// Keep amends next, a change of conf, so that no membership change raises the limit. supported is the
// version of the leader's program. After an upgrade from mixed releases, a single record may hold the
// limit, so the other records must take over before that record is removed or reset.
func Keep(conf *raft.Configuration, next raft.Configuration, supported uint32) raft.Configuration {
	limit := Lowest(supported, next.Members)
	// All members once supported conf.Version, so the limit may return to that version.
	allowed := max(Lowest(supported, conf.Members), conf.Version)
	rises := limit > allowed && dropsVersion(conf, &next)
	if rises {
		limit = allowed
	}
	next = next.Clone()
	for i := range next.Members {
		// A record has the supported version below the limit only after a bootstrap with mixed
		// releases. An old leader would not amend the removal of the last old member.
		if m := &next.Members[i]; rises || m.Version == supported {
			m.Version = min(m.Version, limit)
		}
	}
	return next
}

// dropsVersion reports whether next removes or resets a recorded version.
func dropsVersion(conf, next *raft.Configuration) bool {
	return slices.ContainsFunc(conf.Members, func(before raft.Member) bool {
		after, _ := next.Member(before.ID)
		return before.Version != 0 && after.Version == 0
	})
}

// MustConfirm reports whether a member must confirm its program before an upgrade can finish. Only a
// learner that has never started is exempt, because [Admit] checks that learner later.
func MustConfirm(m *raft.Member) bool {
	return !m.Learner || m.Version != 0 || !m.Incarnation.IsZero()
}

// Finish raises the version limit. Every member of confirmed for which [MustConfirm] is true must
// have confirmed that it supports the version. Finish fails if conf has any other such member.
func Finish(conf raft.Configuration, confirmed *raft.Configuration, version uint32) (raft.Configuration, error) {
	next := conf.Clone()
	next.Version = max(next.Version, version)
	for i := range next.Members {
		m := &next.Members[i]
		if !MustConfirm(m) {
			continue
		}
		before, listed := confirmed.Member(m.ID)
		if !listed || !MustConfirm(&before) || before.Incarnation != m.Incarnation || before.Version != m.Version {
			return conf, fmt.Errorf("%w: member %s changed during the version check", raft.ErrChangePending, m.Name)
		}
		m.Version = max(m.Version, version)
	}
	return next, nil
}
