//go:build e2e

package e2e

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"os/signal"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/pkg/client"
)

func fromSeconds(s float64) time.Duration { return time.Duration(s * float64(time.Second)) }

// runActor is the Go version of testdata/clients/actor.py. The additional command "resume" makes
// the call use a resumed session that is already the leader.
func (k task) runActor(t *testing.T) {
	ctx, stop := signal.NotifyContext(t.Context(), syscall.SIGTERM)
	defer stop()
	o := k.Actor
	c, connectErr := k.connectActor(ctx)
	var election *client.Election
	if connectErr == nil {
		election = c.Election(o.Name)
	}
	finish := make(chan struct{}, 1)
	fmt.Println("ready")
	for commands := bufio.NewScanner(os.Stdin); commands.Scan(); {
		command, argument, _ := strings.Cut(commands.Text(), " ")
		switch command {
		case "check":
			seconds, err := strconv.ParseFloat(argument, 64)
			testenv.Must(t, err)
			checkHolds(fromSeconds(seconds))
		case "resume":
			election = k.resumeLeader(t, c).Election(o.Name)
		case "connect":
			fmt.Println("connected", actorCode(reachCluster(ctx, c)))
		case "call":
			go func() {
				began := time.Now()
				err := connectErr
				if err == nil {
					err = o.call(ctx, c, election, finish)
				}
				fmt.Printf("error %v\nended %s %.3f\nresult %s\n",
					err, actorCode(err), time.Since(began).Seconds(), actorResult(err))
			}()
		case "finish":
			finish <- struct{}{}
		case "close":
			for range 2 {
				go func() { fmt.Println("closed", c.Close()) }()
			}
		}
	}
}

// actorHolds has the holds of the function that started last.
var actorHolds atomic.Pointer[[]client.Hold]

func holdsAreValid() bool {
	return !slices.ContainsFunc(*actorHolds.Load(), func(h client.Hold) bool { return h.Valid() != nil })
}

func checkHolds(busy time.Duration) {
	end := time.Now().Add(busy)
	fmt.Println("checking")
	for time.Now().Before(end) {
		continue // the check must be the first action after a suspension
	}
	if holdsAreValid() {
		fmt.Println("checked valid")
	} else {
		fmt.Println("checked lost")
	}
}

// connectActor retries a connection that a busy machine has delayed.
func (k task) connectActor(ctx context.Context) (*client.Client, error) {
	o := k.Actor
	options := []client.Option{
		client.WithLogger(hclog.New(&hclog.LoggerOptions{Level: hclog.Warn})),
		client.WithNamespace(cmp.Or(o.Namespace, testenv.Namespace)),
	}
	if o.TTL != 0 {
		options = append(options, client.WithTTL(fromSeconds(o.TTL)), client.WithTimeout(fromSeconds(o.Timeout)))
	}
	for {
		c, err := k.connectApp(ctx, options...)
		if !errors.Is(err, os.ErrDeadlineExceeded) && !errors.Is(err, client.ErrTimeout) {
			return c, err
		}
	}
}

// actorNumbers makes the names of an actor's locks unique.
var actorNumbers atomic.Int64

func reachCluster(ctx context.Context, c *client.Client) error {
	l, err := c.TryLock(ctx, fmt.Sprintf("connect/%d/%d", os.Getpid(), actorNumbers.Add(1)))
	if err != nil {
		return err
	}
	return l.Unlock(ctx)
}

// resumeLeader wins the election with another client, and resumes that session with c.
func (k task) resumeLeader(t *testing.T, c *client.Client) *client.Session {
	previous, err := k.connect(t).NewSession(t.Context(), client.WithTTL(fromSeconds(k.Actor.TTL)))
	testenv.Must(t, err)
	_, err = previous.Election(k.Actor.Name).Campaign(t.Context(), nil)
	testenv.Must(t, err)
	resumed, err := c.ResumeSession(t.Context(), previous.Token())
	testenv.Must(t, err)
	info, err := c.LockInfo(t.Context(), k.Actor.Name)
	testenv.Must(t, err)
	for _, holder := range info.Holders {
		fmt.Println("inherited", holder.Fence)
	}
	return resumed
}

