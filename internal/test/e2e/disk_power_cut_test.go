//go:build disk

package e2e

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
	"time"
)

// cutKinds names how many nodes lose power together.
var cutKinds = []string{"one", "majority", "all"}

// testPowerCuts repeatedly cuts the power of one node, a majority or all nodes under load, in a
// seeded order. Badger rotates its value log during the test, and snapshots are taken.
func testPowerCuts(t *testing.T, seed uint64, one, majority, all int) {
	var order []int
	for kind, n := range []int{one, majority, all} {
		for range n {
			order = append(order, kind)
		}
	}
	rnd := rand.New(rand.NewPCG(seed, 1))
	rnd.Shuffle(len(order), func(i, j int) { order[i], order[j] = order[j], order[i] })

	d := newDrill(t, 1200, 1200, 1200)
	d.load(16)
	rotations, saved := 0, 0 // value log rotations while serving; cuts during a snapshot save
	logs := map[*node]int{}
	for _, nd := range d.Members {
		logs[nd] = lastValueLog(t, nd)
	}
	// Even a short run must cut the power of a log that spans several files.
	for first, ops := d.Members[0], 0; lastValueLog(t, first) == logs[first]; ops += 100 {
		if ops > 20_000 {
			t.Fatalf("%s kept one value log file for %d operations, want a rotation", first.Name, ops)
		}
		d.waitFor(100)
	}
	for i, kind := range order {
		if i > 0 && i%20 == 0 {
			d.settle()
			d.load(16)
		}
		d.waitFor(400)
		saving := d.saving()
		pause(t.Context(), time.Duration(rnd.IntN(60))*time.Millisecond)
		victims := rnd.Perm(len(d.Members))[:kind+1]
		for _, k := range victims {
			rotations += lastValueLog(t, d.Members[k]) - logs[d.Members[k]]
		}
		began := time.Now()
		d.cutPower(victims)
		if saving() {
			saved++
		}
		text := ""
		for _, k := range victims {
			nd := d.Members[k]
			v, err := d.classifyStart(nd, began)
			if err != nil {
				t.Errorf("%s after a power cut: %v", nd.Name, err)
				d.keep(fmt.Sprintf("cut-%d", i+1), nd.DataDir)
			}
			if v.outcome == rejectedStart || err != nil {
				d.replace(nd)
			}
			text += fmt.Sprintf(", %s %s", nd.Name, v.outcome)
		}
		d.waitReady(d.Members...)
		for _, k := range victims {
			logs[d.Members[k]] = lastValueLog(t, d.Members[k])
		}
		t.Logf("power cut %d of %d, %s: all are ready after %v%s", i+1, len(order), cutKinds[kind], time.Since(began).Round(time.Millisecond), text)
	}
	for _, nd := range d.Members {
		rotations += lastValueLog(t, nd) - logs[nd]
	}
	d.waitFor(400)
	d.end()
	t.Logf("%d rotations of value logs; %d cuts while a snapshot was being saved", rotations, saved)
}

// cutPower cuts the power to some nodes' disks, kills their processes and restarts them on the
// surviving data.
func (d *drill) cutPower(which []int) {
	d.t.Helper()
	for _, k := range which {
		if err := d.disks[k].cut(); err != nil {
			d.t.Fatal(err)
		}
	}
	for _, k := range which {
		d.Members[k].Kill()
	}
	for _, k := range which {
		if err := errors.Join(d.disks[k].down(), d.disks[k].up(), d.Members[k].Launch()); err != nil {
			d.t.Fatal(err)
		}
	}
}

// saving continuously saves snapshots of the leader. The returned function stops it and reports
// whether a save was in progress.
func (d *drill) saving() func() bool {
	ctx, cancel := context.WithCancel(context.Background())
	stopped := make(chan bool, 1)
	go func() {
		for {
			err := exec.CommandContext(ctx, d.bin, "snapshot", "save", filepath.Join(os.TempDir(), "backup.snap"),
				"--nats-url", d.urls, "--timeout", "60s").Run()
			if ctx.Err() != nil {
				stopped <- err != nil
				return
			}
		}
	}()
	return func() bool {
		cancel()
		return <-stopped
	}
}

// lastValueLog returns the number of the newest value log file. Each rotation and each opening of
// Badger increments it.
func lastValueLog(t *testing.T, nd *node) int {
	t.Helper()
	logs, err := filepath.Glob(filepath.Join(nd.DataDir, "badger", "*.vlog"))
	if err != nil {
		t.Fatal(err)
	}
	last := 0
	for _, path := range logs {
		var n int
		if _, err := fmt.Sscanf(filepath.Base(path), "%d.vlog", &n); err == nil {
			last = max(last, n)
		}
	}
	return last
}
