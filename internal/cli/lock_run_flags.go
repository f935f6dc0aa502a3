package cli

import (
	"cmp"
	"context"
	"encoding/base64"
	"errors"
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"google.golang.org/protobuf/types/known/durationpb"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/daemon/flagvalue"
	"github.com/coordd/coordd/internal/protocol/callopt"
	"github.com/coordd/coordd/internal/protocol/document"
	"github.com/coordd/coordd/internal/protocol/natsconn"
	"github.com/coordd/coordd/internal/protocol/verb"
	"github.com/coordd/coordd/pkg/client"
)

// lockRunFlags are the flags of `lock run` and `election campaign`. `seq run` uses a subset.
type lockRunFlags struct {
	ttl, grace                  time.Duration
	delay, maxHold              time.Duration
	wait, onLost, owner         string
	metadata                    map[string]string
	shared                      bool
	limit, count                int
	conflictCode, lostCode      int
	unreachableCode, deniedCode int
	keepDaemons                 bool
	election                    bool
	value, secretFile           string // elections only

	holdAtLeast time.Duration // measured from the start of the command
	once        onceFlags
	graceGiven  bool
	waitFor     time.Duration // 0 means a single attempt
	waitForever bool
	explain     func(error) error // see callopt.Options.OnConnect
}

// connecting returns the context for the connection that holds the lock or reservation.
func (o *lockRunFlags) connecting(ctx context.Context) context.Context {
	return callopt.With(ctx, func(call *callopt.Options) {
		call.Grace = o.grace
		call.OnConnect = func(explain func(error) error) { o.explain = explain }
	})
}

// addChildFlags adds the flags shared by all commands that run a child process while holding a lock
// or reservation.
func (o *lockRunFlags) addChildFlags(cmd *cobra.Command, noun string) {
	f := cmd.Flags()
	f.DurationVar(&o.ttl, "ttl", 15*time.Second,
		"session TTL: the "+noun+" expires this long after its last renewal, 1s to 24h")
	f.IntVar(&o.lostCode, "lost-code", exitLost, "exit code when the "+noun+" is lost")
	f.IntVar(&o.unreachableCode, "unreachable-code", exitUnreachable,
		"exit code when the cluster is unreachable or has no leader")
	f.IntVar(&o.deniedCode, "denied-code", exitDenied, "exit code when permission is denied")
	f.BoolVar(&o.keepDaemons, "keep-daemons", false,
		"do not kill background processes that the command leaves behind; they continue without the "+noun)
}

// add adds the flags of the commands that acquire a lock.
func (o *lockRunFlags) add(cmd *cobra.Command) {
	o.addChildFlags(cmd, "lock")
	f := cmd.Flags()
	waitDefault := ""
	if o.wait == "" {
		waitDefault = " (default no wait)"
	}
	f.StringVar(&o.wait, "wait", o.wait,
		"how long to wait for the lock, including during outages: a duration or forever"+waitDefault)
	f.DurationVar(&o.grace, "grace", 0,
		"time between SIGTERM and SIGKILL (default one fifth of --ttl or --max-hold, whichever is shorter, at most 5s)")
	f.StringVar(&o.onLost, "on-lost", "term",
		"action when the lock is lost: term stops the command, ignore lets it continue")
	completeValues(cmd, "on-lost", "term", "ignore")
	completeValues(cmd, "wait", "forever", "10s")
	f.StringVar(&o.owner, "owner", "", "holder name shown to other clients (default program, PID and host)")
	f.DurationVar(&o.delay, "delay", 0, "lock-delay: how long the lock remains unavailable after it is lost")
	f.DurationVar(&o.maxHold, "max-hold", 0,
		"maximum time to hold the lock, after which the command is stopped (default unlimited)")
	flagvalue.MetadataVar(f, &o.metadata, "metadata", "metadata to attach to the lock, visible to other clients")
	f.IntVar(&o.conflictCode, "conflict-code", exitConflict, "exit code when the lock is not acquired")
}

// checkOwnerAndMetadata enforces the server's size limits on the owner and metadata of a session or
// lock holder.
func checkOwnerAndMetadata(owner string, metadata map[string]string) error {
	size := 0
	for k, v := range metadata {
		size += len(k) + len(v)
	}
	switch {
	case len(owner) > verb.MaxOwnerBytes:
		return usagef("invalid --owner: %d bytes exceeds the limit of %d", len(owner), verb.MaxOwnerBytes)
	case size > verb.MaxMetadataBytes:
		return usagef("invalid --metadata: %d bytes of keys and values exceeds the limit of %d",
			size, verb.MaxMetadataBytes)
	}
	return nil
}

