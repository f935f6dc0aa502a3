package machine

import (
	"bytes"
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
)

func forgetCommand(nonce []byte) Command {
	return Command{Kind: KindSessionClose, Body: &Close{ForgetNonce: nonce}}
}

func nonceOf(take Command) []byte { return take.Body.(*Take).Nonce }

// spend acquires a lock with a retained result, and closes the session with the same nonce.
func (r *rig) spend(owner string, remember time.Duration) Command {
	r.t.Helper()
	take := remembered("x", owner, time.Minute, remember)
	holder := r.taker(owner, r.want(r.quiet(take).Replies[0], OK))
	r.want(r.quiet(holder.fill(forgetCommand(nonceOf(take)))).Replies[0], OK)
	return take
}

func (r *rig) wantRetained(records, spent int) {
	r.t.Helper()
	if r.m.takes.Len() != records || r.m.spentIDs.Len() != spent {
		r.t.Fatalf("the machine has %d acquire records and %d spent nonces, want %d and %d", r.m.takes.Len(), r.m.spentIDs.Len(), records, spent)
	}
}

func TestSpentNonceRejectsDuplicatesForTheRememberPeriod(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	r.pass(time.Millisecond) // the expiry is then rounded
	take := r.spend("a", time.Minute)
	r.wantRetained(0, 1)

	r.pass(time.Minute - 1)
	r.wantTake(r.apply(fromOtherNode(take)), StateCancelled, 0, true, true)
	r.m = restore(t, save(t, r.m.Live()))
	r.wantTake(r.apply(take), StateCancelled, 0, true, true)
	elsewhere := take
	elsewhere.Namespace = "other"
	r.wantTake(r.apply(elsewhere), StateGranted, 2, false, false)

	r.pass(time.Duration(spentStep))
	r.wantTake(r.apply(take), StateGranted, 3, false, false)
	r.wantRetained(2, 0)
}

func TestCloseWithAnotherNonceKeepsAllResults(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	own := remembered("x", "a", time.Minute, time.Minute)
	foreign := remembered("y", "b", time.Minute, time.Minute)
	a := r.taker("a", r.apply(own))
	b := r.taker("b", r.apply(foreign))
	r.want(b.do(forgetCommand([]byte("unknown"))), OK)
	r.want(a.do(forgetCommand(nonceOf(foreign))), OK)
	r.want(r.open("c", time.Minute).do(forgetCommand(nonceOf(own))), OK)
	r.wantTake(r.apply(own), StateGranted, 1, true, true)
	r.wantTake(r.apply(foreign), StateGranted, 2, true, true)
}

func TestCloseSpendsOnlyARetainedResult(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	r.spend("not remembered", 0)
	r.wantRetained(0, 0)

	long := remembered("x", "a", time.Hour, time.Second)
	holder := r.taker("a", r.apply(long))
	queued := remembered("x", "b", time.Hour, time.Minute)
	queued.Body.(*Take).Wait = NoWaitLimit
	r.want(r.taker("b", r.apply(queued)).do(forgetCommand(nonceOf(queued))), OK)
	r.pass(time.Second)
	r.want(holder.do(forgetCommand(nonceOf(long))), OK)
	r.wantRetained(0, 0)
}

func TestAbandonOfASpentNonceRestartsThePeriod(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	take := r.spend("a", time.Minute)
	abandon := fromOtherNode(take)
	abandon.Body.(*Take).Abandon = true
	r.pass(30 * time.Second)
	r.wantTake(r.apply(abandon), StateCancelled, 0, true, true)
	r.pass(59 * time.Second)
	r.wantTake(r.apply(take), StateCancelled, 0, true, true)
	r.wantRetained(1, 0)
}

// Without the nonce in the close, the second take would exceed the quota.
func TestSpentNoncesDoNotExhaustTheQuota(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	r.m.space("ns").remembered += MaxRememberedPerNamespace - 2
	r.m.takes.remembered += MaxRemembered - 2
	for i := range 100 {
		r.spend(fmt.Sprint("owner ", i), time.Minute)
	}
	r.wantRetained(0, 100)
}

