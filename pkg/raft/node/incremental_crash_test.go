package node

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strconv"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/google/go-cmp/cmp"

	"github.com/coordd/coordd/pkg/raft"
	"github.com/coordd/coordd/pkg/raft/storage"
)

var errPowerFailure = errors.New("power failure")

// powerSupply fails before one of the durable writes of compaction. All later writes fail too.
type powerSupply struct {
	failAt    int64 // number of the first step that fails, or 0
	onFailure func()
	steps     atomic.Int64
}

func (p *powerSupply) failed() bool { return p.failAt > 0 && p.steps.Load() >= p.failAt }

func (p *powerSupply) step(write func() error) error {
	p.steps.Add(1)
	if p.failed() {
		p.onFailure()
		return errPowerFailure
	}
	return write()
}

type poweredLog struct {
	storage.Log
	power *powerSupply
}

func (l poweredLog) Append(b storage.Batch) error {
	switch {
	case b.Base != nil:
		return l.power.step(func() error { return l.Log.Append(b) })
	case l.power.failed():
		return errPowerFailure
	}
	return l.Log.Append(b)
}

func (l poweredLog) Compact(index uint64) error {
	return l.power.step(func() error { return l.Log.Compact(index) })
}

type poweredSnapshots struct {
	storage.Snapshots
	power *powerSupply
}

func (s poweredSnapshots) Create(meta raft.SnapshotMeta) (w storage.SnapshotWriter, err error) {
	err = s.power.step(func() error {
		w, err = s.Snapshots.Create(meta)
		return err
	})
	return w, err
}

func (s poweredSnapshots) Remove(index, term uint64) error {
	return s.power.step(func() error { return s.Snapshots.Remove(index, term) })
}

// The whole cluster loses power at each write in turn, so that no member can hide another's loss.
func TestIncrementalCompactionSurvivesCrashAtEveryStep(t *testing.T) {
	t.Parallel()
	for _, syncLate := range []bool{false, true} {
		crashed := true
		step := int64(0)
		for crashed && !t.Failed() {
			step++
			crashed = false
			t.Run(fmt.Sprintf("late sync %t/step %d", syncLate, step), func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) { crashed = crashDuringCompaction(t, syncLate, step) })
			})
		}
		if step < 30 && !t.Failed() {
			t.Errorf("workload has %d crash points, want at least 30", step)
		}
	}
}

// crashDuringCompaction reports whether the workload reached the step.
func crashDuringCompaction(t *testing.T, syncLate bool, step int64) bool {
	c := newIncrementalCluster(t, 3)
	ctx, cancel := context.WithCancel(c.ctx())
	defer cancel()
	c.syncLate = syncLate
	c.power = &powerSupply{failAt: step, onFailure: cancel}
	leader := c.start().leader()
	c.ready()
	// The static member list lacks this change, and compaction removes its entry.
	must(t, leader.SetMemberStandby(ctx, c.others(leader)[0].id, true))
	want := leader.view.Load().config

	acknowledged, err := compactionWorkload(ctx, c, leader)
	c.stop()
	crashed := c.power.failed()
	if err != nil && !crashed {
		t.Fatalf("workload returned %v without a crash, want nil", err)
	}

	c.power = &powerSupply{}
	for _, m := range c.members {
		restarted := c.restart(c.nodes[m.ID])
		if diff := cmp.Diff(want, restarted.view.Load().config); diff != "" {
			t.Fatalf("configuration of member %d after the restart (-want +got):\n%s", m.ID, diff)
		}
	}
	leader = c.leader()
	_, commands := leader.machine.state()
	if len(commands) < acknowledged {
		t.Fatalf("leader has %d commands after the restart, want at least %d", len(commands), acknowledged)
	}
	for i, command := range commands {
		if command != strconv.Itoa(i) {
			t.Fatalf("command %d is %q after the restart, want its number", i, command)
		}
	}
	c.write(leader, 12)
	c.agree(len(commands) + 12)
	return crashed
}

// compactionWorkload mixes compaction steps with a backup and a snapshot transfer.
func compactionWorkload(ctx context.Context, c *incrementalCluster, leader *member) (acknowledged int, err error) {
	follower := c.others(leader)[0]
	for ; acknowledged < 90; acknowledged++ {
		synctest.Wait()
		switch acknowledged {
		case 20:
			c.net.Isolate(follower.id)
			defer c.net.Rejoin(follower.id)
		case 25:
			_, err = leader.SaveSnapshot(ctx, io.Discard)
		case 60:
			c.net.Rejoin(follower.id)
			err = follower.WaitApplied(ctx, leader.Status().Commit)
		}
		if err == nil {
			_, err = leader.Propose(ctx, []byte(strconv.Itoa(acknowledged)))
		}
		if err != nil {
			return acknowledged, err
		}
	}
	if _, restored, _ := follower.machine.counts(); restored == 0 {
		return acknowledged, errors.New("follower caught up without a snapshot")
	}
	return acknowledged, nil
}