// check validates the flags and applies defaults.
func (o *lockRunFlags) check() error {
	switch {
	case o.limit < 0:
		return usagef("invalid --limit %d: must be positive", o.limit)
	case o.limit > verb.MaxLimit:
		return usagef("invalid --limit %d: must be at most %d", o.limit, verb.MaxLimit)
	case o.shared && o.limit != 0:
		return usagef("--shared cannot be combined with --limit")
	case o.limit == 0 && o.count != 1:
		return usagef("--count requires --limit")
	case o.limit != 0 && (o.count < 1 || o.count > o.limit):
		return usagef("invalid --count %d: must be between 1 and --limit (%d)", o.count, o.limit)
	case o.ttl < time.Second || o.ttl > 24*time.Hour:
		return usagef("invalid --ttl %v: must be between 1s and 24h", o.ttl)
	case o.onLost != "term" && o.onLost != "ignore":
		return usagef("invalid --on-lost %q: must be term or ignore", o.onLost)
	case o.delay < 0 || o.delay > verb.MaxDelay:
		return usagef("invalid --delay %v: must be between 0s and 24h", o.delay)
	case o.maxHold < 0:
		return usagef("invalid --max-hold %v: must not be negative", o.maxHold)
	case o.grace < 0:
		return usagef("invalid --grace %v: must not be negative", o.grace)
	case o.holdAtLeast < 0:
		return usagef("invalid --hold-at-least %v: must not be negative", o.holdAtLeast)
	case o.maxHold > 0 && o.holdAtLeast > o.maxHold:
		return usagef("invalid --hold-at-least %v: must not exceed --max-hold (%v)", o.holdAtLeast, o.maxHold)
	}
	if err := checkOwnerAndMetadata(o.owner, o.metadata); err != nil {
		return err
	}
	for flag, code := range map[string]int{"conflict-code": o.conflictCode, "lost-code": o.lostCode,
		"unreachable-code": o.unreachableCode, "denied-code": o.deniedCode} {
		if code < 0 || code > 255 {
			return usagef("invalid --%s %d: must be between 0 and 255", flag, code)
		}
	}
	if !o.graceGiven {
		o.grace = min(o.ttl/5, 5*time.Second)
		if o.maxHold > 0 {
			o.grace = min(o.grace, o.maxHold/5) // reserve most of --max-hold for the command
		}
	}
	// A longer grace period would leave a renewal too little time before SIGTERM.
	if o.grace > o.ttl/2 {
		return usagef("invalid --grace %v: must be between 0 and half of --ttl (%v)", o.grace, o.ttl/2)
	}
	if o.maxHold > 0 && o.grace >= o.maxHold {
		return usagef("invalid --grace %v: must be less than --max-hold (%v)", o.grace, o.maxHold)
	}
	switch o.wait {
	case "":
	case "forever":
		o.waitForever = true
	default:
		d, err := flagvalue.ParseDuration(o.wait)
		if flagvalue.IsInteger(o.wait) && err != nil {
			return usagef("invalid --wait: %w", err)
		}
		if err != nil || d < 0 {
			return usagef("invalid --wait %q: must be a duration, such as 10s, or forever", o.wait)
		}
		o.waitFor = d
	}
	return nil
}

// noun returns the name of the primitive, for messages.
func (o *lockRunFlags) noun() string {
	switch {
	case o.election:
		return "election"
	case o.limit > 0:
		return "semaphore"
	}
	return "lock"
}

// heldLock is an acquired lock with its session and client.
type heldLock struct {
	client  *client.Client
	session *client.Session
	lock    client.Hold

	abandoned bool // a second signal has interrupted the cleanup
}

// acquire opens a session and acquires the lock. With --wait, it retries during outages and reports
// the first outage on stderr.
func (c *clientFlags) acquire(ctx context.Context, name string, o *lockRunFlags) (*heldLock, error) {
	opts := []client.Option{client.WithTTL(o.ttl)}
	if o.owner != "" {
		opts = append(opts, client.WithOwner(o.owner))
	}
	w := newOutageWait(os.Stderr, o.waitForever, o.waitFor)
	cl, err := w.connect(o.connecting(ctx), c, opts...)
	if err != nil {
		return nil, o.remapExitCode(err)
	}
	h := &heldLock{client: cl}
	err = w.retry(ctx, func(ctx context.Context) error { return o.attempt(ctx, w, h, name) })
	if err == nil {
		return h, nil
	}
	defer closeWithTimeout(cl)
	// Do not diagnose an interrupt.
	if _, own := errors.AsType[*failure](err); own || ctx.Err() != nil {
		return nil, err
	}
	if skipped := o.once.skipped(name, err); skipped != nil {
		return nil, skipped
	}
	return nil, o.notAcquired(ctx, cl, name, c.clientFailure(ctx, cl, err), err)
}

