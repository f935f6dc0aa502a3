package kubelock_test

import (
	"context"
	"errors"
	"testing"
	"time"

	"k8s.io/client-go/tools/leaderelection"
	"k8s.io/client-go/tools/leaderelection/resourcelock"

	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/pkg/client"
	"github.com/coordd/coordd/pkg/client/fence"
	"github.com/coordd/coordd/pkg/client/kubelock"
)

const (
	election = "controller"
	// longLease outlasts testenv.Timeout, so a test that waits for it in real time fails.
	longLease = 6 * time.Minute
)

type config = leaderelection.LeaderElectionConfig

func releaseOnCancel(c *config) { c.ReleaseOnCancel = true }

func timing(lease, renewDeadline time.Duration) func(*config) {
	return func(c *config) { c.LeaseDuration, c.RenewDeadline = lease, renewDeadline }
}

// candidate is a real client-go elector on a kubelock.Lock.
type candidate struct {
	t       *testing.T
	lock    *kubelock.Lock
	elector *leaderelection.LeaderElector
	terms   chan context.Context // the result of Lock.Context in each OnStartedLeading

	cancel context.CancelFunc
	done   chan struct{} // closed when Run returns
}

func newLock(t *testing.T, c *client.Client, identity string) *kubelock.Lock {
	t.Helper()
	lock, err := kubelock.New(c, election, identity)
	testenv.Must(t, err)
	return lock
}

func campaign(t *testing.T, lock *kubelock.Lock, options ...func(*config)) *candidate {
	t.Helper()
	c := &candidate{t: t, lock: lock, terms: make(chan context.Context, 8)}
	cfg := config{Lock: lock, LeaseDuration: longLease, RenewDeadline: longLease / 2, RetryPeriod: 20 * time.Millisecond,
		Callbacks: leaderelection.LeaderCallbacks{
			OnStartedLeading: func(context.Context) {
				// Without client-go's context as the parent, only the adapter can cancel this one.
				ctx, cancel := lock.Context(context.Background())
				context.AfterFunc(t.Context(), cancel)
				c.terms <- ctx
			},
			OnStoppedLeading: func() {},
		}}
	for _, option := range options {
		option(&cfg)
	}
	var err error
	c.elector, err = leaderelection.NewLeaderElector(cfg)
	testenv.Must(t, err)
	c.run()
	return c
}

func (c *candidate) run() {
	ctx, cancel := context.WithCancel(c.t.Context())
	done := make(chan struct{})
	c.cancel, c.done = cancel, done
	go func() {
		defer close(done)
		c.elector.Run(ctx)
	}()
	c.t.Cleanup(func() { receive(c.t, "Run to return", done) })
}

func (c *candidate) stop() {
	c.t.Helper()
	c.cancel()
	receive(c.t, "Run to return", c.done)
}

func (c *candidate) elected() context.Context {
	c.t.Helper()
	return receive(c.t, c.lock.Identity()+" to be elected", c.terms)
}

// follows waits until the candidate reports the given leader, and checks that it was not elected.
func (c *candidate) follows(leader string) {
	c.t.Helper()
	testenv.Eventually(c.t, "the leader "+leader, func() bool { return c.elector.GetLeader() == leader })
	if len(c.terms) > 0 || c.elector.IsLeader() {
		c.t.Fatalf("%s was elected while %s leads", c.lock.Identity(), leader)
	}
}

func receive[T any](t *testing.T, what string, ch <-chan T) (v T) {
	t.Helper()
	select {
	case v = <-ch:
	case <-time.After(testenv.Timeout):
		t.Fatalf("timed out waiting for %s", what)
	}
	return v
}

func token(ctx context.Context) uint64 { return fence.FromContext(ctx).Fence() }

func record(holder string) resourcelock.LeaderElectionRecord {
	return resourcelock.LeaderElectionRecord{HolderIdentity: holder, LeaseDurationSeconds: int(longLease.Seconds())}
}

func wantError(t *testing.T, what string, got, want error) {
	t.Helper()
	if !errors.Is(got, want) {
		t.Fatalf("%s: got %v, want %v", what, got, want)
	}
}

// wantEnded waits for Done, without calling Err first, and checks the cause and the token.
func wantEnded(t *testing.T, ctx context.Context, cause error) {
	t.Helper()
	receive(t, "the term to end", ctx.Done())
	wantError(t, "cause", context.Cause(ctx), cause)
	wantError(t, "token", fence.Validate(fence.FromContext(ctx)), fence.ErrStale)
}

func wantSuccessor(t *testing.T, first, second context.Context) {
	t.Helper()
	if first.Err() == nil || token(second) <= token(first) {
		t.Fatalf("token %d follows token %d, whose context reports %v", token(second), token(first), first.Err())
	}
}

func lockInfo(t *testing.T, c *client.Client) client.LockInfo {
	t.Helper()
	info, err := c.LockInfo(t.Context(), election)
	testenv.Must(t, err)
	return info
}

func sessions(t *testing.T, c *client.Client) (n int) {
	t.Helper()
	for _, err := range c.ListSessions(t.Context(), "") {
		testenv.Must(t, err)
		n++
	}
	return n
}
