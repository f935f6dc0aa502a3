package policy

import "github.com/coordd/coordd/internal/protocol/version"

// UpgradeState is the progress of the upgrade to this release. Finishing has two steps. A
// configuration change raises the version limit. KindFinishUpgrade then raises the version of the
// state, after which earlier releases reject the data.
//
// The missing step of UpgradeRaised and UpgradeLowered may belong to the finish of an earlier release.
// The leader then completes only that finish, and the state becomes UpgradeHeld.
type UpgradeState uint8

const (
	// UpgradeUnknown means that the node does not know the version limit yet.
	UpgradeUnknown UpgradeState = iota
	// UpgradeHeld means that the cluster can return to an earlier release. Only an operator ends
	// this state.
	UpgradeHeld
	// UpgradeRaised means that the second step is missing, as in a new cluster or after a leader
	// change. The leader proposes that step.
	UpgradeRaised
	// UpgradeLowered means that an earlier release recorded its version as the leader, before it
	// rejected the finished data. The leader repeats the first step.
	UpgradeLowered
	// UpgradeFinished means that both steps are complete.
	UpgradeFinished
)

// Upgrade returns the state of the upgrade, given the version limit and the version of the state.
// reached is the version of the earliest release to which the cluster can return.
func Upgrade(limit, applied uint32) (state UpgradeState, reached uint32) {
	limit = min(limit, version.Current)
	switch {
	case limit == 0 && applied < version.Current:
		return UpgradeUnknown, 0
	case limit >= version.V050 && applied < limit:
		return UpgradeRaised, limit
	case applied >= version.V050 && limit < applied:
		return UpgradeLowered, applied
	case limit == version.Current:
		return UpgradeFinished, limit
	}
	return UpgradeHeld, limit
}

// LeaderCompletes reports whether the leader must perform a step without an operator.
func (s UpgradeState) LeaderCompletes() bool { return s == UpgradeRaised || s == UpgradeLowered }