// attempt closes the previous attempt's session and acquires the lock in a new session.
func (o *lockRunFlags) attempt(ctx context.Context, w *outageWait, h *heldLock, name string) (err error) {
	openCtx, cancel := w.attemptContext(ctx)
	defer cancel()
	if h.session != nil {
		if err := closeAbandonedSession(openCtx, h.client, h.session); err != nil {
			return err
		}
	}
	h.session, err = h.client.NewSession(openCtx)
	if o.once.enabled && codeOf(err) == coorddv1.CodeQuota {
		return o.once.reportRejectedSession(openCtx, h.client, name, err)
	} else if err != nil {
		return err
	}
	if err := o.rejectSelfDeadlock(ctx, h.client, name); err != nil {
		return err
	}
	h.lock, err = o.acquire(ctx, h.session, name, w.remaining())
	return err
}

// acquireFailure diagnoses a failed acquisition and closes the client.
func (c *clientFlags) acquireFailure(ctx context.Context, cl *client.Client, err error) error {
	defer closeWithTimeout(cl)
	if ctx.Err() != nil { // do not diagnose an interrupt
		return err
	}
	return c.clientFailure(ctx, cl, err)
}

// envFences is the environment variable that lists the fencing tokens of all enclosing runs,
// outermost first.
const envFences = "COORDD_FENCES"

// rejectSelfDeadlock returns an error if an enclosing `lock run` holds the lock. Waiting would
// deadlock, because the lock is not released until this process exits.
func (o *lockRunFlags) rejectSelfDeadlock(ctx context.Context, cl *client.Client, name string) error {
	own := natsconn.SplitList(os.Getenv(envFences))
	if len(own) == 0 || o.wait == "" {
		return nil
	}
	info, err := cl.LockInfo(ctx, name)
	if isOutage(err) {
		return err // the next attempt checks again
	} else if err != nil {
		return nil // the acquire request reports any real problem
	}
	needs, free := o.count, info.Limit
	for _, h := range info.Holders {
		if !slices.Contains(own, strconv.FormatUint(h.Fence, 10)) {
			continue
		}
		free -= h.Count
		bothShared := info.Limit == 0 && o.shared && h.Mode == client.Shared
		enoughPermits := info.Limit != 0 && free >= needs
		if bothShared || enoughPermits {
			continue
		}
		code, _ := coorddv1.LookupCode(coorddv1.CodeDeadlock)
		return &failure{exit: o.conflictCode, body: &errorBody{Code: code.Code, Number: int(code.Number)},
			err: fmt.Errorf("deadlock: %s %q is held by a parent of this command (fence %d)", o.noun(), name, h.Fence)}
	}
	return nil
}

// acquire acquires the lock, semaphore, leadership or job that the flags select.
func (o *lockRunFlags) acquire(
	ctx context.Context, s *client.Session, name string, wait time.Duration,
) (client.Hold, error) {
	var opts []client.LockOption
	if !o.waitForever {
		opts = append(opts, client.Wait(wait)) // 0 means a single attempt
	}
	if o.delay > 0 {
		opts = append(opts, client.Delay(o.delay))
	}
	if o.maxHold > 0 {
		opts = append(opts, client.MaxHold(o.maxHold))
	}
	if len(o.metadata) > 0 {
		opts = append(opts, client.Meta(o.metadata))
	}
	var l *client.Lock
	var err error
	switch {
	case o.once.enabled:
		return o.once.begin(ctx, s, name, opts)
	case o.election:
		leadership, err := s.Election(name).Campaign(ctx, []byte(o.value), opts...)
		if err != nil {
			return nil, err
		}
		return leadership, nil
	case o.limit > 0:
		l, err = s.Semaphore(name, o.limit).Acquire(ctx, o.count, opts...)
	case o.shared:
		l, err = s.RLock(ctx, name, opts...)
	default:
		l, err = s.Lock(ctx, name, opts...)
	}
	if err != nil {
		return nil, err
	}
	return l, nil
}

// remapExitCode applies --unreachable-code and --denied-code to err.
func (o *lockRunFlags) remapExitCode(err error) error {
	code := exitCode(err)
	switch code {
	case exitUnreachable:
		code = o.unreachableCode
	case exitDenied:
		code = o.deniedCode
	}
	if f, ok := errors.AsType[*failure](err); ok {
		f.exit = code
		return err
	}
	return &failure{exit: code, err: err}
}

