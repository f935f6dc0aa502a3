package raft

import (
	"strings"
	"testing"
	"time"
)

const largeEntryBytes = 64 << 10

// proposeMiB replicates n MiB of commands.
func proposeMiB(nw *network, l *host, n int) {
	data := strings.Repeat(".", largeEntryBytes)
	for range n << 20 / largeEntryBytes {
		nw.propose(l, data)
		nw.settle()
	}
	nw.advance(100 * time.Millisecond)
}

func checkTailMiB(t *testing.T, h *host, want int) {
	t.Helper()
	if got := h.c.log.tailBytes; got > want<<20+largeEntryBytes || got < want<<20-2*largeEntryBytes {
		t.Errorf("member %d has %d bytes in memory, want about %d MiB", h.id, got, want)
	}
}

func TestTailIsShortWhilePeersKeepUp(t *testing.T) {
	t.Parallel()
	for limit, want := range map[int]int{0: 1, 2 << 20: 1, 48 << 20: 3} {
		nw, l := newNetworkWithLeader(t, 3, func(c *Config) { c.MaxTailBytes = limit })
		proposeMiB(nw, l, 4)
		for _, h := range nw.hosts {
			checkTailMiB(t, h, want)
		}
	}
}

func TestTailGrowsForLaggingPeer(t *testing.T) {
	t.Parallel()
	nw, l := newNetworkWithLeader(t, 3, func(c *Config) { c.MaxTailBytes = 6 << 20 })
	nw.crash(3)
	proposeMiB(nw, l, 4)
	checkTailMiB(t, l, 4)
	checkTailMiB(t, nw.host(2), 1)
	proposeMiB(nw, l, 4)
	checkTailMiB(t, l, 6)

	// The tail shrinks without a further proposal, and its array releases the evicted entries.
	nw.start(nw.host(3))
	nw.advance(2 * time.Second)
	nw.same()
	checkTailMiB(t, l, 1)
	if n := l.c.log.evictedBytes; n > minShortTailBytes {
		t.Errorf("the tail still references %d evicted bytes", n)
	}
}

func TestTailKeepsUnappliedAndUndurableEntries(t *testing.T) {
	t.Parallel()
	nw, l := newNetworkWithLeader(t, 5)
	unapplied, undurable := nw.host(2), nw.host(3)
	unapplied.holdApply, undurable.manual = true, true
	first := l.c.log.last + 1
	proposeMiB(nw, l, 3)
	for _, h := range []*host{unapplied, undurable} {
		if h.c.log.tailFirst > first || h.c.log.last < first {
			t.Errorf("member %d has entries %d to %d in memory, want all from %d", h.id, h.c.log.tailFirst, h.c.log.last, first)
		}
	}
	checkTailMiB(t, unapplied, 3)
	unapplied.c.ApplyDone(unapplied.lastApplied())
	checkTailMiB(t, unapplied, 1)
}

func TestNewLeaderServesLaggingPeerFromDisk(t *testing.T) {
	t.Parallel()
	nw, l := newNetworkWithLeader(t, 3)
	nw.crash(3)
	proposeMiB(nw, l, 4)
	checkTailMiB(t, nw.host(2), 1)
	nw.crash(l.id)
	nw.start(nw.host(3))
	next := nw.elect(2)
	nw.advance(time.Second)
	if got, want := len(nw.host(3).applied), len(next.applied); got != want {
		t.Errorf("the lagging peer applied %d entries, want %d", got, want)
	}
}
