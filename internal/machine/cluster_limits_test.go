package machine

import (
	"fmt"
	"testing"
	"time"

	"github.com/coordd/coordd/internal/protocol/shard"
	"github.com/coordd/coordd/pkg/idgen"
)

// forEachUpgradeState runs a test with the result that a namespace below its share gets at a limit of
// the cluster.
func forEachUpgradeState(t *testing.T, test func(t *testing.T, r *rig, a *peer, want Code)) {
	t.Run("finished", func(t *testing.T) {
		r, a := newFinishedRig(t)
		test(t, r, a, OK)
	})
	t.Run("unfinished", func(t *testing.T) {
		r, a := newJobRig(t)
		test(t, r, a, CodeQuota)
	})
}

// fillNamespaces sends each commands in each of n new namespaces, and returns a session of the last.
func (r *rig) fillNamespaces(n, each int, command func(i int) Command) (last *peer) {
	for i := range n {
		open := openCommand("filler", time.Hour, "")
		open.Namespace = fmt.Sprint("team", i)
		last = &peer{r: r, ns: open.Namespace, owner: "filler", id: r.send(open).Session.ID}
		for j := range each {
			r.want(r.send(last.fill(command(j))), OK)
		}
	}
	return last
}

func TestClusterLimitOfPoolsServesShares(t *testing.T) {
	t.Parallel()
	forEachUpgradeState(t, func(t *testing.T, r *rig, a *peer, want Code) {
		pool := func(i int) Command { return workerCommand(fmt.Sprint(i), 4, 0) }
		const teams = 20
		filler := r.fillNamespaces(teams, MaxPools/teams, pool)
		r.want(filler.do(pool(MaxPools)), CodeQuota)
		r.want(a.do(pool(0)), want)
		r.m = restore(t, save(t, r.m.Live()))
		if want != OK {
			return
		}
		got := 1 + r.fillWith(func(i int) Command { return a.fill(pool(1 + i)) })
		if share := MaxPools / (teams + 1); got != share {
			t.Errorf("the namespace got %d pools in a full cluster, want its share of %d", got, share)
		}
	})
}

func TestClusterLimitOfSequencesServesShares(t *testing.T) {
	t.Parallel()
	r, a := newFinishedRig(t)
	create := func(i int) Command { return createCommand(fmt.Sprint(i), SeqCreate{}) }
	filler := r.fillNamespaces(20, MaxSequences/20, create)
	r.want(r.send(filler.fill(create(MaxSequences))), CodeQuota)
	r.want(a.do(create(0)), OK)
}

// One namespace can use all reserved numbers of the cluster.
func TestClusterLimitOfNumbersServesShares(t *testing.T) {
	t.Parallel()
	r, a := newJobRig(t)
	var filler *peer
	for i := range idgen.MaxOpenOfCluster / idgen.MaxOpenNumbers {
		name := fmt.Sprint(i)
		filler = r.fillNamespaces(1, 1, func(int) Command { return createCommand(name, SeqCreate{Dense: true}) })
		for range idgen.MaxOpenNumbers / 500 {
			cs := make([]Command, 500)
			for j := range cs {
				cs[j] = filler.fill(reserveCommand(name))
			}
			r.quiet(cs...)
		}
	}
	filler = r.fillNamespaces(1, 1, func(int) Command { return createCommand("dense", SeqCreate{Dense: true}) })
	r.want(r.send(a.fill(createCommand("dense", SeqCreate{Dense: true}))), OK)
	r.want(r.send(a.fill(reserveCommand("dense"))), CodeQuota)
	r.quiet(Command{Kind: KindFinishUpgrade}, secretCommand(1))
	r.want(r.send(filler.fill(reserveCommand("dense"))), CodeQuota)
	r.want(r.send(a.fill(reserveCommand("dense"))), OK)
}

func TestClusterLimitOfResultsServesShares(t *testing.T) {
	t.Parallel()
	forEachUpgradeState(t, func(t *testing.T, r *rig, _ *peer, want Code) {
		for _, ns := range []string{"first", "second"} {
			r.openIn(ns, "filler")
		}
		r.m.takes.remembered = MaxRemembered
		r.m.spaces["first"].remembered = MaxRememberedPerNamespace - 1
		greedy := r.waitingTake("x", "k")
		greedy.Namespace = "first"
		r.want(r.send(greedy), CodeQuota)
		r.want(r.send(r.waitingTake("x", "k")), want)
	})
}

func TestClusterLimitOfGroupRecordsServesShares(t *testing.T) {
	t.Parallel()
	forEachUpgradeState(t, func(t *testing.T, r *rig, a *peer, want Code) {
		var filler *peer
		for i := range 10 {
			filler = r.fillNamespaces(1, 1, func(int) Command { return reportCommand(fmt.Sprint(i), "w", 4, shard.Active) })
		}
		r.m.shards.budget.clusterLimit = r.m.shards.budget.total
		r.want(a.do(reportCommand("g", "w", 4, shard.Active)), want)
		r.want(filler.do(reportCommand("9", "w", 4, shard.Leaving)), OK)
		r.want(r.openIn(filler.ns, "new").do(reportCommand("new", "w", 4, shard.Active)), CodeQuota)
	})
}

func TestClusterLimitOfJobRecordsServesShares(t *testing.T) {
	t.Parallel()
	forEachUpgradeState(t, func(t *testing.T, r *rig, a *peer, want Code) {
		fail := func(p *peer, name string) { p.release(name, r.want(p.do(jobCommand(name, "k")), OK).Lock.Fence) }
		filler := r.openIn("other", "filler")
		for i := range 20 {
			fail(filler, fmt.Sprint("job-", 10+i))
		}
		r.m.jobs.budget.clusterLimit = r.m.jobs.budget.total
		for i := range 5 {
			fail(a, fmt.Sprint("job-", i))
		}
		r.wantUsage(ResourceJobs, map[Code]int64{OK: 5}[want])

		// The overdraft of one namespace costs the other no more records than a new one needs.
		fail(filler, "job-99")
		if got := r.m.spaces["other"].jobs; got < 19 || got > 20 {
			t.Errorf("the namespace above its share has %d job records, want 19 or 20", got)
		}
	})
}

func TestClusterLimitOfMarksServesShares(t *testing.T) {
	t.Parallel()
	r, a := newJobRig(t)
	fence := r.want(a.do(jobCommand("job", "k")), OK).Lock.Fence
	mark := new(Mark)
	for team := range 20 {
		ns := fmt.Sprintf("team%02d", team)
		const each = (MaxMarks + SpareMarks) / 20
		for i := range each {
			r.m.marks.Load(fmt.Sprintf("%s\x00job\x00%06d", ns, i), mark)
		}
		r.m.countMarks(ns, each)
	}
	wantStart := func(want Code) {
		t.Helper()
		if got, _ := r.m.View().CheckJobStart("ns", "job", fence); got != want {
			t.Errorf("CheckJobStart returned %s in a full cluster, want %s", got, want)
		}
	}
	wantStart(CodeQuota)
	r.quiet(Command{Kind: KindFinishUpgrade}, secretCommand(1))
	wantStart(OK)
	r.want(r.send(a.fill(doneCommand("job", "k", fence, time.Hour))), OK)
	if !r.m.clusterLacksMark("team00", 0) {
		t.Error("a namespace above its share may start a job, want a rejection")
	}
}
