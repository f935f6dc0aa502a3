package policy

import (
	"testing"

	"github.com/coordd/coordd/internal/protocol/version"
)

func TestUpgradeNeverGoesBeyondTheOperatorsFinish(t *testing.T) {
	t.Parallel()
	for _, test := range []struct {
		limit, applied uint32
		state          UpgradeState
		reached        uint32
	}{
		{0, 0, UpgradeUnknown, 0},
		{0, version.V050, UpgradeUnknown, 0},
		{version.V040, version.V010, UpgradeHeld, version.V040},
		{version.V050, version.V040, UpgradeRaised, version.V050},
		{version.V040, version.V050, UpgradeLowered, version.V050},
		{version.V050, version.V050, UpgradeHeld, version.V050},
		{version.Current, version.V050, UpgradeRaised, version.Current},
		{version.V050, version.Current, UpgradeLowered, version.Current},
		{version.Current, version.Current, UpgradeFinished, version.Current},
		{version.Current + 1, version.Current, UpgradeFinished, version.Current},
	} {
		if state, reached := Upgrade(test.limit, test.applied); state != test.state || reached != test.reached {
			t.Errorf("Upgrade(%d, %d) returned state %d and version %d, want %d and %d",
				test.limit, test.applied, state, reached, test.state, test.reached)
		}
	}
}
