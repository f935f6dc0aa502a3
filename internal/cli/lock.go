package cli

import (
	"context"
	"encoding/base64"
	"fmt"
	"os"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"google.golang.org/protobuf/types/known/durationpb"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/api/coordd/v1/subjects"
	"github.com/coordd/coordd/internal/files"
	"github.com/coordd/coordd/internal/verb"
	"github.com/coordd/coordd/pkg/client"
)

func lockCommand() *cobra.Command {
	cmd := &cobra.Command{Use: "lock", Short: "Run a command under a lock, look at locks, release one"}
	parentCommand(cmd)
	c := addClientFlags(cmd)
	cmd.AddCommand(lockRunCommand(c), lockListCommand(c), lockGetCommand(c), lockWatchCommand(c), lockWhyCommand(c), lockReleaseCommand(c), lockResizeCommand(c),
		lockMarksCommand(c), lockUnmarkCommand(c), lockGuardCommand())
	return cmd
}

func lockListCommand(c *clientFlags) *cobra.Command {
	cmd := &cobra.Command{
		Use: "ls [PREFIX]", Aliases: []string{"list"}, Short: "List the locks that are held or waited for", Args: atMost(1),
		ValidArgsFunction: c.completeNames(lockNames),
		Long: "List the locks, semaphores and elections that are held or waited for, by name. IN-USE is what is taken of a\n" +
			"semaphore's limit, VALUE what an election's leader has proclaimed. In another --order the first 1000 are shown,\n" +
			"unless --page-size says how many.",
		Example: "  coordd lock ls billing/\n  coordd lock ls --order waiting --page-size 10   # those that the most wait for",
	}
	var p pageFlags
	p.add(cmd)
	var from readFlags
	from.addWithStale(cmd)
	order := "name"
	cmd.Flags().StringVar(&order, "order", order, "what comes first: name; waiting: the most waiters; age: held for the longest time")
	completeValues(cmd, "order", "name", "waiting", "age")
	forThisCall(cmd.Flags(), "order")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if err := from.check(); err != nil {
			return err
		}
		by, known := coorddv1.LockListRequest_Order_value[strings.ToUpper(order)]
		if !known {
			return usagef("--order: %q is neither name, waiting nor age", order)
		}
		if by != 0 && p.size == 0 { // for each further page the service goes through all locks
			p.size = largestPage
		}
		return list(c, cmd, &p, &listing[*coorddv1.LockListReply]{
			field: "locks", prefix: strings.Join(args, ""), header: []string{"NAME", "STATE", "OWNER", "FENCE", "EXPIRES", "QUEUE", "MODE", "IN-USE", "VALUE"},
			request: listLocks(from, coorddv1.LockListRequest_Order(by)),
			rows: func(r *coorddv1.LockListReply) (rows [][]string) {
				for _, l := range r.GetLocks() {
					rows = append(rows, lockRow(l))
				}
				return rows
			},
			end: func(r *coorddv1.LockListReply) { reportAge(cmd, r.GetIndex(), r.GetAge()) },
		})
	}
	return cmd
}

// lockRow is a line of `lock ls`. A name that would break the columns is quoted.
func lockRow(l *coorddv1.Lock) []string {
	row := []string{columnText(l.GetName()), l.GetState().String(), "", "", "", strconv.FormatUint(l.GetWaiting(), 10), "", permitsText(l), ""}
	if hs := l.GetHolders(); len(hs) > 0 {
		row[2], row[3] = columnText(hs[0].GetOwner()), strconv.FormatUint(hs[0].GetFence(), 10)
		row[4], row[6], row[8] = seconds(hs[0].GetExpiresIn().AsDuration()), hs[0].GetMode().String(), valueText(hs[0].GetValue())
		if len(hs) > 1 {
			row[2] += fmt.Sprintf("(+%d)", len(hs)-1)
		}
	} else if l.GetLimit() > 0 {
		row[6] = coorddv1.Mode_SEMAPHORE.String()
	}
	return row
}

