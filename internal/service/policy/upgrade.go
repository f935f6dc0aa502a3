package policy

import "github.com/coordd/coordd/internal/machine"

// UpgradeState is the progress of the upgrade to this release. Finishing has two steps. A
// configuration change raises the version limit. KindFinishUpgrade then raises the version of the
// state, after which earlier releases reject the data.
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
func Upgrade(limit, applied uint32) UpgradeState {
	raised := limit >= machine.FinishedVersion
	recorded := applied >= machine.FinishedVersion
	switch {
	case raised && recorded:
		return UpgradeFinished
	case raised:
		return UpgradeRaised
	case recorded:
		return UpgradeLowered
	case limit == 0:
		return UpgradeUnknown
	}
	return UpgradeHeld
}

// LeaderCompletes reports whether the leader must finish the upgrade without an operator.
func (s UpgradeState) LeaderCompletes() bool { return s == UpgradeRaised || s == UpgradeLowered }
