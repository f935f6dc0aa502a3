package cli

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/signal"
	"strconv"
	"strings"
	"syscall"

	"github.com/spf13/cobra"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/cli/supervise"
	"github.com/coordd/coordd/internal/protocol/verb"
	"github.com/coordd/coordd/pkg/client"
)

func electionCommand() *cobra.Command {
	cmd := &cobra.Command{Use: "election", Short: "Run and observe leader elections for your applications",
		Long: "Run and observe leader elections for your applications.\n\n" +
			"An election is a lock with a value. The holder of the lock is the leader, and\n" +
			"the value is information that the leader publishes, such as its address. The\n" +
			"lock commands get, why and watch also work on elections.\n\n" +
			"To change the Raft leader of the coordd cluster itself, see `coordd leader`." +
			""}
	parentCommand(cmd)
	c := addClientFlags(cmd)
	cmd.AddCommand(electionListCommand(c), electionCampaignCommand(c), electionObserveCommand(c),
		electionProclaimCommand(c), electionResignCommand(c), electionHandOverCommand(c))
	return cmd
}

func electionListCommand(c *clientFlags) *cobra.Command {
	cmd := &cobra.Command{
		Use: "ls [PREFIX]", Aliases: []string{"list"}, Short: "List elections and their leaders", Args: atMost(1),
		ValidArgsFunction: c.completeNames(lockNames),
		Long: "List the elections whose leader has published a value. An election without a\n" +
			"value is indistinguishable from a lock, and appears only in `coordd lock ls`.\n\n" +
			"CANDIDATES is the number of candidates that wait for leadership.",
		Example: "  coordd election ls\n  coordd election ls billing/ --contains eu",
	}
	var p pageFlags
	p.add(cmd)
	var from readFlags
	from.addWithStale(cmd)
	contains := addContains(cmd, "name")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if err := from.check(); err != nil {
			return err
		}
		return list(c, cmd, &p, &listing[*coorddv1.LockListReply]{
			field:   "locks",
			prefix:  strings.Join(args, ""),
			header:  []string{"NAME", "STATE", "LEADER", "SESSION", "FENCE", "EXPIRES", "CANDIDATES", "VALUE"},
			request: listLocks(from, lockFilter{contains: *contains, elections: true}),
			rows: func(r *coorddv1.LockListReply) (rows [][]string) {
				for _, l := range r.GetLocks() {
					rows = append(rows, electionRow(l))
				}
				return rows
			},
			end: func(r *coorddv1.LockListReply) { reportAge(cmd, r.GetIndex(), r.GetAge()) },
		})
	}
	return cmd
}

func electionRow(l *coorddv1.Lock) []string {
	var h *coorddv1.Holder
	if len(l.GetHolders()) > 0 {
		h = l.GetHolders()[0]
	}
	return []string{columnText(l.GetName()), l.GetState().String(), columnText(h.GetOwner()),
		fmt.Sprint(h.GetSession()), fmt.Sprint(h.GetFence()), seconds(h.GetExpiresIn().AsDuration()),
		fmt.Sprint(l.GetWaiting()), valueText(h.GetValue())}
}

