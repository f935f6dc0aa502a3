package main

import (
	"context"
	"database/sql"
	"errors"
	"sync/atomic"

	"github.com/coordd/coordd/pkg/client"
)

// locker implements goose's lock.Locker. Use one per goose.Provider.
type locker struct {
	client *client.Client
	name   string
	// abort is called if the lock is lost. It should cancel the context of the migration.
	abort context.CancelCauseFunc
	held  atomic.Pointer[client.Lock]
}

// Lock waits until no other process is migrating.
func (l *locker) Lock(ctx context.Context, _ *sql.DB) error {
	held, err := l.client.Lock(ctx, l.name)
	if err != nil {
		return err
	}
	l.held.Store(held)
	context.AfterFunc(held.Context(), func() {
		if l.held.Load() == held { // not ended by Unlock
			l.abort(held.Valid())
		}
	})
	return nil
}

// Unlock releases the lock, and returns an error if the lock was lost during the migration.
func (l *locker) Unlock(ctx context.Context, _ *sql.DB) error {
	held := l.held.Swap(nil)
	if held == nil {
		return errors.New("the migration lock is not held")
	}
	return held.Unlock(context.WithoutCancel(ctx)) // ctx may have ended with the migration
}
