package machine

import (
	"math"
	"reflect"
	"testing"
	"time"

	"github.com/coordd/coordd/internal/protocol/version"
	"github.com/coordd/coordd/pkg/idgen"
)

func TestWorkerHintsAreDroppedForOldMembers(t *testing.T) {
	t.Parallel()
	commands := func(hint int64) []Command {
		cs := []Command{workerCommand("p", 1, 0), releaseWorkerCommand("p", 0, 1)}
		cs[0].Body.(*WorkerAcquire).First, cs[1].Body.(*WorkerLease).UnusedFrom = hint, hint
		return cs
	}
	var hashes [][]uint64
	for members, want := range map[uint32][]Command{version.V020: commands(0), version.V030: commands(5)} {
		cs := commands(5)
		data, err := EncodeCommandsAs(members, cs)
		if err != nil {
			t.Fatal(err)
		}
		version, got, sums, err := decodeCommands(data, nil, nil, nil)
		if err != nil || uint32(version) > members || !reflect.DeepEqual(got, want) || !reflect.DeepEqual(cs, commands(5)) {
			t.Fatalf("members of version %d read version %d, %+v, %v", members, version, got, err)
		}
		hashes = append(hashes, sums)
	}
	if !reflect.DeepEqual(hashes[0], hashes[1]) {
		t.Errorf("a retry during an upgrade has another hash: %v", hashes)
	}
}

func TestWorkerShortLeaseSurvivesSnapshots(t *testing.T) {
	t.Parallel()
	r := newWallRig(t)
	a := r.open("a", time.Hour)
	reload := func() {
		t.Helper()
		hash := r.m.View().Hash()
		if r.m = restore(t, save(t, r.m.View())); r.m.View().Hash() != hash || r.m.snapshotVersion() != 6 {
			t.Fatalf("the state changed in a snapshot of version %d", r.m.snapshotVersion())
		}
	}
	acquire := workerCommand("p", 1, 0)
	acquire.Body.(*WorkerAcquire).First = int64(time.Second)
	first := *r.want(a.do(acquire), OK).Worker
	reload()
	r.pass(500 * time.Millisecond)
	if next := r.want(a.do(extendCommand("p", 0, first.Lease)), OK).Worker; next.TsHi != first.TsLo+3000 {
		t.Fatalf("%+v after %+v", next, first)
	}
	reload()
	release := releaseWorkerCommand("p", 0, first.Lease)
	release.Body.(*WorkerLease).UnusedFrom = first.TsLo + 700
	r.want(a.do(release), OK)
	reload()
	if next := r.want(a.do(acquire), OK).Worker; next.TsLo != first.TsLo+700 {
		t.Fatalf("%+v after %+v", next, first)
	}
}

// MariaDB rejects a UUID if octet 6 is at least 0x80 and octet 8 is at most 0x80.
func TestDomainsFitMariaDB(t *testing.T) {
	t.Parallel()
	for n := range math.MaxUint16 + 1 {
		if d := NewDomain(uint16(n)); d < lowestPortableDomain || d > math.MaxInt16 {
			t.Fatalf("NewDomain(%d) = %d", n, d)
		}
		if u := idgen.V8(16, uint16(n), 1); (u[8] <= 0x80) != (n < lowestPortableDomain) {
			t.Fatalf("domain %d: %v", n, u)
		}
	}
}