func electionCampaignCommand(c *clientFlags) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "campaign NAME [flags] [-- COMMAND [ARGUMENT...]]",
		Short: "Campaign for leadership, and optionally run a command as leader",
		Long: "Wait to become the leader of an election, then retain leadership. After an\n" +
			"outage, the candidate rejoins at the end of the queue.\n\n" +
			"Without COMMAND, print the fencing token and remain leader until SIGINT, SIGTERM\n" +
			"or SIGHUP, then resign.\n\n" +
			"With COMMAND, run it while this candidate is leader, and stop it before another\n" +
			"candidate can become leader. The environment, signal handling and exit codes are\n" +
			"the same as for `coordd lock run`.\n\n" +
			"With --secret-file, the session secret is stored in a file with mode 0600 while\n" +
			"this candidate is leader. Other processes can use it to proclaim, resign\n" +
			"or hand over on behalf of this leader.\n\n" +
			"Exit codes without COMMAND:\n" +
			"  0      resigned after a signal\n" +
			"  3      not elected within --wait\n" +
			"  4      leadership lost\n" +
			"  128+n  interrupted by signal n while waiting",
		Example: "  # Run a service on one host at a time, and publish its address\n" +
			"  coordd election campaign reports --value 10.0.0.7:80 -- ./reporter\n\n" +
			"  # Remain leader until interrupted\n" +
			"  coordd election campaign reports --value blue --secret-file s -o json",
		Annotations: map[string]string{annotationInterrupt: "own", annotationRunsChild: "yes"},
		Args: func(cmd *cobra.Command, args []string) error {
			switch dash := cmd.ArgsLenAtDash(); {
			case dash < 0 && len(args) == 1:
				return nil
			case len(args) == 0:
				return usagef("election campaign requires an election name")
			}
			return nameAndCommand(cmd, args)
		},
		ValidArgsFunction: c.completeNames(lockNames),
	}
	o := lockRunFlags{election: true, count: 1, wait: "forever"}
	f := cmd.Flags()
	o.add(cmd)
	f.StringVar(&o.value, "value", "", "value to publish as leader")
	f.StringVar(&o.secretFile, "secret-file", "", "write the session secret to this file while leader")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		path, err := c.prepareRun(cmd, args, "election", &o)
		switch {
		case err != nil:
			return err
		case path == "":
			return c.campaign(args[0], &o, cmd.OutOrStdout(), cmd.ErrOrStderr())
		}
		return c.lockRun(args[0], path, args[1:], &o, cmd.ErrOrStderr())
	}
	return cmd
}

// campaign acquires leadership and retains it until a signal arrives or leadership is lost.
func (c *clientFlags) campaign(name string, o *lockRunFlags, out, errOut io.Writer) error {
	sigs := make(chan os.Signal, 8)
	signal.Notify(sigs, supervise.NotIgnored(syscall.SIGINT, syscall.SIGTERM, syscall.SIGHUP)...)
	defer signal.Stop(sigs)
	wait := newInterruptible(sigs)
	defer wait.stop()
	h, err := c.acquire(wait.ctx, name, o)
	if err != nil {
		return wait.explain(err)
	}
	stopped := wait.stop()
	if err := o.writeSecretFile(h.session); err != nil {
		return errors.Join(err, h.client.Close())
	}
	defer o.removeSecretFile()
	if err := c.printLeadership(out, name, h); err != nil {
		return errors.Join(err, h.client.Close())
	}
	if stopped == nil {
		select {
		case <-sigs:
		case <-h.lock.Context().Done():
		}
	}
	lost := h.verifyLost(sigs, errOut)
	if lost {
		acknowledgeForcedRelease(h, c.timeout)
	}
	err = h.close(sigs)
	switch {
	case lost:
		return &failure{
			exit: o.lostCode,
			code: coorddv1.CodeNotHeld,
			err:  fmt.Errorf("lost leadership of %q: %s", name, supervise.LossCause(h.lock.Context(), h.lossReason())),
		}
	case err != nil:
		fmt.Fprintf(errOut, "coordd: failed to confirm resignation from election %q (%v); "+
			"leadership expires within %v\n", name, err, o.ttl)
	}
	return nil
}

func (c *clientFlags) printLeadership(out io.Writer, name string, h *heldLock) error {
	if *c.format == outputText {
		_, err := fmt.Fprintln(out, h.lock.Fence())
		return err
	}
	doc, err := json.Marshal(struct {
		Name    string `json:"name"`
		Session string `json:"session"`
		Fence   string `json:"fence"`
	}{name, strconv.FormatUint(h.session.ID(), 10), strconv.FormatUint(h.lock.Fence(), 10)})
	if err != nil {
		return err
	}
	return writeDocument(out, *c.format, doc)
}

