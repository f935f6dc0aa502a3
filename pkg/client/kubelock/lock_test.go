package kubelock_test

import (
	"context"
	"errors"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"

	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/pkg/client"
	"github.com/coordd/coordd/pkg/client/coorddtest"
	"github.com/coordd/coordd/pkg/client/fence"
	"github.com/coordd/coordd/pkg/client/internal/clock"
	"github.com/coordd/coordd/pkg/client/kubelock"
	"github.com/coordd/coordd/pkg/client/lease"
)

func TestNewRejectsBadArguments(t *testing.T) {
	c := coorddtest.New(t).Client()
	for _, test := range []struct {
		client               *client.Client
		name, identity, want string
	}{
		{nil, "e", "a", "client is nil"},
		{c, "", "a", "election name must not be empty"},
		{c, "e\n", "a", "control character"},
		{c, "e", "", "identity must not be empty"},
		{c, "e", strings.Repeat("a", 513), "identity too long: 513 bytes"},
		{c, "e", "\xff", "not valid UTF-8"},
	} {
		_, err := kubelock.New(test.client, test.name, test.identity)
		if !errors.Is(err, client.ErrBadRequest) || !strings.Contains(err.Error(), test.want) {
			t.Errorf("got %v, want a bad request with %q", err, test.want)
		}
	}
}

func TestWritesRejectBadRecords(t *testing.T) {
	lock := newLock(t, coorddtest.New(t).Client(), "a")
	wantError(t, "Create for another holder", lock.Create(t.Context(), record("b")), client.ErrBadRequest)
	wantError(t, "Create without a holder", lock.Create(t.Context(), record("")), client.ErrBadRequest)
	wantError(t, "Update for another holder", lock.Update(t.Context(), record("b")), client.ErrBadRequest)
	wantError(t, "Update of a free lock", lock.Update(t.Context(), record("a")), client.ErrNotHeld)
	r := record("a")
	r.LeaseDurationSeconds = 24*3600 + 1
	wantError(t, "Create with a lease above the maximum TTL", lock.Create(t.Context(), r), client.ErrBadRequest)
	r.LeaseDurationSeconds = 0 // a LeaseDuration below one second
	testenv.Must(t, lock.Create(t.Context(), r))
}

func TestGetReportsFreeLockAndForeignHolder(t *testing.T) {
	s := coorddtest.New(t)
	c := s.Client()
	lock := newLock(t, c, "a")
	if _, _, err := lock.Get(t.Context()); !apierrors.IsNotFound(err) {
		t.Errorf("free lock: got %v, want NotFound", err)
	}
	_, err := s.Client(client.WithOwner("script")).Lock(t.Context(), election)
	testenv.Must(t, err)
	if r, _, err := lock.Get(t.Context()); err != nil || r.HolderIdentity != "script" {
		t.Errorf("holder without a value: got %+v, %v", r, err)
	}
	testenv.Must(t, c.Close())
	if _, _, err := lock.Get(t.Context()); err == nil || apierrors.IsNotFound(err) {
		t.Errorf("closed client: got %v, want an error other than NotFound", err)
	}
}

func TestFailedCreateLeavesNoSession(t *testing.T) {
	c := coorddtest.New(t).Client()
	testenv.Must(t, newLock(t, c, "a").Create(t.Context(), record("a")))
	var locked *client.LockedError
	if err := newLock(t, c, "b").Create(t.Context(), record("b")); !errors.As(err, &locked) {
		t.Fatalf("got %v, want a LockedError", err)
	}
	if n := sessions(t, c); n != 1 {
		t.Errorf("%d sessions are open, want 1", n)
	}
}

