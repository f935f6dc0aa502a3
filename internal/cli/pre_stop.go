package cli

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strings"
	"sync"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/spf13/cobra"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/natsserver"
	"github.com/coordd/coordd/internal/protocol/health"
	"github.com/coordd/coordd/internal/protocol/natsconn"
	"github.com/coordd/coordd/pkg/client"
)

const (
	preStopPollInterval = time.Second
	// preStopOutageTimeout limits the wait while no quorum is visible. The timeout outlasts an
	// election, but does not hold up the repair of an outage.
	preStopOutageTimeout = 20 * time.Second
	// preStopTogetherTimeout limits the wait while every running member is stopping, as after an
	// uninstall. A pod that was only restarted can return within the timeout.
	preStopTogetherTimeout = time.Minute
	// stopNoticeTTL outlasts a slow poll, and the time between a hook's exit and its member's signal.
	stopNoticeTTL = 20 * time.Second
)

var (
	errQuorumNeedsMember = errors.New("the quorum needs this member")
	errAllStopping       = errors.New("every running member is stopping")
)

// preStopCommand is the preStop hook of the Helm chart. Before Kubernetes 1.37, a rolling update
// deletes the next pod even if a pod with a lower ordinal has failed. A deleted pod keeps voting
// until its hook exits, with any exit code.
func preStopCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use: "pre-stop", Short: "Wait until the quorum does not need the member $POD_NAME",
		Hidden: true, Args: exactly(0),
	}
	c := addClientFlags(cmd)
	f := cmd.Flags()
	wait := f.Duration("wait", 10*time.Minute, "how long to wait for the other members")
	passwordFile := f.String("password-file", "", "file with the NATS password")
	commandLineOnly(f, "wait", "password-file")
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		// Kubernetes expands no variable in the arguments of a hook.
		name := os.Getenv("POD_NAME")
		if name == "" {
			return usagef("$POD_NAME is not set: set the variable to the member's name")
		}
		var notices stopNotices
		defer func() { notices.conn.Close() }()
		return awaitSafeStop(cmd.Context(), *wait, func() error {
			// The environment keeps the password that the pod started with.
			if *passwordFile != "" {
				password, err := readInput(*passwordFile)
				if err != nil {
					return flagFileError("password-file", *passwordFile, err)
				}
				c.password = string(password)
			}
			var result error
			err := c.withClient(cmd, func(cl *client.Client) error {
				m, err := observeMembership(cmd.Context(), cl.Operator())
				if err == nil {
					result = checkPodStop(m.health, name, notices.has)
				}
				return err
			})
			if result != nil {
				err = errors.Join(err, notices.publish(c, name))
			}
			return errors.Join(err, result)
		})
	}
	return cmd
}

// stopNotices lets the waiting hooks learn of each other. A pod cannot see which other pods are
// deleted, and their members look healthy until their hooks exit.
type stopNotices struct {
	conn     *nats.Conn
	received sync.Map // the time.Time of each member's latest notice
}

// publish sends the member's notice, and subscribes to all notices if necessary.
func (s *stopNotices) publish(c *clientFlags, name string) error {
	if s.conn == nil || s.conn.IsClosed() {
		options, err := c.credentials()
		if err != nil {
			return err
		}
		// The next poll reconnects, with the current password.
		options = append(options, nats.NoReconnect(), natsconn.RememberAddresses())
		if s.conn, err = nats.Connect(strings.Join(c.servers(), ","), options...); err != nil {
			return err
		}
		record := func(m *nats.Msg) { s.received.Store(string(m.Data), time.Now()) }
		if _, err := s.conn.Subscribe(natsserver.StoppingSubject, record); err != nil {
			return err
		}
	}
	return s.conn.Publish(natsserver.StoppingSubject, []byte(name))
}

func (s *stopNotices) has(name string) bool {
	at, ok := s.received.Load(name)
	return ok && time.Since(at.(time.Time)) < stopNoticeTTL
}

// awaitSafeStop polls until check succeeds. The wait ends early if check keeps returning
// errAllStopping, or errors other than errQuorumNeedsMember.
func awaitSafeStop(ctx context.Context, wait time.Duration, check func() error) error {
	start := time.Now()
	lastQuorum, lastNeeded := start, start
	for {
		err := check()
		switch {
		case err == nil:
			return nil
		case errors.Is(err, errQuorumNeedsMember):
			lastNeeded = time.Now()
			lastQuorum = lastNeeded
		case errors.Is(err, errAllStopping):
			lastQuorum = time.Now()
		}
		elapsed := time.Since(start)
		futile := time.Since(lastQuorum) >= preStopOutageTimeout || time.Since(lastNeeded) >= preStopTogetherTimeout
		if elapsed >= wait || futile {
			return &failure{exit: exitError, code: coorddv1.CodeBusy,
				err: fmt.Errorf("timed out after %v waiting for a safe stop: %w", elapsed.Round(time.Second), err)}
		}
		select {
		case <-ctx.Done():
			return context.Cause(ctx)
		case <-time.After(preStopPollInterval):
		}
	}
}

// checkPodStop checks a pod that stops in any case. The result is nil unless waiting can save the
// quorum. It is errQuorumNeedsMember if a running member stays, and otherwise errAllStopping.
func checkPodStop(c *health.Cluster, name string, inHook func(name string) bool) error {
	if c.Member(name) == nil || len(c.Members) < 3 {
		return nil
	}
	err := c.CheckStop(name)
	if err == nil {
		return nil
	}
	reason := errAllStopping
	for _, m := range c.Members {
		if m.Name != name && !m.Has(health.Unreachable, health.Stopping) && !inHook(m.Name) {
			reason = errQuorumNeedsMember
		}
	}
	return fmt.Errorf("%w: cannot stop %s: %w", reason, name, err)
}
