package cli

import (
	"context"
	"encoding/gob"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"syscall"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/coordd/coordd/internal/cli/supervise"
	"github.com/coordd/coordd/pkg/client"
)

// drillPlan is the first message to the holder process. It is sent through a pipe because other
// users can see arguments, and encoded with gob to preserve invalid UTF-8. The holder responds with
// its fencing token, waits for a second message, then writes and responds with the outcome.
type drillPlan struct {
	URLs                        []string
	DefaultURLs                 bool
	Prefix, Namespace           string
	User, Password, Creds, NKey string
	CA, Cert, Key               string
	Timeout, TTL                time.Duration
	Lock                        string
	Resource                    drillResource
}

type drillResponse struct {
	Fence uint64
	Write drillWrite
	Error *errorBody
	Exit  int // set if Error is set
}

func (d *drill) plan(namespace string) drillPlan {
	c := d.flags
	return drillPlan{
		URLs:        c.urls,
		DefaultURLs: c.isDefault(),
		Prefix:      c.prefix,
		Namespace:   namespace,
		Timeout:     c.timeout,
		User:        c.user,
		Password:    c.password,
		Creds:       c.creds,
		NKey:        c.nkey,
		CA:          c.tlsCA,
		Cert:        c.tlsCert,
		Key:         c.tlsKey,
		TTL:         d.ttl,
		Lock:        d.report.Lock,
		Resource:    d.resource,
	}
}

func (p *drillPlan) clientFlags() *clientFlags {
	return &clientFlags{
		urls:      p.URLs,
		urlFlag:   &pflag.Flag{Changed: !p.DefaultURLs},
		prefix:    p.Prefix,
		namespace: p.Namespace,
		timeout:   p.Timeout,
		user:      p.User,
		password:  p.Password,
		creds:     p.Creds,
		nkey:      p.NKey,
		tlsCA:     p.CA,
		tlsCert:   p.Cert,
		tlsKey:    p.Key,
	}
}

// drillHolder is the drill's handle to the holder process that it pauses.
type drillHolder struct {
	cmd       *exec.Cmd
	watchdog  *supervise.Watchdog
	in        io.WriteCloser
	out       io.ReadCloser
	requests  *gob.Encoder
	responses *gob.Decoder
	fence     uint64
}

var errDrillHolderGone = errors.New("the drill's first holder exited unexpectedly; it may have been killed")

// startDrillHolder starts the holder process and waits until it has acquired the lock.
func startDrillHolder(ctx context.Context, plan drillPlan) (h *drillHolder, err error) {
	h = &drillHolder{}
	if h.cmd, err = supervise.SelfCommand("drill-holder"); err != nil {
		return nil, err
	}
	h.cmd.Stderr = os.Stderr
	if plan.Resource.file != nil {
		h.cmd.ExtraFiles = []*os.File{plan.Resource.file}
	}
	if h.in, err = h.cmd.StdinPipe(); err != nil {
		return nil, err
	}
	if h.out, err = h.cmd.StdoutPipe(); err != nil {
		return nil, err
	}
	if h.watchdog, err = supervise.StartWatched(h.cmd, supervise.NewRunID()); err != nil {
		return nil, fmt.Errorf("failed to start the drill's first holder: %w", err)
	}
	h.requests = gob.NewEncoder(h.in)
	h.responses = gob.NewDecoder(h.out)
	a, err := h.request(ctx, plan)
	if err != nil {
		h.end()
		return nil, err
	}
	h.fence = a.Fence
	return h, nil
}

func (h *drillHolder) request(ctx context.Context, order any) (a drillResponse, err error) {
	defer context.AfterFunc(ctx, func() { _ = h.out.Close() })() // unblocks Decode
	if h.requests.Encode(order) != nil || h.responses.Decode(&a) != nil {
		return a, errDrillHolderGone
	}
	if a.Error != nil {
		return a, &failure{exit: a.Exit, body: a.Error, err: errors.New(a.Error.Message)}
	}
	return a, nil
}