// permitsText is how many permits of a semaphore are taken.
func permitsText(l *coorddv1.Lock) string {
	if l.GetLimit() == 0 {
		return ""
	}
	return fmt.Sprintf("%d/%d", l.GetInUse(), l.GetLimit())
}

// columnText quotes a text that holds a space or anything that can't be seen.
func columnText(s string) string {
	q := strconv.Quote(s)
	if strings.ContainsAny(s, " \u00a0") || q != `"`+s+`"` {
		return q
	}
	return s
}

func seconds(d time.Duration) string { return fmt.Sprintf("%.1fs", d.Seconds()) }

// reportAge says how old a stale answer may be.
func reportAge(cmd *cobra.Command, index uint64, age *durationpb.Duration) {
	if age != nil {
		fmt.Fprintf(cmd.ErrOrStderr(), "coordd: as of entry %d, by a node that heard from a leader %s ago\n", index, seconds(age.AsDuration()))
	}
}

func lockGetCommand(c *clientFlags) *cobra.Command {
	var from readFlags
	cmd := &cobra.Command{
		Use: "get NAME", Short: "Show who holds a lock and who waits for it", Args: exactly(1),
		Example: "  coordd lock get billing/42", ValidArgsFunction: c.completeNames(lockNames),
		RunE: func(cmd *cobra.Command, args []string) error {
			if err := checkName("lock", args[0]); err != nil {
				return err
			}
			if err := from.check(); err != nil {
				return err
			}
			return runRequest(c, cmd, func(ctx context.Context, o *client.Operator) (*coorddv1.LockGetReply, error) {
				return read(ctx, o, from.verb(verb.LockGet), args[0], &coorddv1.LockGetRequest{MinIndex: from.minIndex}, &coorddv1.LockGetReply{})
			}, func(r *coorddv1.LockGetReply) error {
				reportAge(cmd, r.GetIndex(), r.GetAge())
				return printLock(cmd, r.GetLock())
			})
		},
	}
	from.addWithStale(cmd)
	return cmd
}

func printLock(cmd *cobra.Command, l *coorddv1.Lock) error {
	out := cmd.OutOrStdout()
	fmt.Fprintf(out, "lock %q is %s\n", l.GetName(), strings.ToLower(l.GetState().String()))
	if l.GetState() == coorddv1.Lock_DELAYED {
		fmt.Fprintf(out, "it is kept from everybody for another %s\n", seconds(l.GetDelayedFor().AsDuration()))
	}
	if l.GetLimit() > 0 {
		fmt.Fprintf(out, "%d of its %d permits are taken\n", l.GetInUse(), l.GetLimit())
	}
	if len(l.GetHolders()) > 0 {
		var rows [][]string
		for _, h := range l.GetHolders() {
			state := "held"
			if h.GetDelayed() {
				state = "delayed"
			}
			rows = append(rows, []string{columnText(h.GetOwner()), fmt.Sprint(h.GetSession()), fmt.Sprint(h.GetFence()), h.GetMode().String(), seconds(h.GetExpiresIn().AsDuration()),
				fmt.Sprint(h.GetCount()), state, valueText(h.GetValue()), metadataText(h.GetMetadata())})
		}
		fmt.Fprintln(out)
		if err := table(out, []string{"HOLDER", "SESSION", "FENCE", "MODE", "EXPIRES", "COUNT", "STATE", "VALUE", "METADATA"}, rows); err != nil {
			return err
		}
	}
	if len(l.GetQueue()) == 0 {
		return nil
	}
	var rows [][]string
	for i, w := range l.GetQueue() {
		rows = append(rows, []string{columnText(w.GetOwner()), fmt.Sprint(w.GetSession()), fmt.Sprint(w.GetTicket()), w.GetMode().String(), strconv.Itoa(i + 1), fmt.Sprint(w.GetCount())})
	}
	fmt.Fprintln(out)
	if err := table(out, []string{"WAITER", "SESSION", "TICKET", "MODE", "POSITION", "COUNT"}, rows); err != nil {
		return err
	}
	if more := l.GetWaiting() - min(l.GetWaiting(), uint64(len(l.GetQueue()))); more > 0 {
		fmt.Fprintf(cmd.ErrOrStderr(), "coordd: %d more wait\n", more)
	}
	return nil
}

