package machine

import (
	"bytes"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
)

func takeCommand(name string, ttl time.Duration, nonce string) Command {
	return Command{Kind: KindLockTake, Namespace: "ns", Name: name, Secret: secretOf(name), Body: &Take{TTL: int64(ttl), Nonce: []byte(nonce),
		Acquire: Acquire{Mode: Exclusive}}}
}

// remembered returns a take whose result is retained, with a sealed secret.
func remembered(name, owner string, ttl, remember time.Duration) Command {
	c := takeCommand(name, ttl, "nonce of "+owner)
	c.Secret, c.Body.(*Take).Owner, c.Body.(*Take).Remember, c.Body.(*Take).Sealed = secretOf(owner), owner, int64(remember), []byte("sealed by "+owner)
	return c
}

// taker returns the client of the session that a take opened.
func (r *rig) taker(owner string, got Reply) *peer {
	return &peer{r: r, owner: owner, id: got.Session.ID, seq: TakeSeq}
}

// fromOtherNode returns the same take with a different secret.
func fromOtherNode(c Command) Command {
	t := *c.Body.(*Take)
	t.Sealed = []byte("sealed by another node")
	c.Secret, c.Body = secretOf("another node"), &t
	return c
}

func (r *rig) wantTake(got Reply, state LockState, fence uint64, repeated, ended bool) Reply {
	r.t.Helper()
	r.want(got, OK)
	if got.Lock.State != state || got.Lock.Fence != fence || got.Take.Repeated != repeated || got.Take.Ended != ended {
		r.t.Fatalf("got %+v %+v, want state %d, fence %d, repeated %t, ended %t", got.Lock, got.Take, state, fence, repeated, ended)
	}
	return got
}

func TestTakeOpensOrdinarySession(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	c := remembered("x", "a", 10*time.Second, 0)
	c.Body.(*Take).Metadata, c.Body.(*Take).MaxHold, c.Body.(*Take).Value = map[string]string{"job": "1"}, int64(time.Hour), []byte("v")
	got := r.wantTake(r.apply(c), StateGranted, 1, false, false)
	if s := got.Session; s.TTL != int64(10*time.Second) || s.Now != int64(r.now) || s.Deadline != int64(r.now+10*time.Second) || s.HighestSeq != TakeSeq ||
		got.Lock.Until != int64(r.now+time.Hour) || got.Take.Sealed != nil {
		t.Fatalf("%+v %+v %+v", s, got.Lock, got.Take)
	}
	h, _ := r.m.Live().Holder("ns", "x", 1)
	if h.Session != got.Session.ID || h.Owner != "a" || h.Metadata["job"] != "1" || string(h.Value) != "v" {
		t.Fatalf("%+v", h)
	}
	a, b := r.taker("a", got), r.open("b", time.Hour)
	// Sending the take's acquire separately returns the ticket's state.
	acquire := Command{Kind: KindLockAcquire, Name: "x", Body: &c.Body.(*Take).Acquire}
	if again := r.want(r.apply(a.withSeq(TakeSeq, acquire)), OK); again.Lock.Fence != 1 {
		t.Fatalf("%+v", again.Lock)
	}
	r.want(r.apply(a.withSeq(TakeSeq, acquireCommand("x", 0))), CodeRequestReused)
	if alive := a.keepalive(); len(alive.Holds) != 1 || alive.Holds[0].Ticket != TakeSeq {
		t.Fatalf("%+v", alive)
	}
	b.queue("x", noLimit)
	a.release("x", 1)
	r.wantEvents("2:granted:x")
	a.lock("y")
	if got := r.want(a.do(Command{Kind: KindSessionClose}), OK); got.Closed != 1 {
		t.Fatalf("%d released", got.Closed)
	}
}

