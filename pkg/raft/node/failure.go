package node

import (
	"errors"
	"fmt"
	"runtime/debug"
)

// failure returns the error that halted the node, or nil if the node is running or was stopped.
func (n *Node) failure() error {
	if err := n.Err(); !errors.Is(err, ErrStopped) {
		return err
	}
	return nil
}

// catchPanic returns the error of f, or its panic as an error, because a node must not end its
// process.
func catchPanic(f func() error) (err error) {
	defer func() {
		if value := recover(); value != nil {
			err = panicError(value)
		}
	}()
	return f()
}

func panicError(value any) error { return fmt.Errorf("panic: %v\n%s", value, debug.Stack()) }

// haltOnPanic turns a panic into a failure of the node. Defer it on every goroutine that can reach
// code from Config or a callback.
func (n *Node) haltOnPanic() {
	if value := recover(); value != nil {
		n.haltAfterPanic(value)
	}
}

func (n *Node) haltAfterPanic(value any) {
	err := panicError(value)
	n.firstPanic.CompareAndSwap(nil, &err)
	n.halt(err)
}

// protect runs f. A panic halts the node, and the caller continues.
func (n *Node) protect(f func()) {
	defer n.haltOnPanic()
	f()
}

// runCallback completes a proposal or a read. After a panic, the other callbacks still run.
func runCallback[T any](n *Node, done func(T, error), result T, err error) {
	defer n.haltOnPanic()
	done(result, err)
}

// withCore runs f, which uses the core. A panic, such as a violated invariant, halts the node. Later
// calls do nothing, so that no output of the broken core is sent, stored or applied.
func (l *loop) withCore(f func()) {
	if l.coreFailed {
		return
	}
	defer func() {
		if value := recover(); value != nil {
			l.coreFailed = true
			l.n.haltAfterPanic(value)
		}
	}()
	f()
}

// errHandlerPanicked is the response to a request whose handler panicked. The stack stays local.
var errHandlerPanicked = errors.New("node: the request handler panicked; outcome unknown")

// failOnPanic is like haltOnPanic, and also fails the peer's request.
func (h handler) failOnPanic(err *error) {
	if value := recover(); value != nil {
		h.n.haltAfterPanic(value)
		*err = errHandlerPanicked
	}
}