// notAcquired adds the current holder and a remedy to an acquisition error, and sets its exit code.
func (o *lockRunFlags) notAcquired(ctx context.Context, cl *client.Client, name string, err, cause error) error {
	var f *failure
	if codeOf(err) == coorddv1.CodeLimitMismatch && o.limit > 0 && errors.As(err, &f) {
		if info, iErr := cl.LockInfo(ctx, name); iErr == nil && info.Limit > 0 {
			f.message = limitMismatchText(info, o.limit)
		}
	}
	if !errors.As(err, &f) || f.exit != exitConflict {
		return o.remapExitCode(err)
	}
	f.exit = o.conflictCode
	var locked *client.LockedError
	switch {
	case errors.As(cause, &locked) && o.wait == "":
		f.message = lockedText(locked) + "; use --wait to queue"
	case errors.Is(cause, client.ErrWaitTimeout):
		// A timeout error does not name the holder, so look it up.
		info, iErr := cl.LockInfo(ctx, name)
		if iErr == nil {
			o.waitTimeoutError(f, info)
		}
	}
	return f
}

// limitMismatchText returns the message for a semaphore that is in use with a different limit.
func limitMismatchText(l client.LockInfo, limit int) string {
	const shown = 3
	var holders []string
	for _, h := range l.Holders[:min(len(l.Holders), shown)] {
		holders = append(holders,
			fmt.Sprintf("%s holds %d (fence %d)", columnText(cmp.Or(h.Owner, unnamedOwner)), h.Count, h.Fence))
	}
	if omitted := len(l.Holders) - shown; omitted > 0 {
		holders = append(holders, fmt.Sprintf("%d more holding", omitted))
	}
	if l.Waiting > 0 {
		holders = append(holders, fmt.Sprintf("%d waiting", l.Waiting))
	}
	return fmt.Sprintf("semaphore %q is in use with a limit of %d, not %d: %s; "+
		"run `coordd lock resize %s --limit %d`, or wait until it has no holders or waiters%s",
		l.Name, l.Limit, limit, strings.Join(holders, ", "), shellQuote(l.Name), limit,
		codeSuffix(coorddv1.CodeLimitMismatch))
}

// waitTimeoutError adds the current state of the lock to a wait timeout error.
func (o *lockRunFlags) waitTimeoutError(f *failure, l client.LockInfo) {
	code, _ := coorddv1.LookupCode(coorddv1.CodeWaitTimeout)
	if f.body == nil {
		f.body = &errorBody{Code: code.Code, Number: int(code.Number), Retryable: code.Retryable}
	}
	d := &coorddv1.ErrorDetails{Queue: uint64(l.Waiting)}
	text := fmt.Sprintf("timed out waiting for %s %q after %v", o.noun(), l.Name, o.waitFor)
	switch {
	case len(l.Holders) == 0 && l.DelayedFor > 0:
		text += fmt.Sprintf(": %.1f s of lock-delay remaining", l.DelayedFor.Seconds())
	case len(l.Holders) == 0:
		text += "; it has since been released"
	default:
		h := l.Holders[0]
		d.Holder = h.Owner
		d.Fence = h.Fence
		d.ExpiresIn = durationpb.New(max(h.ExpiresIn, 0))
		owner := h.Owner
		if owner == "" {
			owner = unnamedOwner
		}
		text += fmt.Sprintf(": held by %s (fence %d, expires in %.1f s)",
			columnText(owner), h.Fence, h.ExpiresIn.Seconds())
		if n := len(l.Holders) - 1; n > 0 {
			text += fmt.Sprintf(" and %d more", n)
		}
	}
	f.body.Details, _ = document.From(d) // cannot fail: all fields are encodable
	f.message = text + codeSuffix(code.Code)
}

// writeSecretFile writes the session secret to --secret-file, if set.
func (o *lockRunFlags) writeSecretFile(s *client.Session) error {
	if o.secretFile == "" {
		return nil
	}
	return writeSecret(o.secretFile, s.Token().Secret)
}

// writeSecret writes a session secret with mode 0600, so that other commands run by the same user
// can use the session.
func writeSecret(path string, secret []byte) error {
	if path == dash {
		_, err := fmt.Println(base64.StdEncoding.EncodeToString(secret))
		return err
	}
	if err := checkReplaceable(path); err != nil {
		return fmt.Errorf("--secret-file: %w", err)
	}
	// A process that has the old file open must not see the new secret.
	if err := os.Remove(path); err != nil && !errors.Is(err, os.ErrNotExist) {
		return fmt.Errorf("--secret-file: %w", err)
	}
	f, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return fmt.Errorf("--secret-file: %w", err)
	}
	_, err = fmt.Fprintln(f, base64.StdEncoding.EncodeToString(secret))
	if err = errors.Join(err, f.Close()); err != nil {
		return fmt.Errorf("--secret-file: %w", err)
	}
	return nil
}

// removeSecretFile removes the secret file once the session has ended.
func (o *lockRunFlags) removeSecretFile() { removeSecret(o.secretFile) }

func removeSecret(path string) {
	if path != "" && path != dash {
		_ = os.Remove(path) // best effort: the secret is no longer valid
	}
}
