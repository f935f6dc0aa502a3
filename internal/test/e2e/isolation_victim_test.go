//go:build e2e

package e2e

import (
	"bufio"
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"log/slog"
	"os"
	"os/exec"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/pkg/client"
)

// The victim is the tenant that must not notice a flood. It has its own process, because the
// goroutines of a flood would delay both its requests and its stall meter.

const (
	envVictim = "COORDD_E2E_VICTIM"

	victimTTL           = 5 * time.Second
	victimHolders       = 4 // on each surface
	victimProbeInterval = 100 * time.Millisecond
	victimProbeTimeout  = victimTTL + time.Second
)

// The commands of a victim process. Each returns a victimReport.
const (
	victimReset  = "reset"  // starts a new report
	victimSettle = "settle" // waits for the pending acquires
	victimVerify = "verify" // checks at the server that every lock is still held
)

type victimConfig struct {
	Profile    *testenv.Profile
	NATS, HTTP string
}

// victimReport has the worst results since the last reset.
type victimReport struct {
	GoAcquire, HTTPAcquire time.Duration // without the stalls of the host
	RawAcquire             time.Duration // with them
	HTTPRenewal            time.Duration
	GoLeaseLeft            time.Duration // the Go client does not expose its renewals
	GoLog                  string        // shows whether the Go client has left its server
	Failures               []string
}

func (r *victimReport) acquire() time.Duration { return max(r.GoAcquire, r.HTTPAcquire) }

// startVictim starts a victim that is connected to nd.
func startVictim(t *testing.T, nd *node) *child {
	text, err := json.Marshal(victimConfig{nd.Profile, nd.NATSURL, nd.HTTP})
	testenv.Must(t, err)
	cmd := exec.Command("/proc/self/exe", "-test.run=^TestVictimProcess$")
	cmd.Env = append(os.Environ(), envVictim+"="+string(text))
	return startProcess(t, cmd)
}

func commandVictim(t *testing.T, p *child, command string) (r victimReport) {
	t.Helper()
	_, err := fmt.Fprintln(p.in, command)
	if err == nil && p.out.Scan() && json.Unmarshal(p.out.Bytes(), &r) == nil {
		return r
	}
	output := p.out.Text()
	for p.out.Scan() {
		output += "\n" + p.out.Text()
	}
	t.Fatalf("the victim responded to %s with %q, want a report", command, output)
	return r
}

type victim struct {
	cfg     victimConfig
	stalls  *stallMeter
	client  *client.Client
	locks   []*client.Lock
	fences  map[string]uint64 // of all held locks, by name
	probing [2]sync.Mutex     // held during an acquire

	mu     sync.Mutex
	report victimReport
}

// TestVictimProcess is not a real test. It is the entry point of the victim of TestIsolation.
func TestVictimProcess(t *testing.T) {
	text := os.Getenv(envVictim)
	if text == "" {
		return
	}
	ctx := t.Context()
	v := &victim{stalls: startStallMeter(t, 0), fences: map[string]uint64{}}
	testenv.Must(t, json.Unmarshal([]byte(text), &v.cfg))
	v.hold(t)
	go v.probe(ctx, &v.probing[0], "the Go client", &v.report.GoAcquire,
		func(ctx context.Context, name string) (unlocker, error) {
			return v.client.Lock(ctx, name)
		})
	web := v.newHTTPClient()
	go v.probe(ctx, &v.probing[1], "HTTP", &v.report.HTTPAcquire, func(ctx context.Context, name string) (unlocker, error) {
		return web.lock(ctx, name, "victim", victimTTL, 0)
	})
	for in := bufio.NewScanner(os.Stdin); in.Scan(); {
		for i := range v.probing {
			v.probing[i].Lock()
		}
		if in.Text() == victimVerify {
			v.verify(ctx)
		}
		v.update(func(r *victimReport) {
			testenv.Must(t, json.NewEncoder(os.Stdout).Encode(r))
			if in.Text() == victimReset {
				*r = victimReport{GoLeaseLeft: victimTTL}
			}
		})
		for i := range v.probing {
			v.probing[i].Unlock()
		}
	}
}

func (v *victim) update(change func(*victimReport)) {
	v.mu.Lock()
	defer v.mu.Unlock()
	change(&v.report)
}

func (v *victim) fail(format string, args ...any) {
	v.update(func(r *victimReport) { r.Failures = append(r.Failures, fmt.Sprintf(format, args...)) })
}

