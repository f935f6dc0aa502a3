package cli

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"slices"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/spf13/cobra"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/protocol/health"
	retries "github.com/coordd/coordd/internal/protocol/retry"
	"github.com/coordd/coordd/internal/raft/memberplan"
	"github.com/coordd/coordd/pkg/client"
)

// applyPollInterval is the backoff while a step of `member apply` is pending.
const applyPollInterval = 100 * time.Millisecond

func memberApplyCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use: "apply FILE", Short: "Make the members match a list in a file", Args: exactly(1),
		Long: "Add, promote and remove members until they match the list in FILE, or in\n" +
			"standard input if FILE is -. The file is YAML or JSON, in the format of\n" +
			"`coordd member ls -o yaml`. The role is voter (default), standby or learner:\n\n" +
			"  members:\n" +
			"    - {name: n1, address: \"10.0.0.1:8410\"}\n" +
			"    - {name: n2, address: \"10.0.0.2:8410\"}\n" +
			"    - {name: n3, address: \"10.0.0.3:8410\", role: standby}\n\n" +
			"The command prints its plan, then makes one change at a time, without asking\n" +
			"for confirmation. It rejects a plan that would lose the quorum. If the command\n" +
			"is interrupted, run it again to continue.\n\n" +
			"Start each new node with an empty data directory and --join, before or while\n" +
			"the command runs. Stop the removed nodes afterwards.",
		Example: "  coordd member ls -o yaml > members.yaml\n\n" +
			"  # Edit the file, review the plan, then apply it\n" +
			"  coordd member apply members.yaml --dry-run\n" +
			"  coordd member apply members.yaml",
	}
	c := addClientFlags(cmd)
	a := &memberApplier{}
	f := cmd.Flags()
	f.BoolVar(&a.dryRun, "dry-run", false, "print the plan and change nothing")
	f.DurationVar(&a.wait, "wait", 5*time.Minute,
		"how long to wait for each step, such as a new node starting and catching up")
	f.BoolVar(&a.removeOnly, "remove-only", false, "only remove unlisted members; add no member and change no role")
	commandLineOnly(f, "dry-run", "wait", "remove-only")
	cmd.RunE = func(cmd *cobra.Command, args []string) (err error) {
		if a.wait <= 0 {
			return usagef("invalid --wait %v: must be positive", a.wait)
		}
		if a.desired, err = readMemberList(args[0]); err != nil {
			return localFailure(err)
		}
		a.out = cmd.OutOrStdout()
		a.notes = cmd.ErrOrStderr()
		if *c.format != outputText {
			a.out = a.notes
		}
		connect := func(ctx context.Context, opts ...client.Option) (*client.Client, error) {
			return c.connect(ctx, append(opts, client.WithNATSOptions(nats.ConnectHandler(a.conn.Store)))...)
		}
		return c.withClientFrom(cmd, connect, func(cl *client.Client) error {
			a.operator = cl.Operator()
			if err := a.run(cmd.Context()); err != nil || *c.format == outputText {
				return err
			}
			doc, err := json.Marshal(struct {
				DryRun  bool              `json:"dry_run"`
				Plan    []memberplan.Step `json:"plan"`
				Applied []memberplan.Step `json:"applied"`
			}{a.dryRun, append([]memberplan.Step{}, a.plan...), append([]memberplan.Step{}, a.applied...)})
			if err != nil {
				return err
			}
			return writeDocument(cmd.OutOrStdout(), *c.format, doc)
		})
	}
	return cmd
}

// memberApplier runs `member apply`. It plans from the cluster's state before every request, and
// counts a step as done only when that state shows it. A lost response or an interrupted earlier
// run therefore needs no special handling.
type memberApplier struct {
	desired    []memberplan.Member
	dryRun     bool
	removeOnly bool
	wait       time.Duration
	out, notes io.Writer // the plan and completed steps; warnings and reasons for waiting

	operator   *client.Operator
	conn       atomic.Pointer[nats.Conn] // the operator's connection
	clusterID  string
	reconnects int // reconnects since the last completed step

	plan    []memberplan.Step // as printed
	pending *memberplan.Step  // the step in progress, if any
	applied []memberplan.Step
}

// waitError is the reason why `member apply` must wait before it continues.
type waitError struct{ error }

func waitErrorf(format string, args ...any) error { return waitError{fmt.Errorf(format, args...)} }

