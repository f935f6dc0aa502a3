//go:build e2e

package e2e

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"os"
	"os/signal"
	"syscall"
	"testing"
	"time"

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
		switch commands.Text() {
		case "resume":
			election = k.resumeLeader(t, c).Election(o.Name)
		case "call":
			go func() {
				err := connectErr
				if err == nil {
					err = o.call(ctx, c, election, finish)
				}
				fmt.Printf("error %v\nresult %s\n", err, actorResult(err))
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

// connectActor retries a connection that a busy machine has delayed.
func (k task) connectActor(ctx context.Context) (*client.Client, error) {
	for {
		c, err := k.connectApp(ctx,
			client.WithTTL(fromSeconds(k.Actor.TTL)), client.WithTimeout(fromSeconds(k.Actor.Timeout)))
		if !errors.Is(err, os.ErrDeadlineExceeded) && !errors.Is(err, client.ErrTimeout) {
			return c, err
		}
	}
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
	work := func(ctx context.Context, hold client.Hold) error {
		fmt.Println("working", hold.Fence())
		select {
		case <-finish:
		case <-ctx.Done():
			fmt.Println("notified")
			<-finish
		}
		if hold.Valid() == nil {
			fmt.Println("valid")
		}
		return nil
	}
	locked := func(ctx context.Context, l *client.Lock) error { return work(ctx, l) }
	wait := client.Wait(fromSeconds(o.Wait))
	switch o.Form {
	case electionForm:
		return e.Run(ctx, nil, func(ctx context.Context, l *client.Leadership) error { return work(ctx, l) }, wait)
	case jobForm:
		_, err := c.Once(ctx, o.Name, "key", locked, wait)
		return err
	default:
		return c.Do(ctx, o.Name, locked, wait)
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
