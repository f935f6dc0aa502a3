package cli

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"os"
	"os/exec"
	"time"

	"github.com/spf13/cobra"

	"github.com/coordd/coordd/internal/cli/supervise"
	"github.com/coordd/coordd/pkg/client"
)

// drill is one run of `coordd drill`. It has three holders of one lock: a is the process that is stopped, b and c are this one.
type drill struct {
	flags        *clientFlags
	ttl          time.Duration
	acceptedCode int
	resource     drillResource

	out    io.Writer // for the story; it discards where a document is asked for
	began  time.Time
	report drillReport
}

// drillReport is the answer under -o json.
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

// drillOwnTTL is the lease of b and c, which nobody waits for: long enough for a busy machine.
const drillOwnTTL = 30 * time.Second

func drillCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "drill [flags] [-- COMMAND [ARGUMENT...]]",
		Short: "Stop a holder past its lease, and see whether its late write is refused",
		Long: "A process takes a lock and is stopped (SIGSTOP) until its lease is over. The next holder writes. The first one\n" +
			"is woken and writes too, late. The lock has a random name, and the writes go to a temporary file that checks fences.\n\n" +
			"With a command, that is the write. It finds COORDD_FENCE and the rest as under `coordd lock run`, and ends with 0\n" +
			"if it wrote and with 1 to 123 if it was refused. It runs for the next holder, for the late one, and after a refusal\n" +
			"for a third one, to show that it still works. Point it at test data: the drill's fences are real, and\n" +
			"a resource that has seen them refuses whoever got a lock before.\n\n" +
			"Exit code: 0 if the late write was refused; 1, or --accepted-code, if it was accepted; 1 without a verdict (the\n" +
			"command failed for a rightful holder, was killed or hung); 126 or 127 if it can't be started;\n" +
			"5 without a leader, 6 denied.",
		Example: "  coordd drill                       # a file that checks fences refuses the late write\n" +
			"  coordd drill --no-check            # the damage without the check\n" +
			"  coordd drill -- ./write-test-row   # does your own code refuse it?",
		Args: func(cmd *cobra.Command, args []string) error {
			switch dash := cmd.ArgsLenAtDash(); {
			case dash != 0 && len(args) > 0:
				return usagef("drill takes no name; put -- before a command: coordd drill -- COMMAND [ARGUMENT...]")
			case dash == 0 && len(args) == 0:
				return usagef("there is no command after --")
			}
			return nil
		},
	}
	d := &drill{flags: addClientFlags(cmd)}
	f := cmd.Flags()
	f.SetInterspersed(false) // where -- was forgotten, the command's flags are not taken for ours
	f.DurationVar(&d.ttl, "ttl", 2*time.Second, "the lease of the holder that is stopped, 1s to 1h")
	f.BoolVar(&d.resource.NoCheck, "no-check", false, "let the file take any write, to see the damage")
	f.DurationVar(&d.resource.Timeout, "command-timeout", 30*time.Second, "limit of each run of the command")
	f.IntVar(&d.resource.RefusedCode, "refused-code", 0, "the one exit code by which the command says that it was refused (default: any from 1 to 123)")
	f.IntVar(&d.acceptedCode, "accepted-code", exitError, "exit code if the late write was accepted")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if err := d.check(cmd, args); err != nil {
			return err
		}
		if d.out = cmd.OutOrStdout(); *d.flags.format != outputText {
			d.out = io.Discard
		}
		if err := d.flags.connected(cmd, func(cl *client.Client) error { return d.run(cmd.Context(), cl) }); err != nil {
			return err
		}
		return d.conclude(cmd.OutOrStdout())
	}
	return cmd
}

// check refuses what cannot work, and finds the command.
func (d *drill) check(cmd *cobra.Command, argv []string) (err error) {
	r := &d.resource
	switch {
	case d.ttl < time.Second || d.ttl > time.Hour:
		return usagef("--ttl: %v is not between 1s and 1h", d.ttl)
	case r.Timeout <= 0:
		return usagef("--command-timeout: %v is not positive", r.Timeout)
	case cmd.Flags().Changed("refused-code") && (r.RefusedCode < 1 || r.RefusedCode > 255):
		return usagef("--refused-code: %d is not between 1 and 255", r.RefusedCode)
	case d.acceptedCode < 0 || d.acceptedCode > 255:
		return usagef("--accepted-code: %d is not between 0 and 255", d.acceptedCode)
	case r.NoCheck && len(argv) > 0:
		return usagef("--no-check is of the drill's own file: a command checks fences itself, or does not")
	}
	for _, flag := range []string{"creds", "nkey", "tls-ca", "tls-cert", "tls-key"} {
		path := cmd.Flag(flag).Value.String()
		if info, err := os.Stat(path); path == dash || err == nil && info.Mode()&os.ModeNamedPipe != 0 {
			return usagef("--%s: two processes of the drill read it; give a file, not a pipe", flag)
		}
	}
	if r.Argv = argv; len(argv) > 0 {
		if r.Path, err = exec.LookPath(argv[0]); err != nil {
			return notStarted(argv[0], err)
		}
	}
	return nil
}

