package machine

import (
	"bytes"
	"fmt"
	"os"
	"testing"
	"time"
)

// floodTakes applies n takes with distinct nonces, which acquire nothing.
func (r *rig) floodTakes(ns string, n int) {
	for n > 0 {
		var cs []Command
		for i := range min(n, 1000) {
			c := takeCommand("x", time.Hour, fmt.Sprint(r.index, "-", i))
			c.Namespace = ns
			c.NotAfter = 1
			c.Body.(*Take).AfterIndex = r.index
			cs = append(cs, c)
		}
		r.quiet(cs...)
		n -= len(cs)
	}
}

// fullTurn is enough takes to replace the whole shared table.
const fullTurn = 2*recentTakes + 1000

func TestTakeOutlastsFloodOfOtherNamespace(t *testing.T) {
	t.Parallel()
	r, _ := newFinishedRig(t)
	first := r.onceTake("a")
	r.floodTakes("other", fullTurn)
	retry := fromOtherNode(first)
	retry.Body.(*Take).AfterIndex = r.wantSuperseded(first).Index
	r.floodTakes("ns", 100)
	r.floodTakes("other", fullTurn)
	r.m = restore(t, save(t, r.m.Live()))
	view := r.m.View()
	before := save(t, view)

	grant := r.want(r.apply(retry), OK)
	if grant.Lock.State != StateGranted {
		t.Fatalf("the retry returned %+v behind a flood, want a grant", grant.Lock)
	}
	closing := Command{Kind: KindSessionClose, Namespace: "ns", Session: grant.Session.ID, Secret: retry.Secret}
	r.want(r.apply(closing), OK)
	r.floodTakes("other", fullTurn)
	r.wantSuperseded(first)
	r.wantSuperseded(retry)
	if !bytes.Equal(save(t, view), before) {
		t.Error("later entries changed the snapshot of a view, want the same bytes")
	}
	if old := restore(t, downgraded(t, before)); old.recent.windows.byNamespace.Len() != 0 {
		t.Error("the snapshot for release 0.4.0 has a nonce window, want none")
	}

	// The duplicate stays superseded when its nonce leaves the window, and when the window is dropped.
	r.floodTakes("ns", fullTurn)
	r.wantSuperseded(retry)
	r.pass(2*time.Minute).floodTakes("other", fullTurn)
	if n := r.m.recent.windows.nonces.Len(); n != 0 {
		t.Errorf("idle windows keep %d nonces, want 0", n)
	}
	r.wantSuperseded(retry)
}

func TestNonceWindowNeedsFinishedUpgrade(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	c := r.onceTake("a")
	for range 2 {
		r.floodTakes("other", fullTurn)
		c.Body.(*Take).AfterIndex = r.wantSuperseded(c).Index
	}
}

// The sample was saved at index 42, after a flood had superseded a take of namespace ns.
func TestStoredNonceWindowIsRestored(t *testing.T) {
	t.Parallel()
	data, err := os.ReadFile("testdata/snapshot-v12-windows")
	if err != nil {
		t.Fatal(err)
	}
	m := restore(t, data)
	if w, _ := m.recent.windows.byNamespace.Get("ns"); w.size != 5 || w.horizon != 41 {
		t.Errorf("Restore returned the window %+v, want 5 nonces after index 41", w)
	}
	if !bytes.Equal(save(t, m.Live()), data) {
		t.Error("Save returned other bytes than the sample, want the same")
	}
}
