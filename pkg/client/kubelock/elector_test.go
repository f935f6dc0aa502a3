package kubelock_test

import (
	"context"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"k8s.io/client-go/tools/leaderelection/resourcelock"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/pkg/client"
	"github.com/coordd/coordd/pkg/client/coorddtest"
	"github.com/coordd/coordd/pkg/client/fence"
	"github.com/coordd/coordd/pkg/client/kubelock"
)

// In these tests client-go runs in real time and coordd in virtual time, so a session expires only
// if the test advances the clock.

// observed counts a Lock's calls, and can block client-go inside Update.
type observed struct {
	*kubelock.Lock
	gets, creates, updates atomic.Int64
	block                  chan struct{} // if not nil, Update waits until it is closed
}

func (o *observed) use(c *config) { c.Lock = o }

func (o *observed) Get(ctx context.Context) (*resourcelock.LeaderElectionRecord, []byte, error) {
	defer o.gets.Add(1)
	return o.Lock.Get(ctx)
}

func (o *observed) Create(ctx context.Context, r resourcelock.LeaderElectionRecord) error {
	defer o.creates.Add(1)
	return o.Lock.Create(ctx, r)
}

func (o *observed) Update(ctx context.Context, r resourcelock.LeaderElectionRecord) error {
	defer o.updates.Add(1)
	if o.block != nil {
		<-o.block
	}
	return o.Lock.Update(ctx, r)
}

// awaitCalls waits for n calls that start after now.
func awaitCalls(t *testing.T, calls *atomic.Int64, n int64) {
	t.Helper()
	want := calls.Load() + n + 1
	testenv.Eventually(t, "calls by client-go", func() bool { return calls.Load() >= want })
}

func TestReleaseOnCancelHandsOver(t *testing.T) {
	t.Parallel()
	s := coorddtest.New(t)
	a := campaign(t, newLock(t, s.Client(), "a"), releaseOnCancel)
	first := a.elected()
	b := campaign(t, newLock(t, s.Client(), "b"), releaseOnCancel)
	b.follows("a")
	testenv.Must(t, fence.Validate(fence.FromContext(first)))

	a.stop()
	wantEnded(t, first, client.ErrReleased)
	second := b.elected()
	wantSuccessor(t, first, second)
	c := s.Client()
	if h := lockInfo(t, c).Holders; len(h) != 1 || h[0].Fence != token(second) || string(h[0].Value) != "b" {
		t.Errorf("holders are %+v, want b with token %d", h, token(second))
	}
	b.stop()
	if n := sessions(t, c); n != 0 {
		t.Errorf("%d sessions remain", n)
	}
}

func TestCancelWithoutReleaseKeepsLockUntilClientCloses(t *testing.T) {
	t.Parallel()
	s := coorddtest.New(t)
	c := s.Client()
	a := campaign(t, newLock(t, c, "a"))
	first := a.elected()
	a.stop()
	wantEnded(t, first, client.ErrReleased)

	b := campaign(t, newLock(t, s.Client(), "b"))
	b.follows("a")
	testenv.Must(t, c.Close())
	wantSuccessor(t, first, b.elected())
}

func TestCancelWithoutReleaseFreesLockAfterLeaseDuration(t *testing.T) {
	t.Parallel()
	s := coorddtest.New(t)
	start := time.Now()
	a := campaign(t, newLock(t, s.Client(), "a"), timing(1900*time.Millisecond, time.Second))
	first := a.elected()
	a.stop()
	wantSuccessor(t, first, campaign(t, newLock(t, s.Client(), "b")).elected())
	if d := time.Since(start); d < 1900*time.Millisecond {
		t.Errorf("the lock was released after %v, before LeaseDuration", d)
	}
}

func TestRenewalsKeepTermAndFollowerNeverExpiresIt(t *testing.T) {
	t.Parallel()
	s := coorddtest.New(t)
	a := campaign(t, newLock(t, s.Client(), "a"), timing(8*time.Second, 7*time.Second))
	first := a.elected()
	o := &observed{Lock: newLock(t, s.Client(), "b")}
	b := campaign(t, o.Lock, o.use, timing(time.Second, time.Second/2), func(c *config) { c.RetryPeriod = 250 * time.Millisecond })
	awaitCalls(t, &o.gets, 40) // at least 10 s, longer than both leases
	b.follows("a")
	testenv.Must(t, context.Cause(first))
	if n := o.creates.Load() + o.updates.Load(); n != 0 {
		t.Errorf("the follower made %d attempts to write", n)
	}
}

func TestEqualIdentitiesExcludeEachOther(t *testing.T) {
	t.Parallel()
	s := coorddtest.New(t)
	c := s.Client() // shared, so that the owners are equal too
	a := campaign(t, newLock(t, c, "pod"), releaseOnCancel)
	first := a.elected()
	b := campaign(t, newLock(t, c, "pod"), releaseOnCancel)
	b.follows("pod (session " + lockInfo(t, c).Holders[0].Session + ")")
	wantError(t, "renewal by the follower", b.lock.Update(t.Context(), record("pod")), client.ErrNotHeld)
	testenv.Must(t, b.lock.Update(t.Context(), record("")))
	testenv.Must(t, a.lock.Update(t.Context(), record("pod")))

	a.stop()
	wantSuccessor(t, first, b.elected())
}