func (a *memberApplier) run(ctx context.Context) error {
	current, seen, err := a.observe(ctx)
	if err != nil {
		return err
	}
	if a.plan, err = a.makePlan(current, seen.health); err != nil {
		return localFailure(err)
	}
	if err := a.printPlan(); err != nil || a.dryRun {
		return err
	}
	for finished := false; !finished; {
		if finished, err = a.completeStep(ctx); err != nil {
			return err
		}
	}
	if len(a.plan) > 0 {
		_, err = fmt.Fprintf(a.out, "The %s.\n", a.goal())
	}
	return err
}

// target returns the members that the plan must reach.
func (a *memberApplier) target(current []memberplan.Member) []memberplan.Member {
	if !a.removeOnly {
		return a.desired
	}
	return slices.DeleteFunc(slices.Clone(current), func(m memberplan.Member) bool {
		_, listed := memberplan.Find(a.desired, m.Name)
		return !listed
	})
}

func (a *memberApplier) goal() string {
	if a.removeOnly {
		return "list includes every member"
	}
	return "members match the list"
}

func (a *memberApplier) printPlan() error {
	text := "No changes: the " + a.goal() + ".\n"
	if len(a.plan) > 0 {
		text = "Plan:\n"
		for i, step := range a.plan {
			text += fmt.Sprintf("  %d. %s\n", i+1, step)
		}
		if a.dryRun {
			text += "Dry run: nothing was changed.\n"
		}
	}
	voters := slices.DeleteFunc(slices.Clone(a.desired), func(m memberplan.Member) bool {
		return m.Role == memberplan.Learner
	})
	if n := len(voters); n%2 == 0 {
		fmt.Fprintf(a.notes, "warning: %d voters tolerate no more failures than %d; list an odd number\n", n, n-1)
	}
	_, err := io.WriteString(a.out, text)
	return err
}

// completeStep retries for up to --wait until one more step is done or none is left.
func (a *memberApplier) completeStep(ctx context.Context) (finished bool, err error) {
	deadline := time.Now().Add(a.wait)
	before := len(a.applied)
	lastNote := ""
	for sent := false; ; {
		finished, err = a.advance(ctx)
		if finished || err == nil && len(a.applied) > before {
			return finished, nil
		}
		if err != nil && !isTransient(err) {
			return false, err
		}
		if err == nil {
			if !sent {
				sent = true
				continue // most steps are done as soon as the leader responds
			}
			err = fmt.Errorf("%q is in progress", a.pending)
		}
		if time.Now().After(deadline) {
			return false, &failure{exit: exitError, code: coorddv1.CodeBusy,
				err: fmt.Errorf("timed out after %v: %w; run the command again to continue", a.wait, err)}
		}
		if err.Error() != lastNote {
			lastNote = err.Error()
			fmt.Fprintln(a.notes, "waiting: "+lastNote)
		}
		select {
		case <-ctx.Done():
			return false, context.Cause(ctx)
		case <-time.After(applyPollInterval):
		}
	}
}

// isTransient reports whether a later attempt may succeed.
func isTransient(err error) bool {
	return retries.Continues(err) || errors.As(err, new(waitError)) || errors.Is(err, client.ErrOutcomeUnknown)
}

// advance observes the cluster, then either records the pending step as done or sends one request.
func (a *memberApplier) advance(ctx context.Context) (finished bool, err error) {
	current, seen, err := a.observe(ctx)
	if err != nil {
		return false, err
	}
	if len(seen.nodes[0].GetProposed()) > 0 {
		return false, waitErrorf("a membership change is not committed yet")
	}
	if step := a.pending; step != nil && step.Done(current) {
		a.applied = append(a.applied, *step)
		a.pending = nil
		a.reconnects = 0
		_, err := fmt.Fprintf(a.out, "done: %s\n", step)
		return false, err
	}
	steps, err := a.makePlan(current, seen.health)
	switch {
	case errors.Is(err, memberplan.ErrUnsafe):
		return false, waitError{err}
	case err != nil:
		return false, localFailure(err)
	case len(steps) == 0:
		return true, nil
	}
	a.pending = &steps[0]
	err = a.send(ctx, steps[0], current)
	if code := codeOf(err); code == coorddv1.CodeNotFound || code == coorddv1.CodeMemberExists {
		// For example, a new node has added itself.
		err = waitErrorf("the members changed before %q; planning again", steps[0])
	} else if code == coorddv1.CodeLastVoter {
		err = waitError{err} // a member has failed since the observation
	}
	return false, err
}

