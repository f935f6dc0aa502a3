package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/nats-io/nats.go"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/protocol/document"
	retries "github.com/coordd/coordd/internal/protocol/retry"
	"github.com/coordd/coordd/internal/protocol/verb"
	"github.com/coordd/coordd/pkg/client"
)

// clientFailure maps an error from pkg/client to a message and an exit code.
func (c *clientFlags) clientFailure(ctx context.Context, cl *client.Client, err error) error {
	if _, ok := errors.AsType[*failure](err); ok {
		return err
	}
	mapped := c.failureOf(ctx, cl, err)
	if errors.Is(err, client.ErrOutcomeUnknown) {
		return unknownOutcome(mapped)
	}
	return mapped
}

// unknownOutcome adds a warning to err that the request may have been executed. Without the
// warning, an error such as NOT_LEADER or BUSY would suggest that rerunning the command is safe.
func unknownOutcome(err error) error {
	const warning = "the request may have been executed"
	f := &failure{exit: exitCode(err), code: coorddv1.CodeOutcomeUnknown, message: err.Error(), err: err}
	switch {
	case f.exit == exitConflict: // safe: the lock is never used, and the session is closed on exit
		return err
	case f.exit == exitUnreachable:
		f.code = coorddv1.CodeTimeout
	}
	if !strings.Contains(f.message, warning) {
		f.message += "; " + warning
	}
	return f
}

func (c *clientFlags) failureOf(ctx context.Context, cl *client.Client, err error) error {
	var e *client.Error
	switch {
	case err == nil:
		return nil
	case errors.As(err, &e):
		f := rejection(err, e)
		if locked, ok := errors.AsType[*client.LockedError](err); ok {
			f.message = lockedText(locked)
		}
		if missing, ok := errors.AsType[missingSequence](err); ok {
			namespace, _ := cl.Namespace(ctx) // known, because the cluster has responded
			f.message = missing.text(namespace)
		}
		if f.exit == exitUnreachable {
			return c.explainNoResponse(ctx, cl, err)
		}
		if e.Code == coorddv1.CodeBusy && errors.Is(err, client.ErrTimeout) {
			f.exit = exitUnreachable // scripts retry every acquire that timed out on this code
		}
		return f
	case errors.Is(err, client.ErrDenied):
		return &failure{exit: exitDenied, code: coorddv1.CodeDenied, err: err}
	case errors.Is(err, client.ErrWaitTimeout):
		return &failure{exit: exitConflict, code: coorddv1.CodeWaitTimeout, err: err}
	case noLeaderResponded(err):
		return c.explainNoResponse(ctx, cl, err)
	}
	return err
}

// noLeaderResponded reports whether err is an outage, or the end of the command's own timeout.
func noLeaderResponded(err error) bool {
	return errors.Is(err, retries.Outage) || errors.Is(err, context.DeadlineExceeded)
}

// codeOf returns the protocol error code of err, or "" if it has none.
func codeOf(err error) string {
	var e *client.Error
	var f *failure
	switch {
	case errors.As(err, &e):
		return e.Code
	case errors.As(err, &f) && f.body != nil:
		return f.body.Code
	}
	return ""
}

// codeSuffix formats an error code for the end of a human-readable message.
func codeSuffix(code string) string { return " (" + code + ")" }

// codesWithAdvice lists the sequence and pool errors whose messages lack a remedy. For these codes,
// rejection appends the remedy from the error code table.
var codesWithAdvice = map[string]bool{
	coorddv1.CodeSeqExhausted: true,
	coorddv1.CodeSeqConflict:  true,
	coorddv1.CodeSeqBackward:  true,
	coorddv1.CodePoolFull:     true,
	coorddv1.CodeTimeOverflow: true,
}

// rejection converts the error response e into a failure, adding a remedy where one is missing.
func rejection(err error, e *client.Error) *failure {
	info, _ := coorddv1.LookupCode(e.Code)
	f := &failure{
		exit: cmp.Or(info.Exit, exitError),
		err:  err,
		body: &errorBody{Code: e.Code, Number: e.Number, Retryable: e.Retryable, Leader: e.Leader},
	}
	if e.Details != nil {
		f.body.Details, _ = document.Options.Marshal(e.Details) // always encodable
	}
	text := strings.TrimSuffix(err.Error(), codeSuffix(e.Code))
	text = strings.Replace(text, verb.SetNamespace, "set --namespace", 1)
	if codesWithAdvice[e.Code] && !strings.Contains(text, "coordd ") {
		text += "; " + strings.ToLower(info.Action[:1]) + strings.TrimSuffix(info.Action[1:], ".")
	}
	if e.Code == coorddv1.CodeSeqNotFound {
		text += "; list the sequences with `coordd seq ls`"
	}
	if !strings.Contains(text, e.Code) {
		text += codeSuffix(e.Code)
	}
	f.message = text
	return f
}

// needing adds the keys that a whole command needs to the denial of a preliminary request, which needs
// less.
func needing(keys string, err error) error {
	if codeOf(err) != coorddv1.CodeDenied {
		return err
	}
	return fmt.Errorf("this command needs a user with %s: %w", keys, err)
}

// explainNoResponse diagnoses a request that got no response: a lost connection, a missing
// permission, an unrelated NATS server, or no leader.
func (c *clientFlags) explainNoResponse(ctx context.Context, cl *client.Client, cause error) error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), time.Second)
	defer cancel()
	nodes, err := cl.Operator().Nodes(ctx)
	if err != nil {
		return c.explainNoStatus(err, cause)
	}
	st := c.assemble(nodes)
	if leader := st.leader(); leader != "" {
		return unreachablef("%s", st.explainTimeout(leader, c.timeout))
	}
	return &failure{
		exit: exitUnreachable,
		code: coorddv1.CodeNotLeader,
		err:  fmt.Errorf("no leader after %v: %s", c.timeout, st.outage()),
	}
}

// explainNoStatus explains why no node reported its status. err is the status request error, and
// cause is the error being diagnosed. The two may be the same.
func (c *clientFlags) explainNoStatus(err, cause error) error {
	var denied *client.Error
	switch {
	case errors.As(cause, &denied) && denied.Code == coorddv1.CodeDenied:
		return rejection(cause, denied)
	case errors.Is(err, client.ErrDenied):
		return unreachablef("no response from %s within %v, and this user lacks permission to read node status (%s): %w",
			c.server(), c.timeout, verb.StatusKey, cause)
	case errors.Is(err, nats.ErrDisconnected):
		return unreachablef("lost the connection to %s and failed to reconnect", c.server())
	case errors.Is(err, nats.ErrNoResponders):
		return unreachablef("connected to NATS at %s, but no coordd node responds: "+
			"all nodes are down, or --nats-url or --subject-prefix is wrong", c.server())
	}
	return unreachablef("no response from %s within %v: %w", c.server(), c.timeout, cause)
}

// unnamedOwner is the placeholder for an empty owner in messages.
const unnamedOwner = "unknown"

// lockedText describes the holder of a lock.
func lockedText(l *client.LockedError) string {
	if l.Name == "" { // the conflict is not about one lock, as in `shard forget`
		return l.Error()
	}
	owner := l.Holder
	if owner == "" {
		owner = unnamedOwner
	}
	text := fmt.Sprintf("lock %q is held by %s (fence %d", l.Name, columnText(owner), l.Fence)
	if l.ExpiresIn > 0 {
		text += fmt.Sprintf(", expires in %.1f s", l.ExpiresIn.Seconds())
	}
	return text + ")"
}
