package main

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"sync"

	"github.com/coordd/coordd/pkg/client"
	"github.com/coordd/coordd/pkg/client/fence"
)

// accounts is the resource that the locks protect. An operation with a stale fencing token fails
// with errLate and changes nothing. Reads advance the stored token too. Otherwise a previous holder
// could still overwrite the value that the current holder has just read, and that update would be
// lost.
type accounts interface {
	read(ctx context.Context, l *client.Lock, id string) (balance int, err error)
	write(ctx context.Context, l *client.Lock, id string, balance int) error
}

var errLate = errors.New("stale fencing token")

// table stores the accounts in PostgreSQL:
//
//	CREATE TABLE accounts (id TEXT PRIMARY KEY, balance BIGINT NOT NULL, fence BIGINT NOT NULL DEFAULT 0);
type table struct{ db *sql.DB }

func (t table) read(ctx context.Context, l *client.Lock, id string) (balance int, err error) {
	err = t.db.QueryRowContext(ctx, "UPDATE accounts SET fence = $1 WHERE id = $2 AND fence <= $1 RETURNING balance",
		int64(l.Fence()), id).Scan(&balance)
	if errors.Is(err, sql.ErrNoRows) {
		return 0, errLate // also returned if the account does not exist
	}
	return balance, err
}

func (t table) write(ctx context.Context, l *client.Lock, id string, balance int) error {
	done, err := t.db.ExecContext(ctx, "UPDATE accounts SET balance = $1, fence = $2 WHERE id = $3 AND fence <= $2",
		balance, int64(l.Fence()), id)
	if err != nil {
		return err
	}
	if rows, err := done.RowsAffected(); err != nil || rows == 0 {
		return errors.Join(errLate, err)
	}
	return nil
}

// memory stores the accounts in process memory, so that the example runs without a database.
type memory struct {
	mu       sync.Mutex
	balances map[string]int
	gates    map[string]*fence.Gate
}

func newMemory() *memory {
	return &memory{balances: make(map[string]int), gates: make(map[string]*fence.Gate)}
}

func (m *memory) read(_ context.Context, l *client.Lock, id string) (int, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.balances[id], m.checkFence(l, id)
}

func (m *memory) write(_ context.Context, l *client.Lock, id string, balance int) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	if err := m.checkFence(l, id); err != nil {
		return err
	}
	m.balances[id] = balance
	return nil
}

func (m *memory) checkFence(l *client.Lock, id string) error {
	if m.gates[id] == nil {
		m.gates[id] = new(fence.Gate)
	}
	if err := m.gates[id].Check(l); err != nil {
		return fmt.Errorf("%w: %w", errLate, err)
	}
	return nil
}
