package cli

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"os/exec"
	"time"

	"github.com/spf13/cobra"

	"github.com/coordd/coordd/internal/cli/supervise"
	"github.com/coordd/coordd/pkg/client"
)

// drill is one run of `coordd drill`. Three holders acquire the same lock in turn: a is a child
// process that gets paused, while b and c run in this process.
type drill struct {
	flags        *clientFlags
	ttl          time.Duration
	acceptedCode int
	resource     drillResource

	out    io.Writer // progress output; io.Discard for JSON and YAML
	began  time.Time
	report drillReport
}

// drillReport is the JSON output of `drill`.
type drillReport struct {
	Verdict string      `json:"verdict"`
	Message string      `json:"message"`
	Lock    string      `json:"lock"`
	Steps   []drillStep `json:"steps"`
}

type drillStep struct {
	At      string `json:"at"`
	Holder  string `json:"holder"`
	Event   string `json:"event"`
	Fence   uint64 `json:"fence,string"`
	Message string `json:"message"`
}

// drillSuccessorTTL is the session TTL of holders b and c. The drill never waits for these sessions
// to expire, so the TTL is generous to tolerate a busy host.
const drillSuccessorTTL = 30 * time.Second

func drillCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "drill [flags] [-- COMMAND [ARGUMENT...]]",
		Short: "Test that a resource rejects writes from an expired lock holder",
		Long: "Test fencing by simulating a paused lock holder. A process acquires a randomly\n" +
			"named lock and is paused with SIGSTOP until its lease expires. A second holder\n" +
			"acquires the lock and writes. The first holder then resumes and attempts a stale\n" +
			"write, which the resource should reject.\n\n" +
			"By default, the resource is a temporary file that checks fencing tokens.\n\n" +
			"To test your own resource, pass a COMMAND that performs the write. It receives\n" +
			"COORDD_FENCE and the other `coordd lock run` variables, and must exit with 0\n" +
			"on success, or with 1 to 123 if the write was rejected. It runs for the second\n" +
			"holder, then for the stale holder and, after a rejection, for a third holder to\n" +
			"confirm that valid writes still succeed.\n\n" +
			"Use test data only. The drill uses real fencing tokens, so the resource will\n" +
			"then reject all holders that acquired their locks before the drill.\n\n" +
			"Exit codes:\n" +
			"  0         the stale write was rejected\n" +
			"  1         the stale write was accepted (see --accepted-code), or the drill\n" +
			"            was inconclusive: COMMAND failed for a valid holder, was killed\n" +
			"            or timed out\n" +
			"  5         no leader, or the cluster is unreachable\n" +
			"  6         permission denied\n" +
			"  126, 127  COMMAND could not be started",
		Example: "  # See how a fencing token check rejects the stale write\n" +
			"  coordd drill\n\n" +
			"  # Demonstrate data loss with the check disabled\n" +
			"  coordd drill --no-check\n\n" +
			"  # Test your own write path\n" +
			"  coordd drill -- ./write-test-row",
		Args: func(cmd *cobra.Command, args []string) error {
			switch dash := cmd.ArgsLenAtDash(); {
			case dash != 0 && len(args) > 0:
				return usagef("drill does not accept a lock name; " +
					"put -- before the command: coordd drill -- COMMAND [ARGUMENT...]")
			case dash == 0 && len(args) == 0:
				return usagef("missing command after --")
			}
			return nil
		},
	}
	d := &drill{flags: addClientFlags(cmd)}
	f := cmd.Flags()
	f.SetInterspersed(false) // if -- is missing, do not parse the command's flags as ours
	f.DurationVar(&d.ttl, "ttl", 2*time.Second, "lease TTL of the paused holder, 1s to 1h")
	f.BoolVar(&d.resource.NoCheck, "no-check", false,
		"disable the fencing check on the built-in test file, to demonstrate data loss")
	f.DurationVar(&d.resource.Timeout, "command-timeout", 30*time.Second, "timeout for each run of the command")
	f.IntVar(&d.resource.RefusedCode, "refused-code", 0,
		"command exit code that indicates a rejected write (default any code from 1 to 123)")
	f.IntVar(&d.acceptedCode, "accepted-code", exitError, "exit code when the stale write is accepted")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if err := d.check(cmd, args); err != nil {
			return err
		}
		d.out = cmd.OutOrStdout()
		if *d.flags.format != outputText {
			d.out = io.Discard
		}
		err := d.flags.withClient(cmd, func(cl *client.Client) error { return d.run(cmd.Context(), cl) })
		if err != nil {
			return err
		}
		return d.conclude(cmd.OutOrStdout())
	}
	return cmd
}

// check validates the flags and resolves the command's path.
func (d *drill) check(cmd *cobra.Command, argv []string) (err error) {
	r := &d.resource
	switch {
	case d.ttl < time.Second || d.ttl > time.Hour:
		return usagef("invalid --ttl %v: must be between 1s and 1h", d.ttl)
	case r.Timeout <= 0:
		return usagef("invalid --command-timeout %v: must be positive", r.Timeout)
	case cmd.Flags().Changed("refused-code") && (r.RefusedCode < 1 || r.RefusedCode > 255):
		return usagef("invalid --refused-code %d: must be between 1 and 255", r.RefusedCode)
	case d.acceptedCode < 0 || d.acceptedCode > 255:
		return usagef("invalid --accepted-code %d: must be between 0 and 255", d.acceptedCode)
	case r.NoCheck && len(argv) > 0:
		return usagef("--no-check cannot be combined with a command: it applies only to the built-in file")
	}
	for _, flag := range []string{"creds", "nkey", "tls-ca", "tls-cert", "tls-key"} {
		if isStream(cmd.Flag(flag).Value.String()) {
			return usagef("invalid --%s: must be a file, not a pipe, because two drill processes read it", flag)
		}
	}
	r.Argv = argv
	if len(argv) > 0 {
		if r.Path, err = exec.LookPath(argv[0]); err != nil {
			return notStarted(argv[0], err)
		}
	}
	return nil
}

