package datadir

import "github.com/coordd/coordd/internal/machine"

// The tests are external, because they run nodes and the daemon imports this package.

const (
	UnfinishedRecover = unfinishedRecover
	RecoverMade       = recoverCreated
	RecoverCleared    = recoverCleared
	SidecarFile       = sidecarFile
)

var (
	BeginRecovery = beginRecovery
	ChooseDomain  = chooseDomain
	MoveOut       = moveOut
	NewRenewal    = newRenewal
)

func ReadSnapshot(path string) (machine.Replica, error) {
	s, err := readSnapshot(path, nil)
	if err != nil {
		return nil, err
	}
	return s.machine, nil
}
