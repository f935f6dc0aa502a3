package sim

import (
	"time"

	"github.com/coordd/coordd/internal/raft/bootstrap"
	"github.com/coordd/coordd/pkg/raft"
	"github.com/coordd/coordd/pkg/raft/storage"
	"github.com/coordd/coordd/pkg/raft/storage/ledger"
)

// FirstMajoritySeed is the first of a million seeds that begin with an explicit bootstrap by a
// majority.
const FirstMajoritySeed = 11_000_000

func isMajoritySeed(seed uint64) bool { return seed/1_000_000 == FirstMajoritySeed/1_000_000 }

// majorityOps lists the outcomes that must occur in a run of many majority seeds.
var majorityOps = []string{"majority bootstraps", "crash during the first election", "wiped majority elects no leader"}

// bootstrapMajority lets a bare majority form the cluster despite crashes, and then starts the
// other members. The result is false if the scenario has destroyed the quorum, which ends the run.
func (w *world) bootstrapMajority() bool {
	quorum := len(w.nodes)/2 + 1
	founders := w.nodes[:quorum]
	absent := w.nodes[quorum:]
	for _, n := range founders {
		n.storeBootstrapVote()
	}
	for _, n := range absent {
		n.held = true
		if w.chance(2) {
			n.storeBootstrapVote()
		}
	}
	w.crashFirstElections(founders)
	deadline := w.now + 2*majorityTime
	for !w.commitsFirstEntry() {
		if w.now > deadline {
			w.fail("the bootstrapped majority commits nothing; %s", w.describe())
		}
		w.runUntil(w.now + 10*time.Millisecond)
	}
	w.operated("majority bootstraps")
	for _, n := range absent {
		n.held = false
		w.after(w.between(0, time.Second), n.start)
	}
	if len(absent) == 0 || !w.chance(3) {
		return true
	}
	w.wipeFounders(quorum)
	return false
}

func (w *world) commitsFirstEntry() bool { return w.leader() != nil && len(w.oracle.committed) > 0 }

// storeBootstrapVote writes what node.Bootstrap writes, and then crashes.
func (n *node) storeBootstrapVote() {
	if _, ok := n.open(); !ok {
		n.w.fail("node %d rejects a new directory: %v", n.id, n.openErr)
	}
	n.w.note("node %d is bootstrapped", n.id)
	batch := storage.Batch{HardState: raft.HardState{Vote: bootstrap.Vote(n.flags)}}
	n.store(batch, func(*ledger.Plan, bool, bool) reach { return allThere })
	n.crash()
}

// crashFirstElections crashes members that have just stored a new term, but no entry. Messages in
// flight to the other members are often lost too, so those members learn the term without voting.
func (w *world) crashFirstElections(founders []*node) {
	var terms [maxID + 1]uint64
	for w.now < 2*time.Second && len(w.oracle.committed) == 0 {
		w.runUntil(w.now + 200*time.Microsecond)
		for _, n := range founders {
			if n.disk.peak > 0 || n.disk.hard.Term == terms[n.id] {
				continue
			}
			terms[n.id] = n.disk.hard.Term
			for _, victim := range founders {
				if w.chance(4) {
					continue
				}
				w.operated("crash during the first election")
				victim.stop()
				w.after(w.between(20*time.Millisecond, 100*time.Millisecond), victim.start)
			}
		}
	}
}

// wipeFounders stops one founder and wipes the others. The running members form a majority without
// the committed entries, and must not elect a leader.
func (w *world) wipeFounders(count int) {
	w.nodes[0].held = true
	w.nodes[0].stop()
	for _, m := range w.static[1:count] {
		w.note("node %d is wiped", m.ID)
		w.after(time.Second, w.newNode(m.ID, w.static).start)
	}
	leaders := len(w.oracle.leaders)
	w.runUntil(w.now + majorityTime)
	if len(w.oracle.leaders) > leaders {
		w.fail("wiped members elected a leader; %s", w.describe())
	}
	w.operated("wiped majority elects no leader")
}
