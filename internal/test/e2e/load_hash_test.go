//go:build load

package e2e

import (
	"context"
	"fmt"
	"os"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/test/testenv"
)

var hashedLine = regexp.MustCompile(`hashed the state.* took="?([0-9.a-zµ]+)`)

// renewalSample is one renewal, and the leader's resource usage after it.
type renewalSample struct {
	at       time.Time
	took     time.Duration
	cpu      float64 // seconds since the leader's start
	resident int     // MiB
}

// TestLoadStateHash holds a large number of locks on three nodes. It compares renewals and the
// leader's resource usage during a hash with an equally long window before that hash.
func TestLoadStateHash(t *testing.T) {
	const rounds = 5
	// The leader delays a renewal that follows another within 100 ms, which would hide other delays.
	const renewalInterval = 105 * time.Millisecond
	c := newCluster(t, buildBinary(t, "-tags=e2e"), 3)
	c.Configure(testenv.ChartTimeouts...)
	c.Configure("--log-level", "debug")
	interval := max(5*time.Second, time.Duration(*flagLocks)*40*time.Microsecond)
	for _, nd := range c.Members {
		nd.Env = append(nd.Env, "COORDD_E2E_HASH_INTERVAL="+interval.String())
	}
	c.start(c.Members...)
	holdMany(t, c, *flagLocks)
	leader := c.waitLeader(nil)
	term := c.term()

	l := dialLoad(t, c)
	l.open(1, loadTTL)
	w := newWorkload(c, 1000)
	w.pace = 10 * time.Millisecond
	w.during(2, func(ctx context.Context) {
		var samples []renewalSample
		first := len(hashDurations(t, leader)) + 1 // the next hash may have begun during the fill
		for reported := first; reported < first+rounds && !t.Failed(); pause(ctx, renewalInterval) {
			samples = append(samples, sampleRenewal(l, leader))
			hashes := hashDurations(t, leader)
			if len(hashes) <= reported {
				continue
			}
			took := hashes[reported]
			window := took + time.Second // includes the time until this loop noticed the hash
			began := time.Now().Add(-window)
			describe := func(from time.Time) string {
				return summarizeRenewals(samples, from, window) + "; " + w.latencies(from, from.Add(window))
			}
			t.Logf("%d locks, hashed in %v\n  during: %s\n  before: %s", *flagLocks, took.Round(time.Millisecond),
				describe(began), describe(began.Add(-window)))
			reported++
		}
	})
	if got := c.term(); got != term {
		t.Errorf("the term is %d after the hashes, want %d", got, term)
	}
	for _, nd := range c.Members {
		if st, err := queryStatus(nd); err != nil || st.Replica.Result != "agrees" {
			t.Errorf("the status of %s returned %+v, %v; want agreement", nd.Name, st.Replica, err)
		}
	}
}

// holdMany acquires n locks for an hour.
func holdMany(t *testing.T, c *cluster, n int) {
	const perSession, perMessage = 10_000, 1000
	l := dialLoad(t, c)
	l.open(n/perSession, time.Hour)
	for s, session := range l.sessions {
		for from := 0; from < perSession; from += perMessage {
			for _, r := range l.batch(session, uint64(1+from), "lock.acquire", perMessage, func(i int) (string, proto.Message) {
				return fmt.Sprintf("orders/%d", s*perSession+from+i), &coorddv1.LockAcquireRequest{}
			}) {
				if r.Error != nil {
					t.Fatalf("lock.acquire returned %v, want a grant", r.Error)
				}
			}
		}
	}
}

func hashDurations(t *testing.T, nd *node) (all []time.Duration) {
	for line := range strings.Lines(nd.Output()) {
		if m := hashedLine.FindStringSubmatch(line); m != nil && strings.HasSuffix(line, "\n") {
			took, err := time.ParseDuration(m[1])
			testenv.Must(t, err)
			all = append(all, took)
		}
	}
	return all
}

func sampleRenewal(l *loadConn, leader *node) renewalSample {
	s := renewalSample{at: time.Now()}
	l.renew()
	s.took = time.Since(s.at)
	// A scrape after each renewal would cost more CPU time than the hash.
	stat, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", leader.PID()))
	testenv.Must(l.t, err)
	field := func(number int) int {
		n, err := strconv.Atoi(strings.Fields(string(stat))[number-1])
		testenv.Must(l.t, err)
		return n
	}
	const userTicks, systemTicks, residentPages, ticksPerSecond = 14, 15, 24, 100 // see proc_pid_stat(5)
	s.cpu = float64(field(userTicks)+field(systemTicks)) / ticksPerSecond
	s.resident = field(residentPages) * os.Getpagesize() >> 20
	return s
}

// summarizeRenewals describes the renewals that overlap a window.
func summarizeRenewals(samples []renewalSample, from time.Time, length time.Duration) string {
	var inside []renewalSample
	var took []time.Duration
	resident := 0
	for _, s := range samples {
		if s.at.Add(s.took).After(from) && s.at.Before(from.Add(length)) {
			inside = append(inside, s)
			took = append(took, s.took.Round(100*time.Microsecond))
			resident = max(resident, s.resident)
		}
	}
	if len(inside) == 0 {
		return "no renewals"
	}
	slices.Sort(took)
	return fmt.Sprintf("%d renewals, median %v, longest %v; the leader used %.2f s of CPU and up to %d MiB",
		len(took), took[len(took)/2], took[len(took)-1], inside[len(inside)-1].cpu-inside[0].cpu, resident)
}