func electionObserveCommand(c *clientFlags) *cobra.Command {
	var once bool
	cmd := &cobra.Command{
		Use: "observe NAME", Short: "Watch the leader of an election", Args: exactly(1),
		ValidArgsFunction: c.completeNames(lockNames),
		Long: "Print the current leader, then one line after each change to the leader or its\n" +
			"value. A line of dashes means that there is no leader. Short-lived leaders may\n" +
			"be skipped, but leaders are never shown out of order.\n\n" +
			streamEnd,
		Example: "  coordd election observe reports\n\n" +
			"  # Print the current leader's value\n" +
			"  coordd election observe reports --once -o json | jq -r .leader.value | base64 -d",
	}
	cmd.Flags().BoolVar(&once, "once", false, "print the current leader and exit")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if err := checkName("election", args[0]); err != nil {
			return err
		}
		show := func(ctx context.Context, cl *client.Client, out *streamWriter) error {
			if err := out.row("LEADER", "SESSION", "FENCE", "VALUE"); err != nil {
				return err
			}
			leaders := cl.Election(args[0]).Observe(ctx)
			if once {
				leaders = func(yield func(client.Leader, error) bool) { yield(cl.Election(args[0]).Leader(ctx)) }
			}
			for l, err := range leaders {
				if err == nil {
					err = writeLeader(out, l)
				}
				if err != nil {
					return err
				}
			}
			return nil
		}
		if once { // a single read is limited by --timeout
			return c.withClient(cmd, func(cl *client.Client) error {
				return show(cmd.Context(), cl, &streamWriter{out: cmd.OutOrStdout(), format: *c.format})
			})
		}
		return c.stream(cmd, show)
	}
	return cmd
}

// leaderDocument is the JSON form of a leader. Its field names match the protocol's ElectionLeader.
type leaderDocument struct {
	Session string `json:"session"`
	Owner   string `json:"owner"`
	Value   []byte `json:"value"`
	Fence   string `json:"fence"`
}

func writeLeader(out *streamWriter, l client.Leader) error {
	if out.format == outputText {
		if l.Fence == 0 {
			return out.row("", "", "", "")
		}
		return out.row(columnText(l.Owner), l.Session, strconv.FormatUint(l.Fence, 10), valueText(l.Value))
	}
	var leader *leaderDocument // null if there is no leader
	if l.Fence != 0 {
		leader = &leaderDocument{l.Session, l.Owner, append([]byte{}, l.Value...), strconv.FormatUint(l.Fence, 10)}
	}
	doc, err := json.Marshal(map[string]*leaderDocument{"leader": leader})
	if err != nil {
		return err
	}
	return out.document(doc)
}

// valueText formats an election value for a table cell.
func valueText(v []byte) string {
	if len(v) == 0 {
		return ""
	}
	return columnText(string(v))
}

func electionProclaimCommand(c *clientFlags) *cobra.Command {
	cmd := &cobra.Command{
		Use:               "proclaim NAME --value V --session ID --secret-file F --fence N",
		Short:             "Update the value published by the leader",
		Args:              exactly(1),
		ValidArgsFunction: c.completeNames(lockNames),
		Example:           "  coordd election proclaim reports --value green --session 7 --secret-file s --fence 12",
	}
	var h holdFlags
	h.add(cmd)
	var value string
	cmd.Flags().StringVar(&value, "value", "", "new value to publish")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if err := checkName("election", args[0]); err != nil {
			return err
		}
		if !cmd.Flags().Changed("value") {
			return usagef("proclaim requires --value")
		}
		session, err := h.check("proclaim", "")
		if err != nil {
			return err
		}
		return runRequest(c,
			cmd, func(ctx context.Context, o *client.Operator) (*coorddv1.ElectionProclaimReply, error) {
				r := &coorddv1.ElectionProclaimReply{}
				return r, o.ExecuteIn(ctx, session, verb.ElectionProclaim.Name, args[0],
					&coorddv1.ElectionProclaimRequest{Fence: h.fence, Value: []byte(value)}, r)
			}, func(*coorddv1.ElectionProclaimReply) error {
				_, err := fmt.Fprintf(cmd.OutOrStdout(), "election %q: value set to %s\n",
					args[0], strconv.Quote(value))
				return err
			})
	}
	return cmd
}

func electionResignCommand(c *clientFlags) *cobra.Command {
	cmd := &cobra.Command{
		Use:               "resign NAME --session ID --secret-file F --fence N",
		Short:             "Resign so that the next candidate becomes leader",
		Args:              exactly(1),
		ValidArgsFunction: c.completeNames(lockNames),
		Example:           "  coordd election resign reports --session 7 --secret-file s --fence 12",
	}
	var h holdFlags
	h.add(cmd)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if err := checkName("election", args[0]); err != nil {
			return err
		}
		session, err := h.check("resign", "")
		if err != nil {
			return err
		}
		return runRequest(c, cmd, func(ctx context.Context, o *client.Operator) (*coorddv1.LockReleaseReply, error) {
			r := &coorddv1.LockReleaseReply{}
			return r, o.ExecuteIn(ctx, session, verb.ElectionResign.Name, args[0],
				&coorddv1.LockReleaseRequest{Fence: h.fence}, r)
		}, func(*coorddv1.LockReleaseReply) error {
			_, err := fmt.Fprintf(cmd.OutOrStdout(), "resigned from election %q\n", args[0])
			return err
		})
	}
	return cmd
}

