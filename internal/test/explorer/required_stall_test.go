package explorer

import (
	"testing"

	"github.com/coordd/coordd/pkg/raft"
)

// The cluster has three voters and no leader. Only n1 has a log.
func TestRequiredStallExcusesOnlyBarredQuorums(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		name   string
		second func(*world, *disk) // prepares the disk of n2
		want   string
	}{
		{"never voted", func(*world, *disk) {}, "stall for an uninitialized voter"},
		{"voted once", func(_ *world, d *disk) { d.voted = true }, ""},
		{"lost an entry that n1 has", func(w *world, d *disk) {
			w.damaged = true
			d.voted = true
			d.lost = &raft.Mark{Last: 1, LastTerm: 1}
		}, ""},
		{"lost an entry that n1 lacks", func(w *world, d *disk) {
			w.damaged = true
			d.voted = true
			d.lost = &raft.Mark{Last: 2, LastTerm: 1}
		}, "stall after data loss"},
		{"was wiped", func(w *world, d *disk) {
			w.damaged = true
			d.incarnation = raft.Incarnation{12}
		}, "stall after data loss"},
	} {
		w := &world{history: newHistory([]raft.Member{{ID: 1}, {ID: 2}, {ID: 3}})}
		conf := &raft.Configuration{}
		for id := raft.MemberID(1); id <= 3; id++ {
			h := &host{id: id, disk: w.newDisk(byte(id))}
			h.log = h.disk.log
			w.hosts = append(w.hosts, h)
			conf.Members = append(conf.Members, raft.Member{ID: id, Incarnation: h.disk.incarnation})
		}
		first := w.host(1)
		first.log = append(first.log, &entry{Entry: raft.Entry{Index: 1, Term: 1}, conf: conf, confIndex: 1})
		first.state = raft.SoftState{Last: 1, ConfigIndex: 1}
		c.second(w, w.host(2).disk)
		if got := w.requiredStall(); got != c.want {
			t.Errorf("n2 %s: requiredStall returned %q, want %q", c.name, got, c.want)
		}
	}
}
