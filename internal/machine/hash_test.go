package machine

import (
	"crypto/sha256"
	"encoding/hex"
	"slices"
	"testing"
)

// Members of different releases compare their hashes, so the hash of a stored state is data.
func TestReplicaHashOfReleasedStatesIsStable(t *testing.T) {
	t.Parallel()
	all := sha256.New()
	for _, version := range []string{"v3", "v4", "v5", "v6", "v7", "v7b", "v8", "v9", "v10", "v11", "v11b", "v12"} {
		m := New()
		goldenEntries(t, version, func(e Entry) { m.Apply(e) })
		sum := replicaHash(m)
		all.Write(sum[:])
	}
	want := map[int]string{1: "6284c944f5efbc7aef345f27f7d998726282dd7fa46d9edd21ce30aadb1bad9c"}[HashVersion]
	if got := hex.EncodeToString(all.Sum(nil)); got != want {
		t.Errorf("the golden states have the combined hash %s, want %s or a new HashVersion", got, want)
	}
}

func TestReplicaHashOmitsOnlyErrorTexts(t *testing.T) {
	t.Parallel()
	m := New()
	goldenEntries(t, "v11", func(e Entry) { m.Apply(e) })
	var details []*Detail
	m.sessions.Scan(func(_ uint64, s *session) bool {
		for _, stored := range slices.Concat(s.replies.all(), s.guestReplies.all()) {
			if stored.reply.Detail != nil {
				details = append(details, stored.reply.Detail)
			}
		}
		return true
	})
	if len(details) == 0 {
		t.Fatal("the state has no cached error, want at least one")
	}
	full := m.Live().Hash()
	want := replicaHash(m)
	if m.Live().Hash() != full {
		t.Error("ReplicaHash changed the state, want no change")
	}
	for _, d := range details {
		d.Text = "reworded"
	}
	if got := replicaHash(m); got != want {
		t.Errorf("ReplicaHash returned %x after a change of the error texts, want %x", got, want)
	}
	details[0].Fence++
	if replicaHash(m) == want {
		t.Error("ReplicaHash ignored a change of a cached reply, want another hash")
	}
}

func TestReplicaHashStopsOnRequest(t *testing.T) {
	t.Parallel()
	m := New()
	goldenEntries(t, "v11", func(e Entry) { m.Apply(e) })
	calls := 0
	_, ok := m.Live().ReplicaHash(func() bool {
		calls++
		return calls < 3
	})
	if ok || calls != 3 {
		t.Errorf("ReplicaHash returned %t after %d calls, want false after 3", ok, calls)
	}
}
