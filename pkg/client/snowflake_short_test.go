package client

import (
	"runtime"
	"strings"
	"testing"
	"time"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/pkg/idgen"
)

func TestSnowflakeTimeSurvivesShortJobs(t *testing.T) {
	for name, opts := range map[string][]SnowflakeOption{"default window": nil, "long window": {Window(time.Minute)}} {
		t.Run(name, func(t *testing.T) {
			bubble(t, func(t *testing.T) {
				c, last := newRig(t).connect(t), int64(0)
				for job := range 60 {
					s := snowflakeOf(t, c, "p", append(opts, Int53(), Workers(1))...)
					for range 2 {
						// Some jobs end with a spare window.
						time.Sleep(time.Duration(job%4) * 70 * time.Millisecond)
						id, err := s.Next(t.Context())
						check(t, err)
						if ahead := time.Until(idgen.Int53(id).Time()); id <= last || ahead > 200*time.Millisecond {
							t.Fatalf("job %d: ID %d after %d is %v ahead", job, id, last, ahead)
						}
						last = id
					}
					check(t, s.Close())
				}
			})
		})
	}
}

func TestSnowflakePoolSurvivesCrashedJobs(t *testing.T) {
	bubble(t, func(t *testing.T) {
		c := newRig(t).connect(t)
		for range 200 {
			s := snowflakeOf(t, c, "p", Int53())
			id, err := s.Next(t.Context())
			check(t, err)
			if ahead := time.Until(idgen.Int53(id).Time()); ahead > 10*time.Millisecond {
				t.Fatalf("an ID is %v ahead", ahead)
			}
			s.source.End() // no release
			time.Sleep(10 * time.Millisecond)
		}
	})
}

func TestSnowflakesUnreferencedLoseWorkers(t *testing.T) {
	bubble(t, func(t *testing.T) {
		r := newRig(t)
		c, other := r.connect(t), r.connect(t)
		// The client releases the workers of collected Snowflakes before it acquires another one.
		for range 3 {
			snowflakeOf(t, c, "collected", Workers(1), Window(time.Minute))
			runtime.GC()
		}
		// A collected Snowflake is not renewed.
		time.Sleep(61 * time.Second)
		check(t, snowflakeOf(t, other, "collected").Close())
		// Neither is a reachable one that has been idle for a minute.
		idle := snowflakeOf(t, c, "idle", Workers(1), Window(2*time.Second))
		time.Sleep(idleLimit + 5*time.Second)
		check(t, snowflakeOf(t, other, "idle").Close())
		_, err := idle.Next(t.Context())
		check(t, err)
	})
}

// Concurrent requests are batched, and batch results must also name the owners.
func TestSnowflakePoolFullNamesMainOwners(t *testing.T) {
	bubble(t, func(t *testing.T) {
		r := newRig(t)
		var held []*Snowflake
		for owner, n := range map[string]int{"a": 1, "b": 2, "c": 1, "leak": 4} {
			c := r.connect(t, WithOwner(owner))
			for range n {
				held = append(held, snowflakeOf(t, c, "p", Workers(8)))
			}
		}
		c, errs := r.connect(t), make(chan error, 40)
		for range cap(errs) {
			go func() {
				_, err := c.Snowflake(t.Context(), "p")
				errs <- err
			}()
		}
		for range cap(errs) {
			const want = `main owners: "leak" holds 4, "b" holds 2, "a" holds 1, and 1 more`
			if err := <-errs; codeOf(err) != coorddv1.CodePoolFull || !strings.Contains(err.Error(), want) {
				t.Errorf("%v; want %s", err, want)
			}
		}
		runtime.KeepAlive(held)
	})
}

func TestSnowflakeWithALeaderThatRejectsNewFields(t *testing.T) {
	bubble(t, func(t *testing.T) {
		r := newRig(t)
		c := r.connect(t)
		r.Script(func(m Message) Fate {
			var acquire coorddv1.WorkerAcquireRequest
			var release coorddv1.WorkerReleaseRequest
			if m.Verb == "worker.acquire" && unmarshal(m.Body, &acquire) == nil && acquire.FirstWindow != nil ||
				m.Verb == "worker.release" && unmarshal(m.Body, &release) == nil && release.UnusedFrom != 0 {
				return Fate{Refuse: coorddv1.CodeBadRequest}
			}
			return Fate{}
		})
		for range 2 {
			check(t, snowflakeOf(t, c, "p", Workers(1)).Close())
		}
		if a, b := len(r.each(t, "worker.acquire")), len(r.each(t, "worker.release")); a != 4 || b != 4 {
			t.Errorf("%d acquires and %d releases, want 4 of each", a, b)
		}
	})
}
