package cli

import (
	"context"
	"errors"
	"fmt"
	"os"
	"time"

	"github.com/spf13/cobra"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/protocol/health"
	"github.com/coordd/coordd/pkg/client"
)

const (
	preStopPollInterval = time.Second
	// preStopOutageTimeout limits the wait while no quorum is visible. The timeout outlasts an
	// election, but does not hold up an uninstall or the repair of an outage.
	preStopOutageTimeout = 20 * time.Second
)

var errQuorumNeedsMember = errors.New("the quorum needs this member")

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
		return awaitSafeStop(cmd.Context(), *wait, func() error {
			// The environment keeps the password that the pod started with.
			if *passwordFile != "" {
				password, err := readInput(*passwordFile)
				if err != nil {
					return flagFileError("password-file", *passwordFile, err)
				}
				c.password = string(password)
			}
			// Each poll reconnects, and therefore fails once an uninstall has deleted the DNS names.
			var result error
			err := c.withClient(cmd, func(cl *client.Client) error {
				m, err := observeMembership(cmd.Context(), cl.Operator())
				if err == nil {
					result = checkPodStop(m.health, name)
				}
				return err
			})
			return errors.Join(err, result)
		})
	}
	return cmd
}

// awaitSafeStop polls until check succeeds. The wait ends early if check keeps returning errors
// other than errQuorumNeedsMember.
func awaitSafeStop(ctx context.Context, wait time.Duration, check func() error) error {
	start := time.Now()
	lastNeeded := start
	for {
		err := check()
		if err == nil {
			return nil
		}
		if errors.Is(err, errQuorumNeedsMember) {
			lastNeeded = time.Now()
		}
		elapsed := time.Since(start)
		if elapsed >= wait || time.Since(lastNeeded) >= preStopOutageTimeout {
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

// checkPodStop checks a pod that stops in any case. The result is errQuorumNeedsMember if waiting can
// save the quorum, and otherwise nil.
func checkPodStop(c *health.Cluster, name string) error {
	if c.Member(name) == nil || len(c.Members) < 3 {
		return nil
	}
	if err := c.CheckStop(name); err != nil {
		return fmt.Errorf("%w: cannot stop %s: %w", errQuorumNeedsMember, name, err)
	}
	return nil
}