func TestRenewalExcludesOthersForLeaseDuration(t *testing.T) {
	// The session's last renewal has a different age in each round.
	for age := time.Duration(0); age < longLease/2; age += longLease / 25 {
		s := coorddtest.New(t)
		c := s.Client()
		a, b := newLock(t, c, "a"), newLock(t, s.Client(), "b")
		testenv.Must(t, a.Create(t.Context(), record("a")))
		s.Advance(age)
		testenv.Must(t, a.Update(t.Context(), record("a")))
		resume := s.Pause(c)
		s.Advance(longLease - time.Second)
		if b.Create(t.Context(), record("b")) == nil {
			t.Errorf("renewal after %v: b was elected within LeaseDuration", age)
		} else {
			s.Advance(longLease/3 + 2*time.Second)
			testenv.Must(t, b.Create(t.Context(), record("b")))
		}
		resume()
		testenv.Must(t, s.Close())
	}
}

func TestContextFollowsParentAndTerm(t *testing.T) {
	lock := newLock(t, coorddtest.New(t).Client(), "a")
	wantNoTerm := func(parent context.Context, cause error) {
		t.Helper()
		ctx, cancel := lock.Context(parent)
		defer cancel()
		wantError(t, "cause", context.Cause(ctx), cause)
		wantError(t, "token", fence.Validate(fence.FromContext(ctx)), fence.ErrNoFence)
	}
	wantNoTerm(t.Context(), client.ErrNotHeld)
	testenv.Must(t, lock.Create(t.Context(), record("a")))

	type key struct{}
	parent, cancelParent := context.WithCancel(context.WithValue(t.Context(), key{}, 7))
	child, cancel := lock.Context(parent)
	defer cancel()
	if child.Value(key{}) != 7 || child.Err() != nil {
		t.Errorf("the child has the value %v and the error %v", child.Value(key{}), child.Err())
	}
	cancelParent()
	wantError(t, "canceled parent", child.Err(), context.Canceled)
	wantNoTerm(parent, context.Canceled)

	other, cancel := lock.Context(t.Context())
	cancel()
	wantError(t, "canceled child", other.Err(), context.Canceled)

	ctx, cancel := lock.Context(t.Context())
	defer cancel()
	testenv.Must(t, ctx.Err())
	// Package fencedb uses these methods to abort a transaction when the term ends.
	hold := fence.FromContext(ctx).(interface {
		Context() context.Context
		Remaining() time.Duration
	})
	if hold.Context().Err() != nil || hold.Remaining() <= 0 {
		t.Errorf("before the release, the hold reports %v and %v", hold.Context().Err(), hold.Remaining())
	}
	done := ctx.Done()
	testenv.Must(t, lock.Update(t.Context(), record("")))
	select {
	case <-done:
	default:
		t.Error("Done is still open after the release")
	}
	if hold.Context().Err() == nil || hold.Remaining() != 0 {
		t.Errorf("after the release, the hold reports %v and %v", hold.Context().Err(), hold.Remaining())
	}
}

// skippingClock can advance without firing its timers. A process is in that state right after a
// pause, which a real pause reproduces only by chance.
type skippingClock struct {
	clock.Clock
	ahead atomic.Int64
}

func (k *skippingClock) Now() lease.Instant {
	now, ahead := k.Clock.Now(), time.Duration(k.ahead.Load())
	now.Mono += ahead
	now.Wall += ahead
	return now
}

func TestContextReportsLossBeforeTimersFire(t *testing.T) {
	for name, check := range map[string]func(context.Context) error{
		"Err":      context.Context.Err,
		"Cause":    context.Cause,
		"Validate": func(ctx context.Context) error { return fence.Validate(fence.FromContext(ctx)) },
	} {
		t.Run(name, func(t *testing.T) {
			k := &skippingClock{Clock: clock.System()}
			lock := newLock(t, coorddtest.New(t).Client(clock.Option(k).(client.Option)), "a")
			testenv.Must(t, lock.Create(t.Context(), record("a")))
			ctx, cancel := lock.Context(t.Context())
			defer cancel()
			testenv.Must(t, check(ctx))
			k.ahead.Store(int64(longLease))
			if check(ctx) == nil {
				t.Fatal("the first check after the pause reports no loss")
			}
			wantEnded(t, ctx, client.ErrSessionExpired)
		})
	}
}