func TestLostLockIsNotAcquiredAgainInSameRun(t *testing.T) {
	t.Parallel()
	s := coorddtest.New(t)
	c, observer := s.Client(), s.Client()
	o := &observed{Lock: newLock(t, c, "a")}
	a := campaign(t, o.Lock, o.use)
	first := a.elected()
	s.ExpireClient(c)
	wantEnded(t, first, client.ErrSessionExpired)
	s.Advance(longLease)
	awaitCalls(t, &o.creates, 3)
	if info := lockInfo(t, observer); info.State != "FREE" {
		t.Fatalf("the lock is %+v, want it free", info)
	}

	a.stop()
	a.run()
	second := a.elected()
	wantSuccessor(t, first, second)
	testenv.Must(t, second.Err())
}

func TestReleaseAfterLossLeavesSuccessorAlone(t *testing.T) {
	t.Parallel()
	s := coorddtest.New(t)
	c := s.Client()
	a := campaign(t, newLock(t, c, "a"), releaseOnCancel)
	first := a.elected()
	s.ExpireClient(c)
	s.Advance(longLease)
	b := campaign(t, newLock(t, s.Client(), "b"))
	wantSuccessor(t, first, b.elected())
	testenv.Must(t, a.lock.Update(t.Context(), record("")))
	a.stop()
	testenv.Must(t, b.lock.Update(t.Context(), record("b")))
}

func TestRenewDeadlineFreesLockOfLiveSession(t *testing.T) {
	t.Parallel()
	for name, release := range map[string]bool{"ReleaseOnCancel": true, "NoRelease": false} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := coorddtest.New(t)
			c := s.Client()
			a := campaign(t, newLock(t, c, "a"), timing(3*time.Second, time.Second), func(c *config) { c.ReleaseOnCancel = release })
			first := a.elected()
			resume := s.Pause(c) // no responses, and no virtual time passes
			defer resume()
			receive(t, "the term to end", first.Done())
			resume()
			receive(t, "Run to return", a.done)
			wantSuccessor(t, first, campaign(t, newLock(t, s.Client(), "b")).elected())
		})
	}
}

func TestHungElectorLosesLock(t *testing.T) {
	t.Parallel()
	s := coorddtest.New(t)
	o := &observed{Lock: newLock(t, s.Client(), "a"), block: make(chan struct{})}
	defer close(o.block)
	first := campaign(t, o.Lock, o.use, timing(3*time.Second, 2900*time.Millisecond)).elected()
	wantSuccessor(t, first, campaign(t, newLock(t, s.Client(), "b")).elected())
	wantEnded(t, first, client.ErrLockLost)
}

func TestOutageEndsTermOnlyIfSessionExpires(t *testing.T) {
	t.Parallel()
	s := coorddtest.New(t, coorddtest.Flowing()) // the clients' retries need a running clock
	o := &observed{Lock: newLock(t, s.Client(), "a")}
	a := campaign(t, o.Lock, o.use)
	first := a.elected()
	b := campaign(t, newLock(t, s.Client(), "b"))
	s.Outage(20 * time.Second)
	awaitCalls(t, &o.updates, 3)
	testenv.Must(t, context.Cause(first))
	b.follows("a")

	s.Outage(longLease)
	wantEnded(t, first, client.ErrSessionExpired)
	wantSuccessor(t, first, b.elected())
}

func TestForcedReleaseEndsTerm(t *testing.T) {
	t.Parallel()
	s := coorddtest.New(t)
	operator := s.Client()
	a := campaign(t, newLock(t, s.Client(), "a"))
	first := a.elected()
	_, err := operator.Operator().ForceRelease(t.Context(), election, &coorddv1.LockForceReleaseRequest{Fence: token(first), Reason: "test"})
	testenv.Must(t, err)
	receive(t, "the term to end", first.Done())
	// A renewal's read can detect the loss before the event with its reason arrives.
	if cause := context.Cause(first); cause != client.ErrForced && cause != client.ErrLockLost {
		t.Errorf("the cause is %v", cause)
	}

	o := &observed{Lock: newLock(t, s.Client(), "b")}
	b := campaign(t, o.Lock, o.use)
	awaitCalls(t, &o.creates, 1)
	if len(b.terms) > 0 {
		t.Fatal("b was elected before the revoked lease had expired")
	}
	b.stop()
	s.Advance(2 * longLease)
	b.run()
	wantSuccessor(t, first, b.elected())
	testenv.Eventually(t, "a to report b", func() bool { return a.elector.GetLeader() == "b" })
}

func TestLockSharedByTwoElectorsEndsTerm(t *testing.T) {
	t.Parallel()
	lock := newLock(t, coorddtest.New(t).Client(), "a")
	first := campaign(t, lock).elected()
	second := campaign(t, lock).elected()
	wantEnded(t, first, client.ErrLockLost)
	wantEnded(t, second, client.ErrLockLost)
	if cause := context.Cause(second); !strings.Contains(cause.Error(), "two electors") {
		t.Errorf("the cause is %q", cause)
	}
}
