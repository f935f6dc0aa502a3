//go:build unix

package client

import (
	"context"
	"fmt"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"google.golang.org/protobuf/proto"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
)

// BenchmarkLockPair measures the client-side cost of a lock and unlock, including nats.go but
// excluding the kernel, network and service. cpu-ns/op is CPU time, which is largely insensitive to
// other load.
func BenchmarkLockPair(b *testing.B) {
	for _, goroutines := range []int{1, 256} {
		b.Run(fmt.Sprintf("goroutines=%d", goroutines), func(b *testing.B) {
			ctx, client := context.Background(), connectFake(b)
			b.ReportAllocs()
			b.ResetTimer()
			before := processorTime(b)
			var wg sync.WaitGroup
			for g := range goroutines {
				wg.Go(func() {
					name := fmt.Sprint("lock/", g)
					for range (b.N + g) / goroutines {
						if err := pair(ctx, client, name); err != nil {
							b.Error(err)
							return
						}
					}
				})
			}
			wg.Wait()
			b.ReportMetric(float64(processorTime(b)-before)/float64(b.N), "cpu-ns/op")
			b.StopTimer()
		})
	}
}

// Allocation counts catch regressions that timings miss on a loaded host. nats.go accounts for 5
// allocations.
func TestLockPairAllocations(t *testing.T) {
	bubble(t, func(t *testing.T) {
		ctx, client := t.Context(), connectFake(t)
		if n := testing.AllocsPerRun(2000, func() {
			if err := pair(ctx, client, "x"); err != nil {
				t.Fatal(err)
			}
		}); n > 42 {
			t.Errorf("%v allocations for a lock and its unlock", n)
		}
	})
}

// The hand-encoded messages match the protobuf encoding.
func TestMessageEncodingMatchesProtobuf(t *testing.T) {
	cfg, err := newConfig(nil)
	if err != nil {
		t.Fatal(err)
	}
	c := newClient(cfg)
	c.cluster = "cluster"
	s := c.newSession(cfg, 1<<40, []byte("secret"), 3, time.Second, 7)
	s.core.EventsSeen = 9
	r := s.releaseCall("x", 1<<50, false, nil)
	r.seq = 8
	var got coorddv1.LockReleaseRequest
	if err := proto.Unmarshal(s.encodeSingle(nil, r), &got); err != nil {
		t.Fatal(err)
	}
	want := &coorddv1.LockReleaseRequest{Session: 1 << 40, Secret: []byte("secret"), Generation: 3, Cluster: "cluster", Seq: 8, Ack: 7, EventsSeen: 9, Fence: 1 << 50}
	if !proto.Equal(&got, want) {
		t.Errorf("%v, want %v", &got, want)
	}
}

// connectFake returns a client of a fake server, with its session open.
func connectFake(t testing.TB) *Client {
	t.Helper()
	c, err := Connect(t.Context(), inProcessURL, WithTTL(time.Hour), WithNATSOptions(nats.InProcessServer(fakeServer{})))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = c.Close() })
	if _, err := c.session(t.Context()); err != nil {
		t.Fatal(err)
	}
	return c
}

func pair(ctx context.Context, c *Client, name string) error {
	l, err := c.Lock(ctx, name)
	if err != nil {
		return err
	}
	return l.Unlock(ctx)
}

// processorTime returns the CPU time that this process has used.
func processorTime(b *testing.B) time.Duration {
	var u syscall.Rusage
	if err := syscall.Getrusage(syscall.RUSAGE_SELF, &u); err != nil {
		b.Fatal(err)
	}
	return time.Duration(u.Utime.Nano() + u.Stime.Nano())
}