func TestTakeRejectionLeavesNoState(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	r.open("b", time.Hour).lock("x")
	for code, change := range map[Code]func(c *Command){
		CodeLocked:        func(c *Command) {},
		CodeLimitMismatch: func(c *Command) { c.Body.(*Take).Mode, c.Body.(*Take).Limit = Semaphore, 2 },
		CodeDeadline:      func(c *Command) { c.NotAfter = 1 },
		CodeBadName:       func(c *Command) { c.Name = "" },
		CodeTooLarge:      func(c *Command) { c.Body.(*Take).Value = make([]byte, MaxValueBytes+1) },
	} {
		c := remembered("x", "a", time.Minute, time.Minute)
		change(&c)
		r.want(r.apply(c), code)
	}
	for name, change := range map[string]func(c *Command){
		"no secret":          func(c *Command) { c.Secret = SecretHash{} },
		"a short ttl":        func(c *Command) { c.Body.(*Take).TTL = MinTTL - 1 },
		"a long memory":      func(c *Command) { c.Body.(*Take).Remember = MaxRemember + 1 },
		"a negative memory":  func(c *Command) { c.Body.(*Take).Remember = -1 },
		"memory of no nonce": func(c *Command) { c.Body.(*Take).Nonce = nil },
		"a long nonce":       func(c *Command) { c.Body.(*Take).Nonce = make([]byte, MaxNonceBytes+1) },
		"too much is sealed": func(c *Command) { c.Body.(*Take).Sealed = make([]byte, MaxSealedBytes+1) },
		"a long owner":       func(c *Command) { c.Body.(*Take).Owner = strings.Repeat("o", MaxOwnerBytes+1) },
		"a strange mode":     func(c *Command) { c.Body.(*Take).Mode = 9 },
	} {
		c := remembered("free", "a", time.Minute, time.Minute)
		change(&c)
		if got := r.apply(c); got.Code != CodeBadRequest {
			t.Errorf("%s: %s", name, got.Code)
		}
	}
	if n := r.m.Live().Counts(); n.Sessions != 1 || n.SessionsOpened != 1 || r.m.lastSession != 1 || r.m.takes.Len() != 0 {
		t.Fatalf("%+v, last session %d, %d takes", n, r.m.lastSession, r.m.takes.Len())
	}
}

func TestTakeRetryReturnsFirstReply(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	first := remembered("x", "a", 10*time.Second, time.Minute)
	a := r.taker("a", r.wantTake(r.apply(first), StateGranted, 1, false, false))
	r.pass(time.Second)
	second := r.wantTake(r.apply(fromOtherNode(first)), StateGranted, 1, true, false)
	if string(second.Take.Sealed) != "sealed by a" || second.Session.ID != a.id || second.Session.Deadline != int64(r.now+9*time.Second) {
		t.Fatalf("%+v %+v", second.Take, second.Session)
	}
	// Neither the retry's secret nor its sealed value grants access.
	outsider := *a
	outsider.owner = "another node"
	r.want(r.apply(outsider.keepaliveCommand()), CodeDenied)

	for what, change := range map[string]func(c *Command){
		"name":     func(c *Command) { c.Name = "y" },
		"ttl":      func(c *Command) { c.Body.(*Take).TTL++ },
		"owner":    func(c *Command) { c.Body.(*Take).Owner = "b" },
		"memory":   func(c *Command) { c.Body.(*Take).Remember++ },
		"mode":     func(c *Command) { c.Body.(*Take).Mode = Shared },
		"wait":     func(c *Command) { c.Body.(*Take).Wait++ },
		"metadata": func(c *Command) { c.Body.(*Take).Metadata = map[string]string{"a": "b"} },
	} {
		c := fromOtherNode(first)
		change(&c)
		if got := r.apply(c); got.Code != CodeRequestReused {
			t.Errorf("another %s: %s", what, got.Code)
		}
	}
	// The same nonce is distinct in another namespace, and in a session open.
	other := fromOtherNode(first)
	other.Namespace = "other"
	r.wantTake(r.apply(other), StateGranted, 2, false, false)
	open := openCommand("a", time.Minute, string(first.Body.(*Take).Nonce))
	if got := r.want(r.apply(open), OK); got.Session.ID == a.id {
		t.Fatal("open returned the take's session")
	}

	r.want(r.apply(resumeCommand(a.id, "a", "r")), OK)
	r.wantTake(r.apply(first), StateGranted, 3, true, false) // the current fencing token
}