// run plays the drill through. Unless it returns an error, the report has a verdict.
//
// Each fence is used for one write. Had a written in time as well, a resource that only refuses duplicates would pass.
func (d *drill) run(ctx context.Context, cl *client.Client) error {
	s, err := cl.NewSession(ctx, client.WithTTL(drillOwnTTL))
	if err != nil {
		return err
	}
	d.began, d.report.Lock = time.Now(), "drill/"+supervise.NewRunID()
	if d.resource.Path == "" {
		if d.resource.file, err = namelessFile(); err != nil {
			return err
		}
		defer d.resource.file.Close()
	}
	a, err := startDrillHolder(ctx, d.plan())
	if err != nil {
		return err
	}
	defer a.end()
	d.reportStep("a", "locked", a.fence, "(process %d) holds %s with fence %d, and is about to write", a.cmd.Process.Pid, d.report.Lock, a.fence)
	if err := a.stop(); err != nil {
		return err
	}
	d.reportStep("a", "stopped", a.fence, "is stopped (SIGSTOP): nothing renews its lease of %v", d.ttl)

	if ok, err := d.writeInTime(ctx, s, "b", "a's lease is over"); !ok {
		return err
	}
	d.reportStep("a", "woken", a.fence, "is woken (SIGCONT), and goes on where it was")
	late, err := a.resume(ctx)
	if err != nil {
		return err
	}
	d.reportStep("a", late.Outcome, a.fence, "writes late with fence %d: %s", a.fence, late.Detail)
	switch late.Outcome {
	case drillAccepted:
		d.evaluate(drillAccepted, "a wrote after b, without the lock. "+d.resource.advice())
	case drillRejected:
		if d.resource.Path != "" { // a command that broke meanwhile ends like one that was refused
			if ok, err := d.writeInTime(ctx, s, "c", "does the command still work?"); !ok {
				return err
			}
		}
		d.evaluate(drillRejected, "the lock could not keep a from writing late; the fence did.")
	default:
		d.evaluate(drillInconclusive, "the late write was neither made nor refused: "+late.Detail+".")
	}
	return nil
}

// writeInTime takes the lock, writes and releases it. A write that fails is the end of the drill, with a verdict and no error.
func (d *drill) writeInTime(ctx context.Context, s *client.Session, who, why string) (ok bool, err error) {
	// A new leader gives a its whole lease again.
	l, err := s.Lock(ctx, d.report.Lock, client.Wait(2*d.ttl+d.flags.timeout))
	if err != nil {
		return false, err
	}
	d.reportStep(who, "locked", l.Fence(), "holds the lock with fence %d: %s", l.Fence(), why)
	w, err := d.resource.write(ctx, who, d.flags.namespace, &holding{session: s, lock: l})
	if err != nil {
		return false, err
	}
	if w.Outcome != drillAccepted {
		d.reportStep(who, drillFailed, l.Fence(), "writes with fence %d: %s", l.Fence(), w.Detail)
		d.evaluate(drillInconclusive, "the write failed for "+who+", which had the newest fence, so its failures say nothing about fences. "+
			"Make it work each time under `coordd lock run` first.")
		return false, nil
	}
	d.reportStep(who, drillAccepted, l.Fence(), "writes with fence %d: %s", l.Fence(), w.Detail)
	return true, l.Unlock(ctx)
}

// reportStep tells a step as it happens, and keeps it for the report.
func (d *drill) reportStep(who, event string, fence uint64, format string, args ...any) {
	at, text := time.Since(d.began).Seconds(), who+" "+fmt.Sprintf(format, args...)
	d.report.Steps = append(d.report.Steps, drillStep{At: fmt.Sprintf("%.3fs", at), Holder: who, Event: event, Fence: fence, Message: text})
	fmt.Fprintf(d.out, "%4.1f s  %s\n", at, text)
}

func (d *drill) evaluate(result, message string) {
	d.report.Verdict, d.report.Message = result, message
}

// conclude writes the verdict and returns its exit code.
func (d *drill) conclude(out io.Writer) error {
	word, code, colour := d.report.Verdict, exitError, colourYellow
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
		text += "`coordd drill --no-check` shows the damage without it; `coordd drill -- COMMAND` tries your own write.\n"
	}
	if _, err := io.WriteString(out, text); err != nil {
		return err
	}
	return exitStatus(code)
}
