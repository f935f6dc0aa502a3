package machine

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/coordd/coordd/internal/protocol/shard"
)

// newFinishedRig returns a rig with job records whose upgrade is finished, and one session.
func newFinishedRig(t tb) (*rig, *peer) {
	r, a := newJobRig(t)
	r.entry(Command{Kind: KindFinishUpgrade}, secretCommand(1))
	return r, a
}

func cleanupCommand(owner string, ttl int64) Command {
	c := openCommand(owner, time.Duration(ttl), "")
	c.Body.(*Open).Metadata = map[string]string{CleanupMetadata: "true"}
	return c
}

func (r *rig) openCleanup(owner string) *peer {
	r.t.Helper()
	return &peer{r: r, owner: owner, id: r.want(r.apply(cleanupCommand(owner, BriefCleanupTTL)), OK).Session.ID}
}

// waitingTake returns a lock.take as the gateway sends it for an Idempotency-Key.
func (r *rig) waitingTake(name, key string) Command {
	c := takeCommand(name, time.Hour, key)
	t := c.Body.(*Take)
	t.Wait = NoWaitLimit
	t.Remember = int64(2 * time.Minute)
	t.Linger = int64(10 * time.Second)
	t.AfterIndex = r.index
	t.Fingerprint = 1
	return c
}

func (r *rig) cancelKey(name, key string) Command {
	c := r.waitingTake(name, key)
	c.NotAfter = 1
	c.Body.(*Take).Abandon = true
	return c
}

// send applies a command without the invariant checks.
func (r *rig) send(c Command) Reply { return r.quiet(c).Replies[0] }

// fillWith sends commands until one is rejected with QUOTA, and returns how many succeeded.
func (r *rig) fillWith(command func(i int) Command) (accepted int) {
	r.t.Helper()
	for ; accepted < 5000; accepted++ {
		if reply := r.send(command(accepted)); reply.Code != OK {
			r.want(reply, CodeQuota)
			r.verify()
			return accepted
		}
	}
	r.t.Fatalf("the cluster accepted %d commands, want QUOTA", accepted)
	return accepted
}

// runJobs completes jobs until the quota rejects one, and returns their number.
func (p *peer) runJobs() (completed int) {
	for ; ; completed++ {
		key := fmt.Sprint("order-", completed)
		grant := p.r.send(p.fill(jobCommand("job", key)))
		if grant.Code != OK {
			p.r.want(grant, CodeQuota)
			return completed
		}
		p.r.want(p.r.send(p.fill(doneCommand("job", key, grant.Lock.Fence, time.Hour))), OK)
	}
}

// fullNamespaces lists the ways in which a namespace can be full.
func fullNamespaces() map[string]func(*rig) {
	ways := map[string]func(*rig){
		"all limits 0": func(r *rig) {
			r.want(r.apply(Command{Kind: KindQuotaSet, Body: &QuotaSet{Namespace: "ns"}}), OK)
		},
		"bytes far below the usage": func(r *rig) {
			for i := range 200 {
				r.send(openCommand(fmt.Sprint("filler-", i), time.Hour, ""))
			}
			r.setQuota("ns", ResourceBytes, 1<<10)
		},
	}
	for resource := range NumResources {
		ways[resource.String()+" at the usage"] = func(r *rig) { r.setQuota("ns", resource, r.usage(resource)) }
		ways[resource.String()+" 0"] = func(r *rig) { r.setQuota("ns", resource, 0) }
	}
	return ways
}

