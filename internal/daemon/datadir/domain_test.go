package datadir_test

import (
	"errors"
	"math"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/coordd/coordd/internal/daemon/datadir"
	"github.com/coordd/coordd/internal/machine"
	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/pkg/idgen"
)

func TestChosenDomainExceedsOldAndSuitsMariaDB(t *testing.T) {
	t.Parallel()
	for _, second := range []int64{-1_735_689_600, 0, 63_000_001} {
		for old := range uint16(math.MaxUint16) {
			got := datadir.ChooseDomain(old, second)
			if got <= old || got < 1<<15 {
				t.Fatalf("ChooseDomain(%d, %d) returned %d, want more than %d and 32767", old, second, got, old)
			}
			if octet := idgen.V8(0, got, 1)[8]; octet <= 0x80 {
				t.Fatalf("a UUID of domain %d has %#x in octet 8, want more than 0x80", got, octet)
			}
		}
	}
}

// The bounds are those of docs/backup.md.
func TestChosenDomainsDifferWithin68Minutes(t *testing.T) {
	t.Parallel()
	backups := []uint16{7, 20_000, 32_767, 32_768, 35_000, 49_000}
	chosenAt := map[uint16]int64{}
	for second := int64(63_000_000); second <= 63_000_000+68*60; second++ {
		for _, old := range backups {
			got := datadir.ChooseDomain(old, second)
			if at, used := chosenAt[got]; used && at != second {
				t.Fatalf("ChooseDomain(%d, %d) returned %d, as at second %d, want another domain", old, second, got, at)
			}
			chosenAt[got] = second
		}
	}
}

func TestChosenDomainsLeaveRoomForFurtherRestores(t *testing.T) {
	t.Parallel()
	clock := rand.New(rand.NewPCG(1, 2))
	for range 1000 {
		restores := 0
		for domain := uint16(20_000); domain != math.MaxUint16; restores++ {
			domain = datadir.ChooseDomain(domain, clock.Int64N(1<<30))
		}
		if restores < 20 {
			t.Fatalf("the domains ran out after %d consecutive restores, want at least 20", restores)
		}
	}
}

func TestRestoreChoosesDomain(t *testing.T) {
	t.Parallel()
	options := func(file string, domain uint16) datadir.RestoreOptions {
		return datadir.RestoreOptions{File: file, DataDir: t.TempDir(), Name: "n1", Cluster: "c", Domain: domain}
	}
	restore := func(o datadir.RestoreOptions) *datadir.NewCluster {
		t.Helper()
		r, err := datadir.Restore(t.Context(), o)
		testenv.Must(t, err)
		return r
	}
	snapshotOf := func(r *datadir.NewCluster) string {
		return matching(t, filepath.Join(r.DataDir, datadir.SnapshotsDir), "*.snap")[0]
	}
	backup := oldSnapshot(t)
	o := options(backup, 0)
	first := restore(o)
	if retried := restore(o); *retried != *first {
		t.Errorf("the retry returned %+v, want %+v", retried, first)
	}

	recovered, err := datadir.Recover(t.Context(), datadir.RecoverOptions{DataDir: member(t, 0), AcceptLoss: true})
	testenv.Must(t, err)
	again := restore(options(backup, 0))
	descendant := restore(options(snapshotOf(first), 0))
	previous := first
	for _, r := range []*datadir.NewCluster{recovered, again, descendant} {
		if r.Domain == previous.Domain || r.Domain == first.Domain || r.Fence <= previous.Fence {
			t.Errorf("got domain %d and fence %d after %+v, want a new domain and a higher fence", r.Domain, r.Fence, previous)
		}
		previous = r
	}
	if descendant.Domain <= first.Domain {
		t.Errorf("a backup of domain %d was restored to domain %d, want a greater one", first.Domain, descendant.Domain)
	}

	low := options(backup, 8)
	restore(low)
	low.Domain = 0
	if _, err := datadir.Restore(t.Context(), low); err == nil || !strings.Contains(err.Error(), "is not empty") {
		t.Errorf("Restore without a domain over domain 8 returned %v, want \"is not empty\"", err)
	}

	last := restore(options(backup, math.MaxUint16))
	if _, err := datadir.Restore(t.Context(), options(snapshotOf(last), 0)); !errors.Is(err, machine.ErrNoDomains) {
		t.Errorf("Restore of the last domain returned %v, want ErrNoDomains", err)
	}
}

func TestSequenceBaseOfRestoreIsUniform(t *testing.T) {
	t.Parallel()
	testenv.CheckUniform(t, 1<<20, func() uint32 { return datadir.NewRenewal(0, 20_000, 63_000_000).SequenceBase })
}

// The bounds are those of docs/ids.md.
func TestClustersWithTenSequencesRarelyShareUUIDs(t *testing.T) {
	t.Parallel()
	const overlap = 19.0 / machine.SequenceBases // two runs of ten IDs overlap at 19 distances
	// likeliest returns the chance of the most frequent domain, which bounds the chance of an equal one.
	likeliest := func(inputs int, domain func(input int) uint16) float64 {
		counts := make([]int, math.MaxUint16+1)
		for input := range inputs {
			counts[domain(input)]++
		}
		return float64(slices.Max(counts)) / float64(inputs)
	}
	fresh := likeliest(1<<16, func(random int) uint16 { return machine.NewDomain(uint16(random)) })
	if got := 1 / (fresh * overlap); got < 900e6 {
		t.Errorf("new clusters share UUIDs once in %.0f cases, want at least 900 million", got)
	}
	for _, old := range []uint16{1, 20_000, 32_767, 32_768, 40_000, 49_000} {
		restored := likeliest(1<<20, func(second int) uint16 { return datadir.ChooseDomain(old, 63_000_000+int64(second)) })
		if got := 1 / (restored * overlap); got < 200e6 {
			t.Errorf("restores of domain %d share UUIDs once in %.0f cases, want at least 200 million", old, got)
		}
	}
}

func TestRestoresAndRecoveriesWithOneDomainGetOwnSequenceIDs(t *testing.T) {
	t.Parallel()
	const domain = 50_000
	backup := oldSnapshot(t)
	for name, create := range map[string]func() (*datadir.NewCluster, error){
		"Restore": func() (*datadir.NewCluster, error) {
			return datadir.Restore(t.Context(),
				datadir.RestoreOptions{File: backup, DataDir: t.TempDir(), Name: "n1", Cluster: "c", Domain: domain})
		},
		"Recover": func() (*datadir.NewCluster, error) {
			return datadir.Recover(t.Context(), datadir.RecoverOptions{DataDir: member(t, 0), AcceptLoss: true, Domain: domain})
		},
	} {
		ids := map[uint64]bool{}
		for try := 0; try < 3 && len(ids) < 2; try++ { // two bases are equal once in 2^20 runs
			r, err := create()
			testenv.Must(t, err)
			m, err := datadir.ReadSnapshot(matching(t, filepath.Join(r.DataDir, datadir.SnapshotsDir), "*.snap")[0])
			testenv.Must(t, err)
			q, _ := m.Live().Sequence("default", "s")
			ids[q.SequenceID] = true
		}
		if len(ids) < 2 {
			t.Errorf("%s gave the sequence the ID %v three times, want different IDs", name, ids)
		}
	}
}