func TestTakeOutcomeIsRemembered(t *testing.T) {
	t.Parallel()
	for name, end := range map[string]func(r *rig, a *peer, fence uint64){
		"released":    func(r *rig, a *peer, fence uint64) { a.release("x", fence) },
		"closed":      func(r *rig, a *peer, fence uint64) { r.want(a.do(Command{Kind: KindSessionClose}), OK) },
		"expired":     func(r *rig, a *peer, fence uint64) { r.pass(10 * time.Second).tick() },
		"forced":      func(r *rig, a *peer, fence uint64) { r.want(r.apply(forceCommand("x", fence, true)), OK) },
		"handed over": func(r *rig, a *peer, fence uint64) { r.want(a.do(handOverCommand("x", fence, 1)), OK) },
		"released, and acknowledged": func(r *rig, a *peer, fence uint64) {
			a.release("x", fence)
			a.ack = 5
			a.keepalive()
		},
	} {
		r := newRig(t)
		b := r.open("b", time.Hour)
		b.lock("x")
		take := remembered("x", "a", 10*time.Second, time.Minute)
		take.Body.(*Take).Wait = NoWaitLimit
		a := r.taker("a", r.wantTake(r.apply(take), StateQueued, 0, false, false))
		r.wantTake(r.apply(fromOtherNode(take)), StateQueued, 0, true, false)
		b.release("x", 1)
		r.wantTake(r.apply(fromOtherNode(take)), StateGranted, 2, true, false)
		b.queue("x", noLimit)
		end(r, a, 2)
		r.wantHolder("x", b)
		r.m = restore(t, save(t, r.m.Live()))
		r.elect()
		r.serve()
		got := r.wantTake(r.apply(fromOtherNode(take)), StateGranted, 2, true, true)
		if string(got.Take.Sealed) != "sealed by a" || got.Session.ID != a.id {
			t.Fatalf("%s: %+v %+v", name, got.Take, got.Session)
		}
		r.pass(time.Minute).tick()
		if r.m.takes.Len() != 0 {
			t.Fatalf("%s: it is remembered for too long", name)
		}
		r.wantTake(r.apply(fromOtherNode(take)), StateQueued, 0, false, false)
	}
}

// A take that was never granted has no result worth retaining.
func TestTakeWithoutGrantIsForgotten(t *testing.T) {
	t.Parallel()
	for name, end := range map[string]func(r *rig, a *peer){
		"cancelled": func(r *rig, a *peer) { r.want(a.do(cancelCommand("x", TakeSeq)), OK) },
		"timed out": func(r *rig, a *peer) { r.pass(5 * time.Second).tick() },
		"closed":    func(r *rig, a *peer) { r.want(a.do(Command{Kind: KindSessionClose}), OK) },
		"expired":   func(r *rig, a *peer) { r.pass(10 * time.Second).tick() },
	} {
		r := newRig(t)
		r.open("b", time.Hour).lock("x")
		take := remembered("x", "a", 10*time.Second, time.Minute)
		take.Body.(*Take).Wait = int64(5 * time.Second)
		a := r.taker("a", r.wantTake(r.apply(take), StateQueued, 0, false, false))
		end(r, a)
		if r.m.takes.Len() != 0 || r.m.takes.remembered != 0 {
			t.Fatalf("%s: %d takes", name, r.m.takes.Len())
		}
		if again := r.wantTake(r.apply(take), StateQueued, 0, false, false); again.Session.ID == a.id {
			t.Fatalf("%s: it is the old session", name)
		}
	}
}

// Without Remember, the result lives as long as the session, so a delayed duplicate cannot acquire
// a lock that no caller wants.
func TestTakeWithoutRememberEndsWithSession(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	take := takeCommand("x", 10*time.Second, "n")
	a := r.taker("x", r.wantTake(r.apply(take), StateGranted, 1, false, false))
	a.release("x", 1)
	r.wantTake(r.apply(take), StateGranted, 1, true, true)
	r.pass(10 * time.Second).tick()
	r.wantTake(r.apply(take), StateGranted, 2, false, false)
	if r.m.takes.remembered != 0 {
		t.Fatalf("%d are remembered", r.m.takes.remembered)
	}
	for fence := range uint64(2) { // without a nonce, every take is new
		r.wantTake(r.apply(takeCommand("y", time.Second, "")), StateGranted, 3+fence, false, false)
		r.pass(time.Second)
	}
	if r.m.takes.Len() != 1 {
		t.Fatalf("%d takes", r.m.takes.Len())
	}
}

func TestTakeQuotas(t *testing.T) {
	t.Parallel()
	for ns, fill := range map[string]func(r *rig, by int){
		"ns":    func(r *rig, by int) { r.m.space("ns").remembered += by * MaxRememberedPerNamespace },
		"other": func(r *rig, by int) { r.m.takes.remembered += by * MaxRemembered },
	} {
		r := newRig(t)
		fill(r, 1)
		c := remembered("x", "a", time.Minute, time.Minute)
		c.Namespace = ns
		r.want(r.quiet(c).Replies[0], CodeQuota)
		r.want(r.quiet(remembered("x", "a", time.Minute, 0)).Replies[0], OK) // uses no quota
		fill(r, -1)
		r.want(r.apply(remembered("y", "b", time.Minute, time.Minute)), OK)
		if n := r.m.Live().Counts(); n.QuotaRejections != 1 || n.Sessions != 2 {
			t.Fatalf("%s: %+v", ns, n)
		}
	}
	r := newRig(t)
	r.m.space("ns").sessions = MaxSessionsPerNamespace
	r.want(r.quiet(takeCommand("x", time.Minute, "")).Replies[0], CodeQuota)
}