// send requests one step.
func (a *memberApplier) send(ctx context.Context, step memberplan.Step, current []memberplan.Member) (err error) {
	switch step.Action {
	case memberplan.Add:
		_, err = a.operator.AddMember(ctx,
			&coorddv1.MemberAddRequest{Name: step.Name, Address: step.Address, Learner: true})
	case memberplan.Promote:
		// A promotion requested now would stay pending after this command has ended.
		if m, _ := memberplan.Find(current, step.Name); !m.Healthy {
			return waitErrorf("%s is not running or not ready; start its node at %s with an empty data directory and "+
				"--join, or see `coordd status`", m.Name, m.Address)
		}
		_, err = a.operator.PromoteMember(ctx, step.Name)
	case memberplan.StandbyOn, memberplan.StandbyOff:
		_, err = a.operator.SetStandby(ctx, step.Name, step.Action == memberplan.StandbyOn)
	case memberplan.Transfer:
		_, err = a.operator.TransferLeadership(ctx, step.Name)
	case memberplan.Remove:
		// A removal invalidates the member's data directory, so it must have been announced.
		if !a.plansRemoval(step.Name) {
			return localFailure(fmt.Errorf("member %s joined after the plan was printed and is not listed: list it, "+
				"or run the command again to remove it", step.Name))
		}
		if err = a.avoidLeavingServer(); err == nil {
			_, err = a.operator.RemoveMember(ctx, step.Name)
		}
	}
	return err
}

func (a *memberApplier) plansRemoval(name string) bool {
	return slices.ContainsFunc(a.plan, func(s memberplan.Step) bool {
		return s.Action == memberplan.Remove && s.Name == name
	})
}

// avoidLeavingServer reconnects if the NATS server belongs to a member that the plan removes. Such a
// server loses its routes, and then stops advertising the servers that the client could fail over
// to. After one pass over the known servers, the command continues where it is.
func (a *memberApplier) avoidLeavingServer() error {
	nc := a.conn.Load()
	if nc == nil {
		return nil
	}
	name, servers := nc.ConnectedServerName(), len(nc.Servers())
	if !a.plansRemoval(name) || servers < 2 || a.reconnects >= servers {
		return nil
	}
	a.reconnects++
	if err := nc.ForceReconnect(); err != nil {
		return err
	}
	return waitErrorf("reconnecting, because the NATS server of %s is leaving the cluster", name)
}

// observe returns the current members, and the observation that they come from.
func (a *memberApplier) observe(ctx context.Context) (current []memberplan.Member, seen *membership, err error) {
	if seen, err = observeMembership(ctx, a.operator); err != nil {
		return nil, nil, err
	}
	// A reconnect can reach another cluster if the URLs are mixed up.
	if id := seen.nodes[0].GetCluster().GetId(); a.clusterID == "" {
		a.clusterID = id
	} else if id != a.clusterID {
		return nil, nil, waitErrorf("connected to cluster %s instead of %s; check --nats-url",
			orDash(id), a.clusterID)
	}
	for _, m := range seen.list.GetMembers() {
		assessed := seen.health.Member(m.GetName()) // nil if the members have just changed
		current = append(current, memberplan.Member{
			Name:    m.GetName(),
			Address: m.GetAddress(),
			Role:    memberplan.Role(m.GetRole()),
			Leader:  m.GetLeader(),
			Healthy: assessed != nil && assessed.Healthy(),
		})
	}
	return current, seen, nil
}

// makePlan plans the remaining steps. The planner knows only which members are healthy, so makePlan
// also applies the leader's check to a removal that no other change of the members precedes.
func (a *memberApplier) makePlan(current []memberplan.Member, c *health.Cluster) ([]memberplan.Step, error) {
	steps, err := memberplan.Plan(current, a.target(current))
	first := slices.IndexFunc(steps, func(s memberplan.Step) bool { return s.Action != memberplan.Transfer })
	if first < 0 || steps[first].Action != memberplan.Remove {
		return steps, err
	}
	if err := c.CheckRemove(steps[first].Name); err != nil {
		return nil, fmt.Errorf("%w: %q: %w", memberplan.ErrUnsafe, steps[first], err)
	}
	return steps, nil
}