func electionHandOverCommand(c *clientFlags) *cobra.Command {
	cmd := &cobra.Command{
		Use:               "hand-over NAME --to SESSION --session ID --secret-file F --fence N",
		Aliases:           []string{"handover"},
		Args:              exactly(1),
		ValidArgsFunction: c.completeNames(lockNames),
		Short:             "Transfer leadership to a specific candidate",
		Long: "Transfer leadership to a waiting candidate, regardless of its position in\n" +
			"the queue. `coordd lock get NAME` lists the candidates' sessions.\n\n" +
			"A candidate can also request a handover from the leader by running this command\n" +
			"with its own session and the leader's fencing token.",
		Example: "  coordd election hand-over reports --to 9 --session 7 --secret-file s --fence 12",
	}
	var h holdFlags
	h.add(cmd)
	var to uint64
	cmd.Flags().Uint64Var(&to, "to", 0, "session ID of the new leader")
	commandLineOnly(cmd.Flags(), "to")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if err := checkName("election", args[0]); err != nil {
			return err
		}
		if to == 0 {
			return usagef("hand-over requires --to, the session ID of a candidate; "+
				"list the candidates with `coordd lock get %s`", shellQuote(args[0]))
		}
		session, err := h.check("hand-over", "")
		if err != nil {
			return err
		}
		return runRequest(c, cmd, func(ctx context.Context, o *client.Operator) (*coorddv1.LockHandOverReply, error) {
			r := &coorddv1.LockHandOverReply{}
			return r, o.ExecuteIn(ctx, session, verb.ElectionHandOver.Name, args[0],
				&coorddv1.LockHandOverRequest{Fence: h.fence, To: to}, r)
		}, func(r *coorddv1.LockHandOverReply) error {
			text := fmt.Sprintf("session %d is now the leader, with fencing token %d", to, r.GetFence())
			if r.GetState() == coorddv1.LockHandOverReply_ASKED {
				text = "handover requested from the leader"
			}
			_, err := fmt.Fprintf(cmd.OutOrStdout(), "election %q: %s\n", args[0], text)
			return err
		})
	}
	return cmd
}

// holdFlags identify a lock holder whose session was opened by another process.
type holdFlags struct {
	session, generation, fence uint64
	secretFile                 string
}

func (h *holdFlags) add(cmd *cobra.Command) {
	h.addSession(cmd)
	cmd.Flags().Uint64Var(&h.fence, "fence", 0, "holder's fencing token")
	commandLineOnly(cmd.Flags(), "fence")
}

// addSession adds only the flags that identify the session.
func (h *holdFlags) addSession(cmd *cobra.Command) {
	f := cmd.Flags()
	f.Uint64Var(&h.session, "session", 0, "session ID")
	f.Uint64Var(&h.generation, "generation", 0, "session generation, if the session was resumed")
	f.StringVar(&h.secretFile, "secret-file", "", "file containing the session secret, as returned by session.open")
	commandLineOnly(f, "session", "generation")
}

// checkSession validates the session flags and reads the secret.
func (h *holdFlags) checkSession(command string) (s client.SessionRef, err error) {
	if h.session == 0 || h.secretFile == "" {
		return s, usagef("%s requires --session and --secret-file; create a session with `coordd session open`",
			command)
	}
	s = client.SessionRef{Session: h.session, Generation: h.generation}
	s.Secret, err = readSecret(h.secretFile)
	return s, err
}

// check validates the flags that identify a lock holder. If flags are missing, the error message
// includes the parameter or, which suggests an alternative.
func (h *holdFlags) check(command, or string) (client.SessionRef, error) {
	var missing []string
	for _, f := range []struct {
		flag string
		not  bool
	}{{"--session", h.session == 0}, {"--secret-file", h.secretFile == ""}, {"--fence", h.fence == 0}} {
		if f.not {
			missing = append(missing, f.flag)
		}
	}
	if len(missing) > 0 {
		return client.SessionRef{}, usagef("%s requires --session, --secret-file and --fence%s (missing: %s)",
			command, or, strings.Join(missing, ", "))
	}
	return h.checkSession(command)
}