func lockReleaseCommand(c *clientFlags) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "release NAME",
		Short: "Release a lock of a session, or take it away from its holder",
		Long: "Release a lock that a session holds:\n\n" +
			"  coordd lock release NAME --session ID --secret-file F --fence N\n\n" +
			"Or, as an operator, take it away from whoever holds it:\n\n" +
			"  coordd lock release NAME --force --reason TEXT [--fence N] [--now]\n\n" +
			"A lock that was taken away stays closed to others until its holder's session would have ended, because\n" +
			"the holder may still believe in it. With --now it is free at once, and only the fence protects what the\n" +
			"lock guards. Without --fence the holder of this moment is meant.",
		Example: "  coordd lock release billing/42 --session 7 --secret-file s --fence 12\n" +
			"  coordd lock release billing/42 --force --reason 'worker-7 hangs'",
		Args: exactly(1), ValidArgsFunction: c.completeNames(lockNames),
	}
	var (
		h          holdFlags
		reason     string
		force, now bool
	)
	h.add(cmd)
	f := cmd.Flags()
	f.BoolVar(&force, "force", false, "take the lock away from its holder")
	f.StringVar(&reason, "reason", "", "why, for the holder and the log")
	f.BoolVar(&now, "now", false, "with --force: free the lock at once, while its holder may still believe in it")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		name := args[0]
		if err := checkName("lock", name); err != nil {
			return err
		}
		var do func(context.Context, *client.Operator) (*coorddv1.LockReleaseReply, error)
		if force {
			switch {
			case f.Changed("session") || f.Changed("generation") || onCommandLine(f.Lookup("secret-file")):
				return usagef("--force takes the lock away from whoever holds it: without --session and --secret-file")
			case strings.TrimSpace(reason) == "":
				return usagef("--force needs a --reason, which the holder is told")
			}
			do = func(ctx context.Context, o *client.Operator) (r *coorddv1.LockReleaseReply, err error) {
				fence := h.fence
				if fence == 0 {
					if fence, err = onlyFence(ctx, o, name); err != nil {
						return nil, err
					}
				}
				return o.ForceRelease(ctx, name, &coorddv1.LockForceReleaseRequest{Fence: fence, Reason: reason, Now: now})
			}
		} else {
			if now || reason != "" {
				return usagef("--now and --reason belong to --force")
			}
			session, err := h.check("release", ", or --force --reason TEXT, with which an operator takes the lock away")
			if err != nil {
				return err
			}
			do = func(ctx context.Context, o *client.Operator) (*coorddv1.LockReleaseReply, error) {
				return o.ReleaseIn(ctx, session, name, h.fence)
			}
		}
		return runRequest(c, cmd, do, func(r *coorddv1.LockReleaseReply) error {
			text := "is released"
			if r.GetState() == coorddv1.LockReleaseReply_DELAYED {
				text = "is taken away; it stays closed until its holder has let go, or its session would have ended"
			}
			_, err := fmt.Fprintf(cmd.OutOrStdout(), "lock %q %s\n", name, text)
			return err
		})
	}
	return cmd
}