// run performs the drill. If it returns nil, the report has a verdict.
//
// Each fencing token is used for exactly one write. If holder a also wrote before its pause, a
// resource that merely rejects duplicates would pass.
func (d *drill) run(ctx context.Context, cl *client.Client) error {
	s, err := cl.NewSession(ctx, client.WithTTL(drillSuccessorTTL))
	if err != nil {
		return err
	}
	d.began = time.Now()
	d.report.Lock = "drill/" + supervise.NewRunID()
	if d.resource.Path == "" {
		if d.resource.file, err = unlinkedTempFile(); err != nil {
			return err
		}
		defer d.resource.file.Close()
	}
	a, err := startDrillHolder(ctx, d.plan(s.Token().Namespace))
	if err != nil {
		return err
	}
	defer a.end()
	d.reportStep("a", "locked", a.fence, "(process %d) acquired %s with fencing token %d and is about to write",
		a.cmd.Process.Pid, d.report.Lock, a.fence)
	if err := a.stop(); err != nil {
		return err
	}
	d.reportStep("a", "stopped", a.fence, "is paused (SIGSTOP) and stops renewing its %v lease", d.ttl)

	if ok, err := d.writeInTime(ctx, s, "b", "a's lease has expired"); !ok {
		return err
	}
	d.reportStep("a", "woken", a.fence, "resumes (SIGCONT), unaware that it lost the lock")
	late, err := a.resume(ctx)
	if err != nil {
		return err
	}
	d.reportStep("a", late.Outcome, a.fence, "attempts a stale write with fencing token %d: %s", a.fence, late.Detail)
	switch late.Outcome {
	case drillAccepted:
		d.evaluate(drillAccepted, "holder a wrote after holder b, without holding the lock. "+d.resource.advice())
	case drillRejected:
		if d.resource.Path != "" { // rule out a broken command, which would look like a rejection
			if ok, err := d.writeInTime(ctx, s, "c", "checking that valid writes still succeed"); !ok {
				return err
			}
		}
		d.evaluate(drillRejected, "the lock alone could not prevent the stale write, but the fencing token did.")
	default:
		d.evaluate(drillInconclusive, "the stale write was neither accepted nor rejected: "+late.Detail+".")
	}
	return nil
}

// writeInTime acquires the lock, writes, and releases it. If the write fails, it records an
// inconclusive verdict and returns false with a nil error.
func (d *drill) writeInTime(ctx context.Context, s *client.Session, holder, reason string) (ok bool, err error) {
	// Wait for two TTLs, because a leader change restarts holder a's lease.
	l, err := s.Lock(ctx, d.report.Lock, client.Wait(2*d.ttl+d.flags.timeout))
	if err != nil {
		return false, err
	}
	d.reportStep(holder, "locked", l.Fence(), "acquired the lock with fencing token %d: %s", l.Fence(), reason)
	w, err := d.resource.write(ctx, holder, &heldLock{session: s, lock: l})
	if err != nil {
		return false, err
	}
	if w.Outcome != drillAccepted {
		d.reportStep(holder, drillFailed, l.Fence(), "writes with fencing token %d: %s", l.Fence(), w.Detail)
		d.evaluate(drillInconclusive, "the write failed for holder "+holder+
			", which had the newest fencing token, so a failure does not prove that fencing works. "+
			"First make sure that the command succeeds repeatedly under `coordd lock run`.")
		return false, nil
	}
	d.reportStep(holder, drillAccepted, l.Fence(), "writes with fencing token %d: %s", l.Fence(), w.Detail)
	return true, l.Unlock(ctx)
}

// reportStep prints a step and records it in the report.
func (d *drill) reportStep(holder, event string, fence uint64, format string, args ...any) {
	at, text := time.Since(d.began).Seconds(), holder+" "+fmt.Sprintf(format, args...)
	d.report.Steps = append(d.report.Steps,
		drillStep{At: fmt.Sprintf("%.3fs", at), Holder: holder, Event: event, Fence: fence, Message: text})
	fmt.Fprintf(d.out, "%4.1f s  %s\n", at, text)
}

func (d *drill) evaluate(result, message string) {
	d.report.Verdict = result
	d.report.Message = message
}

// conclude writes the verdict and returns its exit code.
func (d *drill) conclude(out io.Writer) error {
	word := d.report.Verdict
	code := exitError
	colour := colourYellow
	switch word {
	case drillRejected:
		code, colour = exitOK, colourGreen
	case drillAccepted:
		code, colour = d.acceptedCode, colourRed
	}
	if *d.flags.format != outputText {
		doc, err := json.Marshal(d.report)
		if err != nil {
			return err
		}
		if err := writeDocument(out, *d.flags.format, doc); err != nil {
			return err
		}
		return exitStatus(code)
	}
	if hasColour(out) {
		word = coloured(word, colour)
	}
	text := fmt.Sprintf("\n%s: %s\n", word, d.report.Message)
	if d.report.Verdict == drillRejected && d.resource.Path == "" {
		text += "Run `coordd drill --no-check` to see the data loss without fencing, " +
			"or `coordd drill -- COMMAND` to test your own resource.\n"
	}
	if _, err := io.WriteString(out, text); err != nil {
		return err
	}
	return exitStatus(code)
}