// Write receives the log of the Go client.
func (v *victim) Write(line []byte) (int, error) {
	v.update(func(r *victimReport) { r.GoLog += "\n" + string(bytes.TrimSpace(line)) })
	return len(line), nil
}

func (v *victim) newHTTPClient() *httpClient {
	return &httpClient{
		http:    v.cfg.Profile.HTTPClient(v.cfg.Profile.App),
		nodes:   []*node{endpoint(v.cfg.Profile, v.cfg.HTTP)},
		retries: new(atomic.Int64),
	}
}

// hold acquires the locks that the victim must keep.
func (v *victim) hold(t *testing.T) {
	ctx := t.Context()
	var err error
	v.client, err = connectApp(ctx, v.cfg.Profile, v.cfg.NATS, client.WithTTL(victimTTL),
		client.WithSlog(slog.New(slog.NewTextHandler(v, nil))))
	testenv.Must(t, err)
	for i := range victimHolders {
		session, err := v.client.NewSession(ctx, client.WithTTL(victimTTL))
		testenv.Must(t, err)
		l, err := session.Lock(ctx, fmt.Sprint("held/go/", i))
		testenv.Must(t, err)
		v.locks = append(v.locks, l)
		v.fences[l.Name()] = l.Fence()

		name := fmt.Sprint("held/http/", i)
		h, err := v.newHTTPClient().lock(ctx, name, "victim", victimTTL, 0)
		testenv.Must(t, err)
		v.fences[name] = h.fence
		// The holders renew at different times, so that a short flood meets a renewal.
		go v.renew(ctx, h, victimTTL/3*time.Duration(i)/victimHolders)
	}
	go v.watchLeases(ctx)
}

func (v *victim) watchLeases(ctx context.Context) {
	for ; ctx.Err() == nil; pause(ctx, victimProbeInterval/4) {
		for _, l := range v.locks {
			left := l.Remaining()
			v.update(func(r *victimReport) { r.GoLeaseLeft = min(r.GoLeaseLeft, left) })
		}
	}
}

func (v *victim) renew(ctx context.Context, h *httpHold, delay time.Duration) {
	for pause(ctx, delay); ctx.Err() == nil; pause(ctx, time.Until(h.since.Add(h.until.Sub(h.since)/3))) {
		began := time.Now()
		lease, cancel := context.WithDeadline(ctx, h.until)
		err := h.renew(lease)
		cancel()
		v.update(func(r *victimReport) { r.HTTPRenewal = max(r.HTTPRenewal, time.Since(began)) })
		if err != nil {
			v.fail("PUT %s returned %v, want a renewal within the lease", h.path, err)
			return
		}
	}
}

type unlocker interface{ Unlock(context.Context) error }

// probe acquires and releases free locks, and records the longest acquire in worst.
func (v *victim) probe(ctx context.Context, busy *sync.Mutex, surface string, worst *time.Duration,
	acquire func(context.Context, string) (unlocker, error)) {
	for i := 0; ctx.Err() == nil; i++ {
		busy.Lock()
		attempt, cancel := context.WithTimeout(ctx, victimProbeTimeout)
		began := time.Now()
		l, err := acquire(attempt, fmt.Sprintf("free/%s/%d", surface, i))
		raw := time.Since(began)
		latency := v.stalls.since(began)
		v.update(func(r *victimReport) {
			*worst = max(*worst, latency)
			r.RawAcquire = max(r.RawAcquire, raw)
		})
		if err != nil {
			v.fail("acquire through %s returned %v, want a grant", surface, err)
		} else if err := l.Unlock(attempt); err != nil {
			v.fail("release through %s returned %v, want success", surface, err)
		}
		cancel()
		busy.Unlock()
		pause(ctx, victimProbeInterval)
	}
}

func (v *victim) verify(ctx context.Context) {
	for _, l := range v.locks {
		if err := l.Valid(); err != nil {
			v.fail("Valid of %s returned %v, want a held lock", l.Name(), err)
		}
	}
	ctx, cancel := context.WithTimeout(ctx, victimProbeTimeout)
	defer cancel()
	for name, fence := range v.fences {
		l, err := v.client.LockInfo(ctx, name)
		if err != nil || len(l.Holders) != 1 || l.Holders[0].Fence != fence {
			v.fail("LockInfo of %s returned the holders %v and %v, want fence %d", name, l.Holders, err, fence)
		}
	}
}