func TestResultStaysIfItsNonceHasNoRoom(t *testing.T) {
	t.Parallel()
	for name, fill := range map[string]func(r *rig){
		"full namespace": func(r *rig) { r.m.space("ns").spent = MaxSpentPerNamespace },
		"collision": func(r *rig) {
			id := takeID("ns", []byte("nonce of a"))
			id[len(id)-1]++
			r.m.spentIDs.add(id)
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			r := newRig(t)
			fill(r)
			take := r.spend("a", time.Minute)
			r.wantTake(r.quiet(take).Replies[0], StateGranted, 1, true, true)
		})
	}
}

func TestSpentNoncesInSnapshots(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	r.spend("first", time.Minute)
	view := r.m.View()
	before := save(t, view)
	const more = 2*spentPerRecord + 1
	for i := range more {
		r.spend(fmt.Sprint("owner ", i), time.Minute)
	}
	if !bytes.Equal(save(t, view), before) {
		t.Error("later closes changed the snapshot of a view")
	}
	data := save(t, r.m.Live())
	if restore(t, data).Live().Hash() != r.m.Live().Hash() {
		t.Error("the restored state differs from the saved state")
	}
	if size := (len(data) - len(before)) / more; size > len(digest{}) {
		t.Errorf("a spent nonce takes %d bytes of a snapshot, want %d", size, len(digest{}))
	}
	wantNeeds := func(want uint32) {
		t.Helper()
		got, err := SnapshotNeeds(bytes.NewReader(save(t, r.m.Live())))
		if err != nil || got != want {
			t.Errorf("SnapshotNeeds returned %d, %v; want %d", got, err, want)
		}
	}
	wantNeeds(forgetFormat)
	r.pass(time.Minute).tick()
	wantNeeds(defaultCommandVersion)
}

func TestRestoreRejectsInvalidSpentNonces(t *testing.T) {
	t.Parallel()
	const until = int64(time.Hour)
	record := func(until int64, namespace string, ids ...byte) []byte {
		b := appendUint(appendString(appendInt([]byte{recSpent}, until), namespace), uint64(len(ids)))
		for _, first := range ids {
			id := digest{first}
			b = append(b, id[:]...)
		}
		return b
	}
	restoreWith := func(spent ...[]byte) error {
		var records []byte
		New().records(func(rec []byte) bool {
			records = append(records, rec...)
			return false // the header is enough
		})
		records = append(records, bytes.Join(spent, nil)...)
		records = appendUint(append(records, recEnd), uint64(1+len(spent)))
		_, err := Restore(bytes.NewReader(sealAs(7, records)))
		return err
	}
	if err := restoreWith(record(until, "a", 2, 1), record(until, "b", 3)); err != nil {
		t.Fatalf("Restore of valid records returned %v", err)
	}
	for name, records := range map[string][][]byte{
		"empty group":      {record(until, "a")},
		"duplicate":        {record(until, "a", 1), record(until, "b", 1)},
		"wrong order":      {record(until, "b", 1), record(until, "a", 2)},
		"split group":      {record(until, "a", 1), record(until, "a", 2)},
		"unrounded expiry": {record(until+1, "a", 1)},
		"past expiry":      {record(0, "a", 1)},
		"bad namespace":    {record(until, "", 1)},
	} {
		if err := restoreWith(records...); !errors.Is(err, ErrSnapshot) {
			t.Errorf("%s: Restore returned %v, want %v", name, err, ErrSnapshot)
		}
	}
}

func TestForgetNonceIsOmittedUntilAllMembersSupportIt(t *testing.T) {
	t.Parallel()
	hinted := []Command{forgetCommand([]byte("n"))}
	var hashes []uint64
	for members, want := range map[uint32][]Command{forgetFormat - 1: {{Kind: KindSessionClose}}, forgetFormat: hinted} {
		data, err := EncodeCommandsAs(members, hinted)
		if err != nil {
			t.Fatalf("encode for version %d: %v", members, err)
		}
		_, got, hash, err := decodeCommands(data, nil, nil, nil)
		if err != nil {
			t.Fatalf("decode for version %d: %v", members, err)
		}
		if diff := cmp.Diff(want, got); diff != "" {
			t.Errorf("commands for version %d (-want +got):\n%s", members, diff)
		}
		hashes = append(hashes, hash...)
	}
	if hashes[0] != hashes[1] {
		t.Errorf("the command hashes are %x, want them equal, because a retry may cross an upgrade", hashes)
	}
}
