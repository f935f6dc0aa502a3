package datadir

import (
	"cmp"
	"math"
	"math/rand/v2"

	"github.com/coordd/coordd/internal/machine"
)

const (
	// lowestChosenDomain is above the domains of new clusters. MariaDB accepts all UUIDs from here
	// on, and the Python and JavaScript clients recognize a restored cluster by such a domain.
	lowestChosenDomain = 1 << 15
	// The longest period is a prime, so that restores on a daily or weekly schedule do not fall
	// into a short cycle.
	longestDomainPeriod  = 4093
	shortestDomainPeriod = 255
)

// newRenewal returns the identity of a new cluster. given is the value of --domain, or 0 for none.
func newRenewal(given, old uint16, second int64) machine.Renewal {
	return machine.Renewal{
		Domain:       cmp.Or(given, chooseDomain(old, second)),
		Second:       second,
		SequenceBase: rand.Uint32N(machine.SequenceBases),
	}
}

// chooseDomain returns the ID domain for a restore or recovery without --domain, or 0 if old is the
// highest domain.
//
// Nothing records the domains of other restores, so the clock separates them, as it does for fencing
// tokens: the result is the first candidate that equals the second modulo a period. Two restores
// within one period therefore differ, even from different backups. The period shrinks near the end
// of the range, to leave room for further restores.
func chooseDomain(old uint16, second int64) uint16 {
	first := max(int64(old)+1, lowestChosenDomain)
	left := math.MaxUint16 - first + 1
	if left == 0 {
		return 0
	}
	period := int64(longestDomainPeriod)
	for period > shortestDomainPeriod && 4*period > left {
		period /= 2
	}
	period = min(period, left)
	offset := (second - first) % period
	if offset < 0 {
		offset += period
	}
	return uint16(first + offset)
}

// matchesDomain reports whether a restore with the given --domain, or 0 for none, can turn the domain
// old into stored.
func matchesDomain(given, old, stored uint16) bool {
	if given != 0 {
		return stored == given
	}
	return stored > old && stored >= lowestChosenDomain
}
