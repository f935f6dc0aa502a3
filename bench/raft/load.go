package main

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"time"
)

// cell is a load: each proposer waits for one command to be applied before it proposes the next.
type cell struct {
	Proposers int
	Bytes     int
}

func (c cell) String() string { return fmt.Sprintf("%dx%d", c.Proposers, c.Bytes) }

func parseCell(text string) (cell, error) {
	left, right, _ := strings.Cut(text, "x")
	proposers, leftErr := strconv.Atoi(left)
	bytes, rightErr := strconv.Atoi(right)
	if leftErr != nil || rightErr != nil || proposers < 1 || bytes < 1 {
		return cell{}, fmt.Errorf("invalid cell %q: must be PROPOSERSxBYTES, such as 256x128", text)
	}
	return cell{proposers, bytes}, nil
}

// load runs the proposers for d, and returns the latency of each proposal. Any failure invalidates
// the run, because its outcome may be unknown.
func (c cell) load(leader replica, d time.Duration) ([]time.Duration, error) {
	// Commands are windows into random bytes, so they differ, do not compress and cost nothing.
	const windows = 1 << 20
	random := make([]byte, windows+c.Bytes)
	for i := range random {
		random[i] = byte(rand.Uint32())
	}
	latencies := make([][]time.Duration, c.Proposers)
	errs := make([]error, c.Proposers)
	end := time.Now().Add(d)
	var proposers sync.WaitGroup
	for p := range c.Proposers {
		proposers.Go(func() {
			ctx, cancel := context.WithDeadline(context.Background(), end.Add(timeout))
			defer cancel()
			for start := time.Now(); ; {
				data := random[rand.IntN(windows):][:c.Bytes:c.Bytes]
				if err := leader.propose(ctx, data); err != nil {
					errs[p] = fmt.Errorf("proposer %d failed: %w", p, err)
					return
				}
				now := time.Now()
				latencies[p] = append(latencies[p], now.Sub(start))
				if now.After(end) {
					return
				}
				start = now
			}
		})
	}
	proposers.Wait()
	return slices.Concat(latencies...), errors.Join(errs...)
}

// measurement is the outcome of one load. The resources cover all replicas and the proposers.
type measurement struct {
	Cell         cell
	Proposals    int
	PerSecond    float64
	P50, P99     time.Duration
	CPU          time.Duration // per proposal
	WrittenBytes int64         // per proposal
	PeakBytes    int64         // resident memory
}

func measure(c cell, leader replica, d time.Duration) (measurement, error) {
	var before, after syscall.Rusage
	if err := syscall.Getrusage(syscall.RUSAGE_SELF, &before); err != nil {
		return measurement{}, err
	}
	start := time.Now()
	latencies, err := c.load(leader, d)
	if err != nil {
		return measurement{}, err
	}
	elapsed := time.Since(start)
	if err := syscall.Getrusage(syscall.RUSAGE_SELF, &after); err != nil {
		return measurement{}, err
	}
	slices.Sort(latencies)
	n := len(latencies)
	return measurement{
		Cell:         c,
		Proposals:    n,
		PerSecond:    float64(n) / elapsed.Seconds(),
		P50:          latencies[n/2],
		P99:          latencies[n*99/100],
		CPU:          (cpuTime(&after) - cpuTime(&before)) / time.Duration(n),
		WrittenBytes: 512 * (after.Oublock - before.Oublock) / int64(n),
		PeakBytes:    after.Maxrss << 10,
	}, nil
}

func cpuTime(u *syscall.Rusage) time.Duration { return time.Duration(u.Utime.Nano() + u.Stime.Nano()) }