// stop pauses the process. It does not wait for confirmation, because the next holder cannot
// acquire the lock until the renewals have stopped.
func (h *drillHolder) stop() error { return h.cmd.Process.Signal(syscall.SIGSTOP) }

// resume continues the process and returns the outcome of its write.
func (h *drillHolder) resume(ctx context.Context) (drillWrite, error) {
	if h.cmd.Process.Signal(syscall.SIGCONT) != nil {
		return drillWrite{}, errDrillHolderGone
	}
	a, err := h.request(ctx, true)
	return a.Write, err
}

// end gives the process two seconds to stop its command and close its session, then kills it. It
// returns once the process has exited.
func (h *drillHolder) end() {
	_ = h.in.Close() // errors are ignored: the process may have exited
	_ = h.cmd.Process.Signal(syscall.SIGCONT)
	defer time.AfterFunc(2*time.Second, func() { _ = h.cmd.Process.Kill() }).Stop()
	_ = h.cmd.Wait()
	h.watchdog.Release()
}

// drillHolderCommand returns the hidden command that implements the holder process.
func drillHolderCommand() *cobra.Command {
	return &cobra.Command{Use: "drill-holder", Hidden: true, Args: exactly(0), PersistentPreRun: withoutSettings,
		RunE: func(cmd *cobra.Command, _ []string) error {
			responses := gob.NewEncoder(cmd.OutOrStdout())
			err := holdAndWriteLate(cmd.Context(), gob.NewDecoder(cmd.InOrStdin()), responses)
			if err == nil {
				return nil
			}
			body := bodyOf(err)
			return responses.Encode(drillResponse{Error: &body, Exit: exitCode(err)})
		}}
}

// holdAndWriteLate is the main function of the holder process. It writes only when the drill
// requests the write, and returns when orders is closed.
func holdAndWriteLate(ctx context.Context, orders *gob.Decoder, responses *gob.Encoder) error {
	var p drillPlan
	if err := orders.Decode(&p); err != nil {
		return err
	}
	if p.Resource.Path == "" {
		p.Resource.file = os.NewFile(3, "drill file")
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	turn := make(chan struct{})
	go func() { // may run until the process exits
		defer cancel()
		if orders.Decode(new(bool)) == nil {
			close(turn)
			_ = orders.Decode(new(bool)) // blocks until EOF
		}
	}()
	h, err := p.acquire(ctx)
	if err != nil {
		return err
	}
	defer closeWithTimeout(h.client)
	h.lock = frozenHold{h.lock, p.TTL}
	if err := responses.Encode(drillResponse{Fence: h.lock.Fence()}); err != nil {
		return err
	}
	select {
	case <-ctx.Done():
		return nil
	case <-turn:
	}
	w, err := p.Resource.write(ctx, "a", h)
	if err != nil {
		return err
	}
	return responses.Encode(drillResponse{Write: w})
}

// acquire acquires the lock. It retries because, on a busy host, the drill's short lease can expire
// before the grant arrives.
func (p *drillPlan) acquire(ctx context.Context) (h *heldLock, err error) {
	o := &lockRunFlags{
		ttl:             p.TTL,
		waitForever:     true,
		conflictCode:    exitConflict,
		unreachableCode: exitUnreachable,
		deniedCode:      exitDenied,
	}
	for range 10 {
		if h, err = p.clientFlags().acquire(ctx, p.Lock, o); !errors.Is(err, client.ErrSessionExpired) {
			return h, err
		}
	}
	return nil, fmt.Errorf("%w; increase --ttl", err)
}

// frozenHold is a held lock whose remaining time never decreases. The drill simulates a pause that
// begins after the writer's last deadline check, so a command must not be able to pass just by
// checking COORDD_DEADLINE.
type frozenHold struct {
	client.Hold
	left time.Duration
}

func (b frozenHold) Remaining() time.Duration { return b.left }
