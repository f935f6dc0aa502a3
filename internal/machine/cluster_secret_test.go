package machine

import (
	"bytes"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
)

func secretCommand(fill byte) Command {
	return Command{Kind: KindSetSecret, Body: &SetSecret{Secret: bytes.Repeat([]byte{fill}, ClusterSecretBytes)}}
}

// keyedTake returns a remembered take of the lock with the owner's name.
func (r *rig) keyedTake(owner string) Command {
	c := remembered(owner, owner, time.Minute, 2*time.Minute)
	c.Body.(*Take).AfterIndex = r.index
	return c
}

func (r *rig) abandonTake(owner string) {
	r.t.Helper()
	c := r.keyedTake(owner)
	c.Body.(*Take).Abandon = true
	r.want(r.apply(c), OK)
}

func (r *rig) wantEarlierTakes(want map[string]bool) {
	r.t.Helper()
	for owner, earlier := range want {
		got := r.m.Live().IsEarlierTake("ns", []byte("nonce of "+owner), []byte("nonce of later "+owner))
		if got != earlier {
			r.t.Fatalf("IsEarlierTake(%q) at %v returned %t, want %t", owner, r.now, got, earlier)
		}
	}
}

func TestSecretIsSetOnceAndSurvivesRestore(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	r.open("a", time.Minute)
	r.want(r.apply(Command{Kind: KindSetSecret, Body: &SetSecret{Secret: []byte("short")}}), CodeBadRequest)
	r.want(r.apply(secretCommand(0xa7)), OK)
	want := &ClusterSecret{Value: bytes.Repeat([]byte{0xa7}, ClusterSecretBytes), Index: r.index, LastSession: 1}
	r.want(r.apply(secretCommand(2)), OK)

	snapshot := save(t, r.m.Live())
	restored := restore(t, snapshot)
	if err := restored.Renew(Renewal{Domain: 8}); err != nil {
		t.Fatal(err)
	}
	if diff := cmp.Diff(want, restored.Live().Secret(), cmp.AllowUnexported(ClusterSecret{})); diff != "" {
		t.Errorf("Secret after a restore differs (-want +got):\n%s", diff)
	}
	if r.m.Live().Restored() || !restore(t, save(t, restored.Live())).Live().Restored() {
		t.Error("Restored does not distinguish the restored state, want true only for that state")
	}
	if bytes.Contains(downgraded(t, snapshot), want.Value) {
		t.Error("Downgrade kept the secret, want it dropped")
	}
}

func TestSecretSupersedesTakeThatPredatesIt(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	first := r.keyedTake("first")
	granted := r.want(r.apply(first), OK)
	delayed := r.keyedTake("delayed")
	r.apply(secretCommand(1))

	r.wantSuperseded(delayed)
	r.wantTake(r.apply(first), StateGranted, granted.Lock.Fence, true, false)
	r.wantTake(r.apply(r.keyedTake("delayed")), StateGranted, granted.Lock.Fence+1, false, false)
}

func TestOnlyRequestsBeforeSecretAreEarlier(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	r.want(r.apply(r.keyedTake("held")), OK)
	r.abandonTake("abandoned")
	r.want(r.apply(openCommand("a", time.Minute, "n")), OK)
	r.apply(secretCommand(1))
	r.want(r.apply(openCommand("b", time.Hour, "n")), OK)
	r.want(r.apply(r.keyedTake("planted")), OK)
	r.want(r.apply(r.keyedTake("later blocked")), OK)
	r.abandonTake("blocked")

	r.wantEarlierTakes(map[string]bool{"held": true, "abandoned": true, "planted": false, "blocked": false, "new": false})
	for owner, want := range map[string]bool{"a": true, "b": false, "c": false} {
		if got := r.m.Live().IsEarlierOpen("ns", []byte("n"), secretOf(owner)); got != want {
			t.Errorf("IsEarlierOpen(%q) returned %t, want %t", owner, got, want)
		}
	}

	r.pass(90 * time.Second).tick() // the sessions have expired, and the result remains
	r.wantEarlierTakes(map[string]bool{"held": true})
	if !r.m.Live().HasEarlierRequests() {
		t.Error("HasEarlierRequests returned false while a result is retained, want true")
	}
	r.pass(time.Minute).tick()
	r.abandonTake("new")
	r.wantEarlierTakes(map[string]bool{"held": false, "abandoned": false, "new": false})
	if r.m.Live().HasEarlierRequests() {
		t.Error("HasEarlierRequests returned true after all had expired, want false")
	}
}
