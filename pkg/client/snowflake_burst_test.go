package client

import (
	"runtime"
	"strings"
	"testing"
	"time"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/protocol/compat"
	"github.com/coordd/coordd/pkg/idgen"
)

// burst generates count increasing IDs of one worker above last, and returns the final one.
func burst(t *testing.T, s *Snowflake, last int64, count int) int64 {
	t.Helper()
	ctx := t.Context()
	worker := s.Worker()
	for i := range count {
		id, err := s.Next(ctx)
		if err != nil || id <= last || idgen.Int53(id).Worker() != worker {
			t.Fatalf("Next %d returned %d, %v; want an ID of worker %d above %d", i, id, err, worker, last)
		}
		last = id
	}
	return last
}

func TestSnowflakeBurstNeitherWaitsNorWastesTime(t *testing.T) {
	// The last window belongs to the usual session for one count, and to a temporary one for the other.
	for _, count := range []int{100_000, 500_000} {
		bubble(t, func(t *testing.T) {
			r := newRig(t)
			c := r.connect(t)
			s := snowflakeOf(t, c, "p", Int53(), Workers(1))
			began := time.Now()
			last := burst(t, s, 0, count)
			if elapsed := time.Since(began); elapsed > 100*time.Millisecond {
				t.Errorf("%d IDs took %v of virtual time, want at most 100ms", count, elapsed)
			}
			check(t, s.Close())
			next := burst(t, snowflakeOf(t, c, "p", Int53(), Workers(1)), last, 1)
			if gap := idgen.Int53(next).Time().Sub(idgen.Int53(last).Time()); gap > 100*time.Millisecond {
				t.Errorf("the next lease starts %v after the last ID, want at most 100ms", gap)
			}
			time.Sleep(time.Second)
			c.mu.Lock()
			defer c.mu.Unlock()
			if len(c.sessions) != 1 {
				t.Errorf("the client has %d sessions after Close, want 1", len(c.sessions))
			}
		})
	}
}

func TestSnowflakeBurstReachesFullWindowsWithinTheTimeout(t *testing.T) {
	bubble(t, func(t *testing.T) {
		c := newRig(t).connect(t, WithTimeout(defaultTimeout))
		burst(t, snowflakeOf(t, c, "p", Int53()), 0, 1_100_000)
	})
}

func TestSnowflakeBurstSurvivesFaults(t *testing.T) {
	for name, script := range map[string]func(Message) Fate{
		"messages": only("worker.extend", Fate{DropReply: true}, Fate{Twice: true}, Fate{DropRequest: true}),
		"session quota": func(m Message) Fate {
			if m.Verb == "session.open" {
				return Fate{Refuse: coorddv1.CodeQuota}
			}
			return Fate{}
		},
	} {
		t.Run(name, func(t *testing.T) {
			bubble(t, func(t *testing.T) {
				r := newRig(t)
				s := snowflakeOf(t, r.connect(t), "p", Int53())
				r.Script(script)
				burst(t, s, 0, 120_000)
			})
		})
	}
}

func TestSnowflakeIdleKeepsWorkerForAMinute(t *testing.T) {
	for _, window := range []time.Duration{0, time.Second, 10 * time.Second} {
		bubble(t, func(t *testing.T) {
			r := newRig(t)
			s := snowflakeOf(t, r.connect(t), "p", Int53(), Workers(1), Window(window))
			burst(t, s, 0, 1)
			time.Sleep(59 * time.Second)
			if _, err := r.connect(t).Snowflake(t.Context(), "p"); codeOf(err) != coorddv1.CodePoolFull {
				t.Errorf("window %v: a second Snowflake returned %v, want POOL_FULL", window, err)
			}
			runtime.KeepAlive(s)
		})
	}
}

func TestCompatFullWindowSurvivesEarlyOutage(t *testing.T) {
	bubble(t, func(t *testing.T) {
		r := newRig(t)
		c := r.connect(t, shortTimeout)
		short := snowflakeOf(t, c, "p", Int53())
		t.Setenv(compat.Variable, "full-window")
		full := snowflakeOf(t, c, "p", Int53())
		defer r.outage()()
		time.Sleep(4 * time.Second)
		burst(t, full, 0, 1)
		if _, err := short.Next(t.Context()); err == nil || !strings.Contains(err.Error(), "COORDD_COMPAT=full-window") {
			t.Errorf("Next after a short window returned %v, want an error that names the setting", err)
		}
	})
}
