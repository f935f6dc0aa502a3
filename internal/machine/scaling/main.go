package main

import (
	"fmt"
	"log"
	"os"
	"runtime"
	"slices"
	"text/tabwriter"

	"github.com/coordd/coordd/internal/machine"
)

// These factors limit the work at 100 times the base size, relative to the smaller sizes. A logarithm
// or its square stays below them, and linear work approaches 10.
const (
	maxGrowth = 2
	// After a view, each level of a tree costs a copy of a whole node.
	maxGrowthAfterView = 3
)

var scales = [...]int{1, 10, 100}

// series is one measure of work at each scale.
type series [len(scales)]float64

func (s series) grows(limit float64) bool { return s[2] > limit*max(s[0], s[1]) }

func (s series) String() string { return fmt.Sprintf("%.0f\t%.0f\t%.0f", s[0], s[1], s[2]) }

// row is the work of one operation in one dimension.
type row struct {
	blocks, bytes, bytesAfterView series
}

func (r *row) grows() bool {
	return r.blocks.grows(maxGrowth) || r.bytes.grows(maxGrowth) || r.bytesAfterView.grows(maxGrowthAfterView)
}

func main() {
	log.SetFlags(0)
	runtime.GOMAXPROCS(1) // ReadMemStats waits for all processors, which is slow on a busy host
	checkKinds()
	table := tabwriter.NewWriter(os.Stdout, 0, 0, 2, ' ', 0)
	fmt.Fprintln(table, "dimension\toperation\tblocks 1x\t10x\t100x\tbytes 1x\t10x\t100x\tafter a view 1x\t10x\t100x\t")
	failed := 0
	for _, d := range dimensions {
		operations := d.allOperations()
		for i, r := range d.measure(operations) {
			note := ""
			switch {
			case r.grows() && operations[i].grows != "":
				note = "accepted: " + operations[i].grows
			case r.grows():
				note = "GROWS"
				failed++
			}
			fmt.Fprintf(table, "%s\t%s\t%v\t%v\t%v\t%s\n", d.name, operations[i].name, r.blocks, r.bytes, r.bytesAfterView, note)
		}
	}
	if err := table.Flush(); err != nil {
		log.Fatal(err)
	}
	if failed > 0 {
		log.Fatalf("the work of %d operations GROWS with the state, want at most logarithmic growth", failed)
	}
}

// checkKinds requires a common operation for every kind of command.
func checkKinds() {
	missing := machine.Kinds()
	w := newWorld()
	for _, o := range commonOperations {
		if o.command != nil {
			c := o.command(w)
			w.expect(o.code, w.apply(c))
			missing = slices.DeleteFunc(missing, func(k machine.Kind) bool { return k == c.Kind })
		}
	}
	if len(missing) > 0 {
		log.Fatalf("commonOperations has no command of the kinds %v, want one for every kind", missing)
	}
}

func (d *dimension) measure(operations []operation) []row {
	rows := make([]row, len(operations))
	for i, scale := range scales {
		log.SetPrefix(fmt.Sprintf("%s at %dx: ", d.name, scale))
		w := newWorld()
		w.size = d.base * scale
		d.grow(w, w.size)
		for j, o := range operations {
			log.SetPrefix(fmt.Sprintf("%s at %dx, %s: ", d.name, scale, o.name))
			rows[j].blocks[i] = o.leastWork(w, executedBlocks, false)
			rows[j].bytes[i] = o.leastWork(w, allocatedBytes, false)
			rows[j].bytesAfterView[i] = o.leastWork(w, allocatedBytes, true)
		}
	}
	log.SetPrefix("")
	return rows
}

// leastWork returns the lowest work per item in three runs. That omits amortized work, such as the
// split of a tree's node or the growth of a slice.
func (o *operation) leastWork(w *world, count func(run func()) uint64, afterView bool) float64 {
	var runs [3]float64
	for i := range runs {
		run := o.prepare(w)
		if afterView {
			w.m.View()
		}
		var items int
		work := count(func() { items = run() })
		runs[i] = float64(work) / float64(items)
		w.undo()
	}
	return slices.Min(runs[:])
}
