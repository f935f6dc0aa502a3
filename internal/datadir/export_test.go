package datadir

// The tests are external, because they run nodes and the daemon imports this package.

const (
	UnfinishedRecover = unfinishedRecover
	RecoverMade       = recoverMade
	RecoverCleared    = recoverCleared
	SidecarFile       = sidecarFile
)

var (
	BeginRecovery = beginRecovery
	DrawDomain    = drawDomain
	MoveOut       = moveOut
	ReadSnapshot  = readSnapshot
	WriteDurably  = writeDurably
)