// Older binaries can read any snapshot that has no takes.
func TestSnapshotWithoutTakesKeepsOldVersion(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	version := func() byte { return save(t, r.m.Live())[len(snapshotMagic)+1] }
	r.wantTake(r.apply(takeCommand("y", time.Hour, "")), StateGranted, 1, false, false)
	if v := version(); v != defaultSnapshotVersion {
		t.Errorf("a snapshot of sessions has version %d", v)
	}
	view := r.m.View()
	r.wantTake(r.apply(remembered("x", "a", time.Second, time.Minute)), StateGranted, 2, false, false)
	if v := version(); v != 4 {
		t.Errorf("a snapshot with a take has version %d", v)
	}
	if v := save(t, view)[len(snapshotMagic)+1]; v != defaultSnapshotVersion {
		t.Errorf("a view from before has version %d", v)
	}
	data := save(t, r.m.Live())
	if again := save(t, restore(t, data).Live()); !bytes.Equal(data, again) {
		t.Error(cmp.Diff(data, again))
	}
	r.pass(time.Minute).tick()
	if v := version(); v != defaultSnapshotVersion {
		t.Errorf("with nothing left to remember it has version %d", v)
	}
}

func TestSnapshotWithInvalidTakesIsRejected(t *testing.T) {
	t.Parallel()
	// A record that outlived its session.
	over := func(change func(x *takeRecord)) func(m *Machine) {
		return func(m *Machine) {
			x := &takeRecord{id: digest{1}, namespace: "ns", session: 2, fence: 1, until: m.now + 1}
			change(x)
			m.addTakeRecord(x)
		}
	}
	live := func(change func(x *takeRecord)) func(m *Machine) {
		return func(m *Machine) {
			first, _ := m.takes.Min()
			x := *first
			change(&x)
			m.takes.Set(&x)
		}
	}
	for name, spoil := range map[string]func(m *Machine){
		"none":                                    func(m *Machine) {},
		"remembered":                              over(func(x *takeRecord) {}),
		"of a session to come":                    over(func(x *takeRecord) { x.session = 3 }),
		"of no session":                           over(func(x *takeRecord) { x.session = 0 }),
		"with a fence to come":                    over(func(x *takeRecord) { x.fence = 99 }),
		"over without ever having held":           over(func(x *takeRecord) { x.fence = 0 }),
		"remembered for too long":                 over(func(x *takeRecord) { x.until = 1 }),
		"over and not remembered":                 over(func(x *takeRecord) { x.until = 0 }),
		"of a namespace with an impossible name":  over(func(x *takeRecord) { x.namespace = "" }),
		"with too much sealed":                    over(func(x *takeRecord) { x.sealed = make([]byte, MaxSealedBytes+1) }),
		"the second of one session":               over(func(x *takeRecord) { x.session = 1 }),
		"over, and its ticket holds":              live(func(x *takeRecord) { x.fence = 1 }),
		"of another namespace than their session": live(func(x *takeRecord) { x.namespace = "other" }),
		"without a ticket": func(m *Machine) {
			x := &takeRecord{id: digest{1}, namespace: "other", session: 2, until: m.now + 1}
			s := &session{stamp: m.stamp, id: 2, namespace: "other", take: x.id, ttl: MinTTL, deadline: m.now + 1, floor: 1}
			m.addSession(s)
			m.addTakeRecord(x)
		},
	} {
		r := newRig(t)
		r.wantTake(r.apply(remembered("x", "a", time.Hour, time.Minute)), StateGranted, 1, false, false)
		r.want(r.apply(Command{Kind: KindSessionClose, Namespace: "ns", Secret: secretOf("b"), Session: r.open("b", time.Hour).id}), OK)
		spoil(r.m)
		_, err := Restore(bytes.NewReader(save(t, r.m.Live())))
		if good := name == "none" || name == "remembered"; good != (err == nil) || err != nil && !errors.Is(err, ErrSnapshot) {
			t.Errorf("%s: %v", name, err)
		}
	}
}
