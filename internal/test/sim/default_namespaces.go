package sim

import (
	"fmt"
	"time"

	replicated "github.com/coordd/coordd/internal/machine"
	"github.com/coordd/coordd/internal/protocol/version"
	"github.com/coordd/coordd/internal/service/policy"
)

// FirstUsersSeed is the first of the upgrade seeds in which an operator also edits the users file, one
// node at a time.
const FirstUsersSeed = FirstUpgradeSeed + 500_000

// usersOps lists the events that must occur in a few such seeds.
var usersOps = []string{"default kept", "default kept after a move", "default unknown", "default known without a leader"}

// userEdits are the successive namespaces of each user. Every second edit only adds a permission.
var userEdits = []struct {
	namespaces []string
	want       string
}{
	{[]string{"a"}, "a"}, {[]string{"default", "a"}, "a"}, {[]string{"b"}, "b"}, {[]string{"a", "default", "b"}, "b"},
}

// usersRun edits one user until it has passed all edits, and then adds the next user.
type usersRun struct {
	w     *world
	rnd   stream
	step  int // counts the edits of all users
	files map[*node]*usersFile
}

// usersFile is what one process knows about its file.
type usersFile struct {
	step, life       int
	caughtUp, edited bool
}

func userAt(step int) (name string, u policy.User) {
	return fmt.Sprint("user", step/len(userEdits)), policy.NewUser(userEdits[step%len(userEdits)].namespaces, "", false)
}

func (w *world) startUserEdits() {
	u := &usersRun{w: w, rnd: newStream(w.opt.Seed, "users", 0), files: map[*node]*usersFile{}}
	w.after(0, u.operate)
}

func (u *usersRun) operate() {
	w := u.w
	if w.calm {
		return
	}
	w.after(u.rnd.between(10*time.Millisecond, 100*time.Millisecond), u.operate)
	for _, n := range w.nodes {
		if n.awake() && n.program.version >= version.V060 {
			u.reload(n)
		}
	}
	if l := w.leader(); l != nil && l.awake() && l.leadership != nil && l.machine.service.Live().Version() >= version.V060 {
		u.record(l)
	}
}

// reload may install the latest file on a node, and then checks the node's result.
func (u *usersRun) reload(n *node) {
	f := u.files[n]
	switch {
	case f == nil || f.life != n.life:
		f = &usersFile{step: u.step, life: n.life}
	case f.step != u.step && u.rnd.chance(3):
		f = &usersFile{step: u.step, life: n.life, caughtUp: f.caughtUp, edited: true}
	}
	u.files[n] = f
	u.check(n, f)
	if !f.caughtUp || f.edited {
		n.admitRead(0, func(d policy.ReadDecision) {
			if d == policy.ReadServe {
				f.caughtUp, f.edited = true, false
			}
		})
	}
}

func (u *usersRun) check(n *node, f *usersFile) {
	v := n.machine.service.Live()
	_, reached := n.upgradeState()
	st := policy.RecordState{Held: reached < version.V060, CaughtUp: f.caughtUp, Edited: f.edited}
	// A node that has missed the whole finish, and then restarts alone, has the behavior of 0.5.0.
	st.Alone = !f.caughtUp && !st.Held && n.soft.Leader == 0
	name, user := userAt(f.step)
	edit := f.step % len(userEdits)
	switch ns, known := user.Resolve(v.UserDefaults().Of(name), st, false); {
	case !known:
		u.w.operated("default unknown")
	case ns != userEdits[edit].want:
		u.w.fail("node %d resolved %s with the namespaces %v to %s in state %+v, want %s",
			n.id, name, userEdits[edit].namespaces, ns, st, userEdits[edit].want)
	case st.Alone:
		u.w.operated("default known without a leader")
	case edit == 1:
		u.w.operated("default kept")
	case edit == 3:
		u.w.operated("default kept after a move")
	}
}

// record surveys the members as the service does. The next edit begins once this one is recorded,
// whichever nodes have missed it.
func (u *usersRun) record(l *node) {
	records := l.machine.service.Live().UserDefaults()
	if name, user := userAt(u.step); records.Of(name).Entry == user.Shown().Entry && u.rnd.chance(4) {
		u.step++
	}
	var reports []policy.DefaultsReport
	for _, m := range l.conf().Members {
		report := policy.DefaultsReport{Voter: !m.Learner}
		if n := u.w.byID[m.ID]; n != nil && n.awake() && u.files[n] != nil && !u.rnd.chance(5) {
			name, user := userAt(u.files[n].step)
			if from := n.machine.service.Live().UserDefaults().Of(name); from != user.Default(from) {
				report.Changes = []replicated.SetDefault{{User: name, From: from, To: user.Default(from)}}
			}
		}
		reports = append(reports, report)
	}
	if agreed := policy.AgreedDefaults(records, reports); len(agreed) > 0 {
		_ = l.leadership.propose(agreed, nil, nil) // the next survey repeats a failed proposal
	}
}
