package cli

import (
	"context"
	"errors"
	"fmt"

	"github.com/spf13/cobra"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/protocol/health"
	"github.com/coordd/coordd/pkg/client"
)

func memberCanStopCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use: "can-stop NAME", Short: "Check that the cluster keeps its quorum without a member", Args: exactly(1),
		Long: "Check that the other voters form a healthy quorum and can elect a leader. Run\n" +
			"this command before you stop or restart a node. The command waits up to\n" +
			"--timeout for the other voters to become healthy.\n\n" +
			"The command also fails if the node reports that it could not start again with\n" +
			"its current configuration, certificate, users or token files.\n\n" +
			"The command reserves nothing, so stop one node at a time. A cluster of one or\n" +
			"two voters needs every voter.\n\n" +
			"Exit codes:\n" +
			"  0  the node can stop\n" +
			"  1  the node is needed, could not start again, or is not a member\n" +
			"  5  the cluster is unreachable or has no leader",
		Example: "  coordd member can-stop n2 && ssh n2 systemctl restart coordd",
	}
	c := addClientFlags(cmd)
	cmd.ValidArgsFunction = completeMember(c)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		return runRequest(c, cmd, func(ctx context.Context, o *client.Operator) (r *coorddv1.MemberReply, err error) {
			// Only the retries end at the timeout: a canceled request would hide healthy members.
			retries, cancel := context.WithTimeout(ctx, c.timeout)
			defer cancel()
			err = retry(retries, func() (bool, error) {
				r, err = stoppableMember(ctx, o, args[0])
				var f *failure
				return errors.As(err, &f) && f.code == coorddv1.CodeBusy, err
			})
			return r, err
		}, func(r *coorddv1.MemberReply) error {
			_, err := fmt.Fprintf(cmd.OutOrStdout(), "%s can stop: the other voters form a healthy quorum\n",
				r.GetMember().GetName())
			return err
		})
	}
	return cmd
}

// stoppableMember returns the named member, or the reason why its node must not stop now.
func stoppableMember(ctx context.Context, o *client.Operator, name string) (*coorddv1.MemberReply, error) {
	m, err := observeMembership(ctx, o)
	if err != nil {
		return nil, err
	}
	if err := checkStop(m.health, name); err != nil {
		return nil, err
	}
	return &coorddv1.MemberReply{Index: m.list.GetIndex(), Member: memberNamed(m.list, name)}, nil
}

// checkStop returns a failure unless the named member can stop and start again. The code is BUSY if
// a later check may pass.
func checkStop(c *health.Cluster, name string) error {
	code := coorddv1.CodeBusy
	err := c.CheckStop(name)
	switch {
	case errors.Is(err, health.ErrNotMember):
		code = coorddv1.CodeNotFound
	case errors.Is(err, health.ErrTooFew):
		code = coorddv1.CodeLastVoter
	case err != nil:
	case c.Member(name).StartProblem() != nil:
		p := c.Member(name).StartProblem()
		err = fmt.Errorf("%s. %s To replace or remove the member instead, stop its node; the quorum does not need it",
			escapeControls(p.Text), p.Advice)
	default:
		return nil
	}
	return &failure{exit: exitError, code: code, err: fmt.Errorf("cannot stop %s: %w", name, err)}
}
