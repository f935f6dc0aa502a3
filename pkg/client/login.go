package client

import (
	"context"
	"sync"
	"time"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/protocol/retry"
)

// errLoginRejected ends a wait whose login has been rejected for retry.LoginPeriod.
var errLoginRejected = retry.WithClass(
	matchAlso(localError(coorddv1.CodeDenied, "NATS rejected the credentials"), retry.ErrLoginPeriod), retry.Login)

// reloadTime is how long rejections prove nothing: a reloading server rejects every login in progress.
const reloadTime = 100 * time.Millisecond

// loginState measures how long the servers have rejected the credentials. The connection itself
// retries forever, because a held lock can outlast that time.
type loginState struct {
	mu          sync.Mutex
	accepted    bool // a server has ever accepted the login
	rejected    bool // since the last connection
	first, last time.Duration
	deadline    context.Context // see expiry; nil until a wait needs it
	expire      context.CancelFunc
	notice      chan struct{} // see rejection; nil until a wait needs it
}

func (l *loginState) recordAccepted() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.accepted = true
	l.rejected = false
}

func (l *loginState) recordRejected(now time.Duration) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if !l.rejected || now-l.last > retry.LoginPeriod { // an outage separates two rejections
		l.first = now
	}
	l.rejected = true
	l.last = now
	if l.notice != nil && l.last-l.first >= reloadTime {
		close(l.notice)
		l.notice = nil
	}
	if l.isOverdueLocked() && l.deadline != nil {
		l.expire()
		l.deadline = nil
	}
}

func (l *loginState) state() (confirmed, overdue bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.rejected && l.last-l.first >= reloadTime, l.isOverdueLocked()
}

func (l *loginState) isOverdueLocked() bool {
	return l.rejected && (!l.accepted && l.last-l.first >= reloadTime || l.last-l.first >= retry.LoginPeriod)
}

// rejection returns a channel that is closed at the next rejection.
func (l *loginState) rejection() <-chan struct{} {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.notice == nil {
		l.notice = make(chan struct{})
	}
	return l.notice
}

// expiry returns a context that is done at the next rejection that ends waits.
func (l *loginState) expiry() context.Context {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.deadline == nil {
		l.deadline, l.expire = context.WithCancel(context.Background())
	}
	return l.deadline
}

// bind returns a context that ends with the cause errLoginRejected when expiry is done.
func (l *loginState) bind(ctx context.Context) (_ context.Context, release func()) {
	ctx, cancel := context.WithCancelCause(ctx)
	stop := context.AfterFunc(l.expiry(), func() { cancel(errLoginRejected) })
	return ctx, func() {
		stop()
		cancel(nil)
	}
}

// permissionDenied reports whether the user lacks a permission. A rejected login also matches
// ErrDenied, but says nothing about permissions.
func permissionDenied(err error) bool {
	return codeOf(err) == coorddv1.CodeDenied && retry.ClassOf(err) != retry.Login
}
