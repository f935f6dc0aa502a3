package client

import (
	"context"
	"errors"
	"reflect"
	"testing"
)

// Reflection also covers the methods that later releases add.
func TestFakesSupportEveryMethod(t *testing.T) {
	zero := func() *Lock { return new(Lock) }
	named := func() *Lock {
		l, _ := FakeLock("a", Shared, 7)
		return l
	}
	arguments := []any{t.Context(), "1", []byte("value"), errors.New("failed"),
		func(ctx context.Context, _ *Job) error { return ctx.Err() }}
	for _, lock := range []func() *Lock{zero, named} {
		for _, newFake := range []func() any{
			func() any { return lock() },
			func() any { return &Leadership{lock()} },
			func() any { return &Job{Lock: lock()} },
			func() any { return FakeLockSet(lock(), lock()) },
			func() any { return new(LockSet) },
		} {
			for method := range reflect.TypeOf(newFake()).Methods() {
				call := reflect.ValueOf(newFake()).Method(method.Index)
				var in []reflect.Value
				for parameter := range call.Type().Ins() {
					for _, argument := range arguments {
						if reflect.TypeOf(argument).AssignableTo(parameter) {
							in = append(in, reflect.ValueOf(argument))
						}
					}
				}
				for _, out := range call.Call(in) {
					if err, ok := out.Interface().(error); ok {
						t.Errorf("%T.%s returned %v, want nil", newFake(), method.Name, err)
					}
				}
			}
		}
	}
}

func TestFakeLockEndsLikeARealLock(t *testing.T) {
	for _, cause := range []error{ErrReleased, ErrLockLost} {
		l, lose := FakeLock("a", Shared, 7)
		set := FakeLockSet(l)
		if l.Name() != "a" || l.Mode() != Shared || set.Fence("a") != 7 || l.Remaining() <= 0 {
			t.Errorf("the fake has name %q, mode %s, fence %d and %v left, want a, SHARED, 7 and a lease",
				l.Name(), l.Mode(), set.Fence("a"), l.Remaining())
		}
		var wantUnlock error
		if cause == ErrLockLost {
			lose()
			wantUnlock = cause
		}
		for _, unlock := range []func(context.Context) error{set.Unlock, l.Unlock} {
			if err := unlock(t.Context()); !errors.Is(err, wantUnlock) {
				t.Errorf("Unlock returned %v, want %v", err, wantUnlock)
			}
		}
		for name, err := range map[string]error{
			"Valid": l.Valid(), "Verify": l.Verify(t.Context()), "the context": context.Cause(l.Context()),
			"the set": set.Valid(), "the set's context": context.Cause(set.Context()),
		} {
			if !errors.Is(err, cause) {
				t.Errorf("%s reported %v, want %v", name, err, cause)
			}
		}
	}
}

func TestFakeLockIsNoOuterHoldOfARealLock(t *testing.T) {
	l, _ := FakeLock("a", Exclusive, 7)
	for _, ctx := range []context.Context{l.Context(), new(LockSet).Context()} {
		if holds := outerHolds(ctx); holds != nil {
			t.Errorf("outerHolds returned %v for the context of a fake, want none", holds)
		}
	}
}