func TestFullNamespaceFreesAndKeepsState(t *testing.T) {
	t.Parallel()
	for name, fill := range fullNamespaces() {
		t.Run(name, func(t *testing.T) {
			r, a := newFinishedRig(t)
			b := r.open("b", time.Hour)
			fences := map[string]uint64{}
			for _, name := range []string{"x", "leader", "handed"} {
				fences[name] = a.lock(name)
			}
			for _, name := range []string{"done", "failed"} {
				fences[name] = r.want(a.do(jobCommand(name, "k")), OK).Lock.Fence
			}
			b.queue("handed", noLimit)
			ticket := b.queue("x", noLimit)
			r.want(r.apply(r.waitingTake("x", "queued")), OK)
			r.want(a.do(createCommand("dense", SeqCreate{Dense: true})), OK)
			r.want(a.do(createCommand("plain", SeqCreate{})), OK)
			number := r.want(a.do(reserveCommand("dense")), OK).Number
			worker := r.want(a.do(workerCommand("pool", 4, 0)), OK).Worker
			r.want(a.do(latchSetCommand("latch", 2)), OK)
			r.want(a.do(reportCommand("g", "w", 4, shard.Active)), OK)
			r.want(b.do(barrierCommand("barrier", 2, noLimit)), OK)
			semaphore := &Acquire{Mode: Semaphore, Limit: 2}
			r.want(a.do(Command{Kind: KindLockAcquire, Name: "permits", Body: semaphore}), OK)

			fill(r)
			r.m = restore(t, save(t, r.m.Live()))
			janitor := r.openCleanup("janitor")
			succeeded := map[Kind]bool{}
			succeed := func(c Command) {
				t.Helper()
				if got := r.apply(c); got.Code != OK {
					t.Errorf("command kind %d returned %s (%+v), want OK", c.Kind, got.Code, got.Detail)
				}
				succeeded[c.Kind] = true
			}
			for _, key := range []string{"queued", "queued", "early", "early"} {
				succeed(r.cancelKey("x", key))
			}
			succeed(a.keepaliveCommand())
			succeed(b.fill(cancelCommand("x", ticket)))
			for _, c := range []Command{
				proclaimCommand("leader", fences["leader"], strings.Repeat("v", MaxValueBytes)),
				barrierCommand("barrier", 2, noLimit),
				handOverCommand("handed", fences["handed"], b.id),
				doneCommand("done", "k", fences["done"], time.Hour),
				failCommand("failed", fences["failed"], "reason"),
				confirmCommand("dense", *number, false),
				reportCommand("g", "w", 4, shard.Leaving),
				{Kind: KindShardReport, Body: &ShardReport{Group: "g", Exit: true}},
				releaseCommand("x", fences["x"]),
			} {
				succeed(a.fill(c))
			}
			for _, c := range []Command{
				extendCommand("pool", worker.Worker, worker.Lease),
				releaseWorkerCommand("pool", worker.Worker, worker.Lease),
				resizeCommand("permits", 3),
				advanceCommand("plain", 100),
				countDownCommand("latch", 1),
				latchSetCommand("latch", 0),
				unmarkCommand("done", "k"),
				forgetGroupCommand("g"),
				{Kind: KindJobForget, Name: "failed"},
				{Kind: KindSeqDelete, Name: "plain"},
				{Kind: KindSessionClose},
			} {
				succeed(janitor.fill(c))
			}
			succeed(resumeCommand(a.id, "a", "nonce"))
			for _, kind := range Kinds() {
				if kinds[kind].request != nil && !kinds[kind].adds && !succeeded[kind] {
					t.Errorf("command kind %d was not tried in a full namespace, want it here or with adds in its row", kind)
				}
			}
		})
	}
}

func TestCleanupSessionAddsNoState(t *testing.T) {
	t.Parallel()
	r, a := newFinishedRig(t)
	r.want(a.do(createCommand("dense", SeqCreate{Dense: true})), OK)
	janitor := r.openCleanup("janitor")
	r.m = restore(t, save(t, r.m.Live()))
	for _, c := range []Command{
		acquireCommand("x", 0), allCommand(0, "x", "y"), createCommand("s", SeqCreate{}), allocCommand("s", 1, 0),
		reserveCommand("dense"), barrierCommand("b", 2, noLimit), latchSetCommand("l", 1),
		latchWaitCommand("l", noLimit), workerCommand("p", 4, 0), reportCommand("g", "w", 4, shard.Active),
	} {
		r.want(janitor.do(c), CodeQuota)
	}
	guest := janitor.withSeq(GuestSeq, unmarkCommand("x", "k"))
	r.want(r.apply(guest.GuestRequest()), CodeQuota)
	janitor.ack = janitor.seq
	for range narrowWindow - 1 {
		r.want(janitor.do(unmarkCommand("x", "k")), OK)
	}
	if text := r.want(janitor.do(unmarkCommand("x", "k")), CodeWindowFull).Detail.Text; !strings.Contains(text, "cleanup session") {
		t.Errorf("WINDOW_FULL has the message %q, want the cleanup session as its cause", text)
	}
}

func TestCleanupSessionsAreBounded(t *testing.T) {
	t.Parallel()
	r, _ := newFinishedRig(t)
	r.setQuota("ns", ResourceSessions, 0)
	r.want(r.apply(cleanupCommand("long", RetainedCleanupTTL+1)), CodeQuota)
	for _, class := range []struct {
		ttl  int64
		want int
	}{{RetainedCleanupTTL, SpareRetainedSessions}, {BriefCleanupTTL, SpareBriefSessions}} {
		if got := r.fillWith(func(int) Command { return cleanupCommand("j", class.ttl) }); got != class.want {
			t.Errorf("%d cleanup sessions opened with TTL %v, want %d", got, time.Duration(class.ttl), class.want)
		}
	}
	r.pass(time.Minute).tick()
	r.openCleanup("janitor")
}