func lockResizeCommand(c *clientFlags) *cobra.Command {
	cmd := &cobra.Command{Use: "resize NAME --limit N", Short: "Give a semaphore that is in use another limit", Args: exactly(1), ValidArgsFunction: c.completeNames(lockNames),
		Long: "Give a semaphore that somebody holds or waits for another limit. With a higher one more permits go out at once; with a\n" +
			"lower one nobody loses any, and none goes out until enough came back. From then on the semaphore is asked for with the\n" +
			"new limit. One that nobody uses needs no resize: it gets the limit of who asks for it next.",
		Example: "  coordd lock resize builders --limit 8"}
	var limit uint64
	cmd.Flags().Uint64Var(&limit, "limit", 0, "how many permits the semaphore has from now on")
	forThisCall(cmd.Flags(), "limit")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if err := checkName("semaphore", args[0]); err != nil {
			return err
		}
		if limit < 1 || limit > verb.MaxLimit {
			return usagef("resize needs --limit, from 1 to %d", verb.MaxLimit)
		}
		return runRequest(c, cmd, func(ctx context.Context, o *client.Operator) (*coorddv1.LockResizeReply, error) {
			r := &coorddv1.LockResizeReply{}
			err := o.Execute(ctx, verb.LockResize.Name, args[0], &coorddv1.LockResizeRequest{Limit: limit}, r)
			if codeOf(err) == coorddv1.CodeNotFound { // there is nothing to change
				fmt.Fprintf(cmd.ErrOrStderr(), "coordd: nobody holds or waits for semaphore %q: it gets the limit of who asks for it next\n", args[0])
				r.Limit, err = limit, nil
			}
			return r, err
		}, func(r *coorddv1.LockResizeReply) error {
			if r.GetIndex() == 0 { // nothing was changed, and standard error says why
				return nil
			}
			_, err := fmt.Fprintf(cmd.OutOrStdout(), "semaphore %q has %d permits\n", args[0], r.GetLimit())
			return err
		})
	}
	return cmd
}

// readSecret reads a session's secret: base64 as in JSON, or the bytes themselves.
func readSecret(path string) ([]byte, error) {
	if info, err := os.Stat(path); path != dash && err == nil && info.Mode().Perm()&0o077 != 0 {
		fmt.Fprintf(os.Stderr, "coordd: %s can be read by others (mode %04o): chmod 600 it\n", path, info.Mode().Perm())
	}
	b, err := readInput(path)
	if err != nil {
		return nil, fmt.Errorf("--secret-file: %w", err)
	}
	text := strings.Trim(strings.TrimSpace(string(files.DecodeText(b))), `"`)
	for _, enc := range []*base64.Encoding{base64.StdEncoding, base64.RawStdEncoding, base64.URLEncoding, base64.RawURLEncoding} {
		if secret, err := enc.DecodeString(text); err == nil && len(secret) > 0 {
			return secret, nil
		}
	}
	if text == "" {
		return nil, usagef("--secret-file: %s is empty", path)
	}
	return b, nil
}

// checkName refuses a name before anything is asked, with the words of the service.
func checkName(what, name string) error {
	err := subjects.CheckName(name)
	switch {
	case err == nil:
		return nil
	case name == "": // most often a variable of a script that is not set
		return usagef("the %s's name %w", what, err)
	}
	return &failure{exit: exitError, code: coorddv1.CodeBadName, err: fmt.Errorf("the %s's name %w", what, err)}
}

// onlyFence returns the fence of a lock's only holder.
func onlyFence(ctx context.Context, o *client.Operator, name string) (uint64, error) {
	r, err := read(ctx, o, verb.LockGet, name, &coorddv1.LockGetRequest{}, &coorddv1.LockGetReply{})
	switch holders := r.GetLock().GetHolders(); {
	case err != nil:
		return 0, err
	case len(holders) == 0:
		return 0, &failure{exit: exitError, code: coorddv1.CodeNotHeld, err: fmt.Errorf("lock %q is not held by anybody", name)}
	case len(holders) > 1:
		return 0, usagef("lock %q has %d holders; say which one with --fence (`coordd lock get` shows them)", name, len(holders))
	default:
		return holders[0].GetFence(), nil
	}
}

func listLocks(from readFlags, order coorddv1.LockListRequest_Order) lister[*coorddv1.LockListReply] {
	return func(ctx context.Context, o *client.Operator, prefix string, size uint32, token string) (*coorddv1.LockListReply, error) {
		return read(ctx, o, from.verb(verb.LockList), "", &coorddv1.LockListRequest{Prefix: prefix, PageSize: size, PageToken: token, Order: order, MinIndex: from.minIndex}, &coorddv1.LockListReply{})
	}
}

// lockNames lists the names of locks, semaphores and elections for completion.
func lockNames(ctx context.Context, o *client.Operator, typed string) ([]string, error) {
	r, err := listLocks(readFlags{}, coorddv1.LockListRequest_NAME)(ctx, o, typed, completionPage, "")
	return namesIn(r.GetLocks()), err
}