func (o actorOptions) call(ctx context.Context, c *client.Client, e *client.Election, finish <-chan struct{}) error {
	work := func(ctx context.Context, holds ...client.Hold) error {
		actorHolds.Store(&holds)
		fmt.Println("working", holds[0].Fence())
		select {
		case <-finish:
		case <-ctx.Done():
			fmt.Println("notified")
			<-finish
		}
		if holdsAreValid() {
			fmt.Println("valid")
		}
		return nil
	}
	locked := func(ctx context.Context, l *client.Lock) error { return work(ctx, l) }
	wait := client.Wait(fromSeconds(o.Wait))
	switch o.Form {
	case tryLockForm:
		_, err := c.TryLock(ctx, fmt.Sprintf("%s/%d", o.Name, actorNumbers.Add(1)))
		return err
	case manyLocksForm:
		return o.holdManyLocks(ctx, c, work)
	case semaphoreForm:
		return c.Do(ctx, o.Name, func(ctx context.Context, l *client.Lock) error {
			if err := o.passSemaphore(ctx, c); err != nil {
				return err
			}
			return work(ctx, l)
		})
	case sequenceForm:
		return drawNumber(ctx, c, o.Name)
	case observerForm:
		return printLeaders(ctx, e)
	case lockerForm:
		return blockInLocker(c.Locker(o.Name))
	case shardsForm:
		return c.Shards(o.Name, 1).Run(ctx, func(ctx context.Context, _ int, l *client.Lock) error { return work(ctx, l) })
	case electionForm:
		return e.Run(ctx, nil, func(ctx context.Context, l *client.Leadership) error { return work(ctx, l) }, wait)
	case jobForm:
		_, err := c.Once(ctx, o.Name, "key", locked, wait)
		return err
	default:
		return c.Do(ctx, o.Name, locked, wait)
	}
}

// inGoroutines runs n tasks concurrently, and returns the first error.
func inGoroutines(n int, task func(i int) error) error {
	errs := make([]error, n)
	var tasks sync.WaitGroup
	for i := range n {
		tasks.Go(func() { errs[i] = task(i) })
	}
	tasks.Wait()
	return cmp.Or(errs...)
}

func (o actorOptions) holdManyLocks(
	ctx context.Context, c *client.Client, work func(context.Context, ...client.Hold) error,
) error {
	holds := make([]client.Hold, o.Count)
	err := inGoroutines(o.Count, func(i int) (err error) {
		holds[i], err = c.Lock(ctx, fmt.Sprint(o.Name, "/", i))
		return err
	})
	if err != nil {
		return err
	}
	if err := work(ctx, holds...); err != nil {
		return err
	}
	return inGoroutines(o.Count, func(i int) error { return holds[i].(*client.Lock).Unlock(ctx) })
}

func (o actorOptions) passSemaphore(ctx context.Context, c *client.Client) error {
	var inside, peak atomic.Int64
	err := inGoroutines(o.Count, func(int) error {
		permit, err := c.Semaphore(o.Name+"/permits", o.Limit).Acquire(ctx, 1)
		if err != nil {
			return err
		}
		raise(&peak, inside.Add(1))
		time.Sleep(10 * time.Millisecond)
		inside.Add(-1)
		return permit.Unlock(ctx)
	})
	fmt.Println("peak", peak.Load())
	return err
}

func drawNumber(ctx context.Context, c *client.Client, name string) error {
	sequence, err := c.Sequence(ctx, name)
	if err != nil {
		return err
	}
	_, err = sequence.Next(ctx)
	return err
}

func printLeaders(ctx context.Context, e *client.Election) error {
	for leader, err := range e.Observe(ctx) {
		if err != nil {
			return err
		}
		fmt.Println("observed", leader.Fence)
	}
	return nil
}

// codeInText matches the code in the text of a client.Error.
var codeInText = regexp.MustCompile(`\(([A-Z_]+)\)`)

// blockInLocker converts the panic of a Locker, which is a text, to an error.
func blockInLocker(l sync.Locker) (err error) {
	defer func() {
		if reason := recover(); reason != nil {
			text := fmt.Sprint(reason)
			err = errors.New(text)
			if match := codeInText.FindStringSubmatch(text); match != nil {
				err = &client.Error{Code: match[1], Message: text}
			}
		}
	}()
	l.Lock()
	fmt.Println("working 0")
	return nil
}

// actorCode returns the code that the other clients report for err.
func actorCode(err error) string {
	if e, ok := errors.AsType[*client.Error](err); ok {
		return e.Code
	}
	switch {
	case err == nil:
		return codeOK
	case errors.Is(err, client.ErrDenied):
		return coorddv1.CodeDenied
	case errors.Is(err, client.ErrWaitTimeout):
		return coorddv1.CodeWaitTimeout
	case errors.Is(err, client.ErrNoLeader):
		return coorddv1.CodeNotLeader
	case errors.Is(err, client.ErrTimeout):
		return coorddv1.CodeTimeout
	default:
		return "UNKNOWN"
	}
}

func actorResult(err error) string {
	switch {
	case err == nil:
		return "ok"
	case errors.Is(err, client.ErrLockLost), errors.Is(err, client.ErrForced),
		errors.Is(err, client.ErrSessionExpired), errors.Is(err, client.ErrNotHeld):
		return "lost"
	case errors.Is(err, client.ErrClosed):
		return "closed"
	case errors.Is(err, context.Canceled):
		return "stopped"
	case errors.Is(err, client.ErrNoLeader), errors.Is(err, client.ErrTimeout):
		return "unavailable"
	default:
		return "error"
	}
}
