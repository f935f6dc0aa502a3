package jobstates

import (
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/coordd/coordd/internal/machine"
	"github.com/coordd/coordd/internal/test/alertcheck"
)

// Result holds what a seed leaves to its caller.
type Result struct {
	Timeline *alertcheck.Timeline
	Events   map[string]int // counts what the seed covered
}

type world struct {
	*cluster
	Result
	rnd       *rand.Rand
	queue     []event // sorted by time
	end       time.Time
	schedules []*schedule
	jobs      []*job
	named     bool      // --metrics-names
	hostsUpAt time.Time // after a power failure
	leader    int
	exact     bool // no edit or restore hides a missed run from the counter
}

type event struct {
	at time.Time
	do func()
}

// Run simulates one seed. The caller must pass the result's timeline to [alertcheck.Check].
func Run(seed uint64) (result Result, err error) {
	defer func() {
		switch p := recover().(type) {
		case nil:
		case failure:
			err = fmt.Errorf("seed %d at %s", seed, p)
		default:
			panic(p)
		}
	}()
	w := newWorld(seed)
	for len(w.queue) > 0 && w.queue[0].at.Before(w.end) {
		e := w.queue[0]
		w.queue = w.queue[1:]
		w.now = e.at
		e.do()
	}
	w.load(w.save())
	w.checkCounter()
	return w.Result, nil
}

func newWorld(seed uint64) *world {
	w := &world{rnd: rand.New(rand.NewPCG(seed, 75)), exact: true}
	w.Result = Result{Timeline: alertcheck.New(fmt.Sprint("seed-", seed)), Events: map[string]int{}}
	// Both Thursdays precede a change of daylight saving time in Europe.
	thursday := pick(w, time.Date(2027, 3, 25, 0, 0, 0, 0, time.UTC), time.Date(2027, 10, 28, 0, 0, 0, 0, time.UTC))
	w.cluster = newCluster(thursday.Add(w.upTo(30 * time.Hour)).Truncate(time.Second).Add(time.Millisecond))
	w.schedules = fastSchedules
	w.end = w.now.Add(2*time.Hour + w.upTo(3*time.Hour))
	if seed%20 == 0 {
		w.schedules = slowSchedules
		w.end = w.now.Add(110 * time.Hour)
	}
	w.named = w.chance(0.7)
	w.finishUpgrade()
	for i := range 3 {
		w.addJob(fmt.Sprint("job-", i))
	}
	w.at(w.now, w.scrape)
	w.sometime(0.3, w.failPower)
	w.sometime(0.2, w.exhaustQuota)
	w.sometime(0.3, w.backUp)
	w.sometime(0.5, func() { w.load(w.save()) })
	return w
}

func (w *world) at(t time.Time, do func()) {
	i, _ := slices.BinarySearchFunc(w.queue, t, func(e event, t time.Time) int {
		if e.at.After(t) {
			return 1
		}
		return -1
	})
	w.queue = slices.Insert(w.queue, i, event{t, do})
}

func (w *world) after(d time.Duration, do func()) { w.at(w.now.Add(d), do) }

// sometime schedules an event with the given probability.
func (w *world) sometime(probability float64, do func()) {
	if w.chance(probability) {
		w.after(w.upTo(w.end.Sub(w.now)), do)
	}
}

func (w *world) chance(p float64) bool { return w.rnd.Float64() < p }

func (w *world) upTo(d time.Duration) time.Duration {
	return time.Duration(w.rnd.Int64N(int64(max(d, 1))))
}

// anyScale draws each order of magnitude between a millisecond and longest equally often.
func (w *world) anyScale(longest time.Duration) time.Duration {
	return time.Duration(float64(time.Millisecond) * math.Pow(float64(longest/time.Millisecond), w.rnd.Float64()))
}

func pick[T any](w *world, options ...T) T { return options[w.rnd.IntN(len(options))] }

// failPower ends all attempts at one moment, and keeps the hosts down for a while.
func (w *world) failPower() {
	w.Events["power failure"]++
	w.hostsUpAt = w.now.Add(w.upTo(w.end.Sub(w.born) / 5))
	for _, j := range w.jobs {
		if j.attempt != nil {
			j.finish(j.attempt, lost)
		}
	}
}

// exhaustQuota rejects all starts for a while.
func (w *world) exhaustQuota() {
	limit := func(holds int64) {
		body := &machine.QuotaSet{Namespace: namespace, Limits: machine.NoQuotas(), Reset: holds < 0}
		if holds >= 0 {
			body.Limits[machine.ResourceHolds] = holds
		}
		w.mustApply(machine.Command{Kind: machine.KindQuotaSet, Body: body})
	}
	limit(0)
	w.after(w.upTo(w.end.Sub(w.born)/10), func() { limit(-1) })
}

// backUp saves the state, and replaces the cluster with that state later.
func (w *world) backUp() {
	backup := w.save()
	var restores []func()
	for _, j := range w.jobs {
		restores = append(restores, j.backUp())
	}
	w.after(w.upTo(w.end.Sub(w.born)/3), func() {
		w.Events["restore"]++
		w.exact = false
		w.restore(backup)
		for _, restore := range restores {
			restore()
		}
	})
}