func TestReservesNeedFinishedUpgrade(t *testing.T) {
	t.Parallel()
	r, a := newJobRig(t)
	r.openCleanup("ordinary").lock("x")
	r.setQuota("ns", ResourceBytes, 256<<10)
	a.runJobs()
	r.want(r.apply(r.waitingTake("leader", "k")), CodeQuota)
	r.want(r.apply(Command{Kind: KindQuotaSet, Body: &QuotaSet{Namespace: "ns"}}), OK)
	r.want(r.apply(cleanupCommand("janitor", BriefCleanupTTL)), CodeQuota)
	r.want(r.apply(r.cancelKey("x", "early")), CodeQuota)
}

func TestReservesExceedBuiltInLimits(t *testing.T) {
	t.Parallel()
	r, a := newFinishedRig(t)
	r.want(r.open("b", time.Hour).do(barrierCommand("barrier", 2, noLimit)), OK)
	sp := r.m.spaces["ns"]
	sp.sessions = MaxSessionsPerNamespace
	sp.remembered = MaxRememberedPerNamespace
	sp.waiters = MaxWaitersPerNamespace
	r.want(r.send(openCommand("c", time.Hour, "")), CodeQuota)
	r.want(r.send(cleanupCommand("janitor", BriefCleanupTTL)), OK)
	r.want(r.send(r.cancelKey("x", "early")), OK)
	r.want(r.send(a.fill(barrierCommand("barrier", 2, noLimit))), OK)
}

// Released clients know no cleanup sessions.
func TestFewSessionsOpenFarAboveByteQuota(t *testing.T) {
	t.Parallel()
	r, a := newFinishedRig(t)
	for i := range 300 {
		r.send(a.fill(acquireCommand(fmt.Sprint(i), 0)))
	}
	r.setQuota("ns", ResourceBytes, 1<<10)
	r.fillWith(func(int) Command { return openCommand("a", time.Hour, "") })
	r.wantUsage(ResourceSessions, spareSessionBytes/sessionCharge("a", nil))
}

func TestCancelOfQueuedKeyNeedsNoReserve(t *testing.T) {
	t.Parallel()
	r, a := newFinishedRig(t)
	a.lock("x")
	const waiters = SpareBlockedKeys + 10
	for i := range waiters {
		r.want(r.send(r.waitingTake("x", fmt.Sprint("queued-", i))), OK)
	}
	r.setQuota("ns", ResourceTakes, 0)
	cancelQueued := func(from, to int) {
		for i := from; i < to; i++ {
			r.want(r.send(r.cancelKey("x", fmt.Sprint("queued-", i))), OK)
		}
	}
	cancelQueued(1, waiters)
	r.m = restore(t, save(t, r.m.Live()))
	early := r.fillWith(func(i int) Command { return r.cancelKey("x", fmt.Sprint("early-", i)) })
	if early != SpareBlockedKeys {
		t.Errorf("%d keys without a request were canceled, want %d", early, SpareBlockedKeys)
	}
	cancelQueued(0, waiters)
	r.wantUsage(ResourceWaiters, 0)
	r.want(r.apply(resetQuotaCommand("ns")), OK)
	for _, key := range []string{"queued-0", "early-0"} {
		if got := r.want(r.apply(r.waitingTake("x", key)), OK); !got.Take.Ended {
			t.Errorf("lock.take with the canceled key %s returned %+v, want an ended request", key, got.Lock)
		}
	}
	r.pass(time.Hour).tick()
	r.wantUsage(ResourceTakes, 0)
}

func TestValuesGrowWithinReserve(t *testing.T) {
	t.Parallel()
	r, a := newFinishedRig(t)
	var fences []uint64
	for i := range 100 {
		fences = append(fences, a.lock(fmt.Sprint(i)))
	}
	r.setQuota("ns", ResourceBytes, 0)
	value := strings.Repeat("v", MaxValueBytes)
	grown := r.fillWith(func(i int) Command { return a.fill(proclaimCommand(fmt.Sprint(i), fences[i], value)) })
	if most := SpareValueBytes / MaxValueBytes; grown < most-1 || grown > most {
		t.Errorf("%d values grew, want about %d", grown, most)
	}
}

