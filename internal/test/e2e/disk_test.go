//go:build disk

package e2e

import (
	"flag"
	"math/rand/v2"
	"testing"
)

var (
	flagFS           = flag.String("disk.fs", "ext4", "file system: ext4 or xfs")
	flagCuts         = flag.Int("disk.cuts", 3, "power cuts of one node")
	flagCutsMajority = flag.Int("disk.cuts-majority", 1, "simultaneous power cuts of two of three nodes")
	flagCutsAll      = flag.Int("disk.cuts-all", 1, "simultaneous power cuts of all nodes")
	flagCorruptions  = flag.Int("disk.corruptions", 12, "corruptions of a stopped node's directory")
	flagSyncErrors   = flag.Int("disk.sync-errors", 3, "failed syncs")
	flagFull         = flag.Bool("disk.full", true, "fill a disk")
	flagSteps        = flag.Bool("disk.steps", true, "inject faults at each step of a flush and of reclaiming space")
	flagStall        = flag.Bool("disk.stall", true, "stall a disk")
	flagDiskSeed     = flag.Uint64("disk.seed", 0, "seed for the disk faults; 0 picks a random seed")
)

// TestDisk injects disk faults into real nodes under load. After each fault, a node must be intact,
// recover from its peers, or fail to start with a remedy. No acknowledged write may be lost.
func TestDisk(t *testing.T) {
	if mkfsOptions[*flagFS] == nil {
		t.Fatalf("-disk.fs is %q, want ext4 or xfs", *flagFS)
	}
	seed := *flagDiskSeed
	if seed == 0 {
		seed = rand.Uint64()
	}
	t.Logf("seed: %d (-disk.seed, DISK_SEED)", seed)
	for _, part := range []struct {
		name   string
		wanted bool
		run    func(*testing.T)
	}{
		{"CutLosesUnsyncedData", true, testCutLosesUnsyncedData},
		{"PowerCuts", *flagCuts+*flagCutsMajority+*flagCutsAll > 0, func(t *testing.T) { testPowerCuts(t, seed, *flagCuts, *flagCutsMajority, *flagCutsAll) }},
		{"Corruptions", *flagCorruptions > 0, func(t *testing.T) { testCorruptions(t, seed, *flagCorruptions) }},
		{"Full", *flagFull, testFullDisk},
		{"Exhausted", *flagFull, testExhausted},
		{"Steps", *flagSteps, testSteps},
		{"SyncErrors", *flagSyncErrors > 0, func(t *testing.T) { testSyncErrors(t, seed, *flagSyncErrors) }},
		{"Stalls", *flagStall, testStalls},
	} {
		if part.wanted {
			t.Run(part.name, part.run)
		}
	}
}