func TestNarrowWindowAdmitsEachKindOfCleanup(t *testing.T) {
	t.Parallel()
	r, a := newFinishedRig(t)
	fence := a.lock("x")
	r.setQuota("ns", ResourceBytes, 0)
	for _, p := range []*peer{a, r.open("b", time.Hour)} {
		p.ack = 1
		for range Window - 100 {
			r.quiet(p.fill(acquireCommand("y", 0)))
		}
	}
	r.want(a.do(acquireCommand("y", 0)), CodeWindowFull)
	for _, c := range []Command{proclaimCommand("x", fence, "v"), unmarkCommand("x", "k")} {
		for range narrowWindow {
			r.want(a.do(c), OK)
		}
		r.want(a.do(c), CodeWindowFull)
	}
}

func TestRecordsLeaveReserveForLocks(t *testing.T) {
	t.Parallel()
	const quota = 256 << 10
	for name, fill := range map[string]func(*rig, *peer){
		"marks": func(_ *rig, a *peer) { a.runJobs() },
		"marks above a lowered quota": func(r *rig, a *peer) {
			r.setQuota("ns", ResourceBytes, 4*quota)
			a.runJobs()
			r.setQuota("ns", ResourceBytes, quota)
		},
		"sequences": func(r *rig, a *peer) {
			r.fillWith(func(i int) Command { return a.fill(createCommand(fmt.Sprint(i), SeqCreate{})) })
		},
		"latches": func(r *rig, a *peer) {
			r.fillWith(func(i int) Command { return a.fill(latchSetCommand(fmt.Sprint(i), 1)) })
		},
		"workers": func(r *rig, a *peer) {
			r.fillWith(func(int) Command { return a.fill(workerCommand("pool", 1024, 0)) })
		},
	} {
		t.Run(name, func(t *testing.T) {
			r, a := newFinishedRig(t)
			r.setQuota("ns", ResourceBytes, quota)
			fill(r, a)
			full := r.usage(ResourceBytes)
			r.m = restore(t, save(t, r.m.Live()))

			r.want(r.apply(r.waitingTake("leader", "first")), OK)
			r.want(r.apply(r.waitingTake("leader", "second")), OK)
			b := r.open("b", time.Hour)
			r.want(b.do(memberCommand("g", "w", 4)), OK)
			r.want(b.do(reportCommand("g", "w", 4, shard.Active)), OK)

			job := r.waitingTake("job", "job")
			job.Body.(*Take).Metadata = map[string]string{JobKeyMetadata: "new"}
			r.want(r.apply(job), CodeQuota)
			r.want(a.do(jobCommand("job", "new")), CodeQuota)
			r.want(a.do(createCommand("new", SeqCreate{})), CodeQuota)

			holds := r.fillWith(func(i int) Command { return b.fill(acquireCommand(fmt.Sprint("lock-", i), 0)) })
			if grown := r.usage(ResourceBytes) - full; holds < 90 || grown > quota/lockShare+8<<10 {
				t.Errorf("the reserve admitted %d holds in %d bytes, want a quarter of the quota", holds, grown)
			}
		})
	}
}

func TestReserveForLocksRejectsNoJob(t *testing.T) {
	t.Parallel()
	var completed []int
	for _, newRig := range []func(tb) (*rig, *peer){newJobRig, newFinishedRig} {
		r, a := newRig(t)
		r.setQuota("ns", ResourceBytes, 256<<10)
		completed = append(completed, a.runJobs())
	}
	if completed[0] != completed[1] {
		t.Errorf("%d jobs ran after the upgrade, want %d as before", completed[1], completed[0])
	}
}

func TestReserveForLocksBoundsRecords(t *testing.T) {
	t.Parallel()
	const quota = 256 << 10
	r, a := newFinishedRig(t)
	r.setQuota("ns", ResourceBytes, quota)
	a.runJobs()
	r.pass(time.Second)
	var fence uint64
	r.fillWith(func(i int) Command {
		fence = r.want(r.send(a.fill(acquireCommand("plain", 0))), OK).Lock.Fence
		return a.fill(doneCommand("plain", fmt.Sprint(i), fence, time.Hour))
	})
	if code, _ := r.m.View().CheckJobStart("ns", "plain", fence); code != CodeQuota {
		t.Errorf("CheckJobStart returned %s for a hold from the reserve, want QUOTA", code)
	}
	r.fillWith(func(i int) Command {
		r.send(a.fill(Command{Kind: KindShardReport, Body: &ShardReport{Group: fmt.Sprint(i - 1), Exit: true}}))
		return a.fill(reportCommand(fmt.Sprint(i), "w", 4, shard.Active))
	})
	if got, most := r.usage(ResourceBytes), int64(quota+2*quota/lockShare+8<<10); got > most {
		t.Errorf("the namespace uses %d bytes, want at most %d", got, most)
	}
}
