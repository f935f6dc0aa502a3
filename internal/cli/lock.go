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
	"github.com/coordd/coordd/internal/base/files"
	"github.com/coordd/coordd/internal/protocol/verb"
	"github.com/coordd/coordd/pkg/client"
)

func lockCommand() *cobra.Command {
	cmd := &cobra.Command{Use: "lock", Short: "Run commands under a lock; inspect and manage locks"}
	parentCommand(cmd)
	c := addClientFlags(cmd)
	cmd.AddCommand(lockRunCommand(c), lockListCommand(c), lockGetCommand(c), lockWatchCommand(c), lockWhyCommand(c),
		lockReleaseCommand(c), lockResizeCommand(c), lockMarksCommand(c), lockUnmarkCommand(c), lockGuardCommand())
	return cmd
}

func lockListCommand(c *clientFlags) *cobra.Command {
	cmd := &cobra.Command{
		Use:               "ls [PREFIX]",
		Aliases:           []string{"list"},
		Short:             "List locks that have holders or waiters",
		Args:              atMost(1),
		ValidArgsFunction: c.completeNames(lockNames),
		Long: "List the locks, semaphores and elections that have holders or waiters.\n\n" +
			"IN-USE shows a semaphore's acquired and total permits. VALUE is the value\n" +
			"published by an election's leader. With an --order other than name, only the\n" +
			"first 1000 locks are shown unless --page-size is set.",
		Example: "  coordd lock ls billing/\n\n" +
			"  # Show the ten most contended locks\n" +
			"  coordd lock ls --order waiting --page-size 10",
	}
	var p pageFlags
	p.add(cmd)
	var from readFlags
	from.addWithStale(cmd)
	contains := addContains(cmd, "name")
	order := "name"
	cmd.Flags().StringVar(&order, "order", order,
		"sort order: name, waiting (most waiters first) or age (longest held first)")
	completeValues(cmd, "order", "name", "waiting", "age")
	commandLineOnly(cmd.Flags(), "order")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if err := from.check(); err != nil {
			return err
		}
		by, known := coorddv1.LockListRequest_Order_value[strings.ToUpper(order)]
		if !known {
			return usagef("invalid --order %q: must be one of name, waiting, age", order)
		}
		if by != 0 && p.size == 0 { // fetch only one page, because each page rescans all locks
			p.size = largestPage
		}
		return list(c, cmd, &p, &listing[*coorddv1.LockListReply]{
			field:   "locks",
			prefix:  strings.Join(args, ""),
			header:  []string{"NAME", "STATE", "OWNER", "FENCE", "EXPIRES", "QUEUE", "MODE", "IN-USE", "VALUE"},
			request: listLocks(from, lockFilter{order: coorddv1.LockListRequest_Order(by), contains: *contains}),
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

// lockRow returns a row of `lock ls`.
func lockRow(l *coorddv1.Lock) []string {
	row := []string{columnText(l.GetName()), l.GetState().String(), "", "", "", strconv.FormatUint(l.GetWaiting(), 10),
		"", permitsText(l), ""}
	if hs := l.GetHolders(); len(hs) > 0 {
		row[2] = columnText(hs[0].GetOwner())
		row[3] = strconv.FormatUint(hs[0].GetFence(), 10)
		row[4] = seconds(hs[0].GetExpiresIn().AsDuration())
		row[6] = hs[0].GetMode().String()
		row[8] = valueText(hs[0].GetValue())
		if len(hs) > 1 {
			row[2] += fmt.Sprintf("(+%d)", len(hs)-1)
		}
	} else if l.GetLimit() > 0 {
		row[6] = coorddv1.Mode_SEMAPHORE.String()
	}
	return row
}

// permitsText formats a semaphore's permits as used/total.
func permitsText(l *coorddv1.Lock) string {
	if l.GetLimit() == 0 {
		return ""
	}
	return fmt.Sprintf("%d/%d", l.GetInUse(), l.GetLimit())
}

// columnText quotes s if it contains spaces or unprintable characters, which would break a table.
func columnText(s string) string {
	q := strconv.Quote(s)
	if strings.ContainsAny(s, " \u00a0") || q != `"`+s+`"` {
		return q
	}
	return s
}

func seconds(d time.Duration) string { return fmt.Sprintf("%.1fs", d.Seconds()) }

// reportAge prints the age of a stale read to stderr.
func reportAge(cmd *cobra.Command, index uint64, age *durationpb.Duration) {
	if age != nil {
		fmt.Fprintf(cmd.ErrOrStderr(), "coordd: stale read at index %d; last leader contact %s ago\n",
			index, seconds(age.AsDuration()))
	}
}

func lockGetCommand(c *clientFlags) *cobra.Command {
	var from readFlags
	cmd := &cobra.Command{
		Use: "get NAME", Short: "Show the holders and waiters of a lock", Args: exactly(1),
		Long: "Show the state, holders and waiters of a lock. SINCE is the time when a\n" +
			"holder acquired the lock or a waiter joined the queue. It is empty with --stale.\n\n" +
			wallClockNote,
		Example: "  coordd lock get orders/42", ValidArgsFunction: c.completeNames(lockNames),
		RunE: func(cmd *cobra.Command, args []string) error {
			if err := checkName("lock", args[0]); err != nil {
				return err
			}
			if err := from.check(); err != nil {
				return err
			}
			return runRequest(c, cmd, func(ctx context.Context, o *client.Operator) (*coorddv1.LockGetReply, error) {
				return read(ctx, o, from.verb(verb.LockGet), args[0], &coorddv1.LockGetRequest{MinIndex: from.minIndex},
					&coorddv1.LockGetReply{})
			}, func(r *coorddv1.LockGetReply) error {
				reportAge(cmd, r.GetIndex(), r.GetAge())
				clock := wallClock{r.GetNow(), time.Now()}
				if from.stale { // the node's cluster time may be arbitrarily old
					clock.now = 0
				}
				return printLock(cmd, r.GetLock(), clock)
			})
		},
	}
	from.addWithStale(cmd)
	return cmd
}

func printLock(cmd *cobra.Command, l *coorddv1.Lock, clock wallClock) error {
	out := cmd.OutOrStdout()
	fmt.Fprintf(out, "lock %q is %s\n", l.GetName(), strings.ToLower(l.GetState().String()))
	if l.GetState() == coorddv1.Lock_DELAYED {
		fmt.Fprintf(out, "lock-delay: %s remaining\n", seconds(l.GetDelayedFor().AsDuration()))
	}
	if l.GetLimit() > 0 {
		fmt.Fprintf(out, "%d of %d permits in use\n", l.GetInUse(), l.GetLimit())
	}
	if len(l.GetHolders()) > 0 {
		var rows [][]string
		for _, h := range l.GetHolders() {
			state := "held"
			if h.GetDelayed() {
				state = "delayed"
			}
			rows = append(rows, []string{columnText(h.GetOwner()), fmt.Sprint(h.GetSession()), fmt.Sprint(h.GetFence()),
				h.GetMode().String(), seconds(h.GetExpiresIn().AsDuration()), fmt.Sprint(h.GetCount()), state,
				valueText(h.GetValue()), metadataText(h.GetMetadata()), clock.format(h.GetSince())})
		}
		fmt.Fprintln(out)
		err := table(out, []string{"HOLDER", "SESSION", "FENCE", "MODE", "EXPIRES", "COUNT", "STATE", "VALUE",
			"METADATA", "SINCE"}, rows)
		if err != nil {
			return err
		}
	}
	if len(l.GetQueue()) == 0 {
		return nil
	}
	var rows [][]string
	for i, w := range l.GetQueue() {
		rows = append(rows, []string{columnText(w.GetOwner()), fmt.Sprint(w.GetSession()), fmt.Sprint(w.GetTicket()),
			w.GetMode().String(), strconv.Itoa(i + 1), fmt.Sprint(w.GetCount()), clock.format(w.GetSince())})
	}
	fmt.Fprintln(out)
	if err := table(out, []string{"WAITER", "SESSION", "TICKET", "MODE", "POSITION", "COUNT", "SINCE"}, rows); err != nil {
		return err
	}
	if omitted := l.GetWaiting() - min(l.GetWaiting(), uint64(len(l.GetQueue()))); omitted > 0 {
		fmt.Fprintf(cmd.ErrOrStderr(), "coordd: waiters not shown: %d\n", omitted)
	}
	return nil
}

func lockReleaseCommand(c *clientFlags) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "release NAME",
		Short: "Release a lock, or force-release it as an operator",
		Long: "Release a lock on behalf of the session that holds it, or revoke it with\n" +
			"--force.\n\n" +
			"A normal release requires --session, --secret-file and --fence.\n\n" +
			"A forced release requires --reason, and applies to the current holder unless\n" +
			"--fence selects a specific holder. The holder may still be working, so the lock\n" +
			"remains unavailable until the holder releases it or its session would have\n" +
			"expired. With --now, the lock becomes available immediately, and only the\n" +
			"fencing token protects the resource.",
		Example: "  # Release a lock held by session 7\n" +
			"  coordd lock release orders/42 --session 7 --secret-file s --fence 12\n\n" +
			"  # Revoke a lock from a stuck holder\n" +
			"  coordd lock release orders/42 --force --reason 'worker-7 is stuck'",
		Args: exactly(1), ValidArgsFunction: c.completeNames(lockNames),
	}
	var (
		h          holdFlags
		reason     string
		force, now bool
	)
	h.add(cmd)
	f := cmd.Flags()
	f.BoolVar(&force, "force", false, "revoke the lock from its holder")
	f.StringVar(&reason, "reason", "", "reason for --force, reported to the holder and logged")
	f.BoolVar(&now, "now", false, "with --force, free the lock immediately, even if the holder is still working")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		name := args[0]
		if err := checkName("lock", name); err != nil {
			return err
		}
		var do func(context.Context, *client.Operator) (*coorddv1.LockReleaseReply, error)
		if force {
			switch {
			case f.Changed("session") || f.Changed("generation") || onCommandLine(f.Lookup("secret-file")):
				return usagef("--force cannot be combined with --session, --generation or --secret-file")
			case strings.TrimSpace(reason) == "":
				return usagef("--force requires --reason, which is reported to the holder")
			}
			do = func(ctx context.Context, o *client.Operator) (r *coorddv1.LockReleaseReply, err error) {
				fence := h.fence
				if fence == 0 {
					if fence, err = soleHolderFence(ctx, o, name); err != nil {
						return nil, needing(verb.AdminKey, err)
					}
				}
				return o.ForceRelease(ctx, name,
					&coorddv1.LockForceReleaseRequest{Fence: fence, Reason: reason, Now: now})
			}
		} else {
			if now || reason != "" {
				return usagef("--now and --reason require --force")
			}
			session, err := h.check("release", ", or --force and --reason to revoke the lock as an operator")
			if err != nil {
				return err
			}
			do = func(ctx context.Context, o *client.Operator) (*coorddv1.LockReleaseReply, error) {
				return o.ReleaseIn(ctx, session, name, h.fence)
			}
		}
		return runRequest(c, cmd, do, func(r *coorddv1.LockReleaseReply) error {
			text := "released"
			if r.GetState() == coorddv1.LockReleaseReply_DELAYED {
				text = "revoked; it remains unavailable until the holder releases it or its session would have expired"
			}
			_, err := fmt.Fprintf(cmd.OutOrStdout(), "lock %q %s\n", name, text)
			return err
		})
	}
	return cmd
}

func lockResizeCommand(c *clientFlags) *cobra.Command {
	cmd := &cobra.Command{
		Use:               "resize NAME --limit N",
		Short:             "Change the limit of a semaphore that is in use",
		Args:              exactly(1),
		ValidArgsFunction: c.completeNames(lockNames),
		Long: "Change the limit of a semaphore that has holders or waiters. Later requests must\n" +
			"specify the new limit.\n\n" +
			"Raising the limit grants the additional permits immediately. Lowering it revokes\n" +
			"no permits; new requests wait until enough permits have been released.\n\n" +
			"You do not need to resize an unused semaphore: the next request sets its limit.",
		Example: "  coordd lock resize builders --limit 8",
	}
	var limit uint64
	cmd.Flags().Uint64Var(&limit, "limit", 0, "new number of permits")
	commandLineOnly(cmd.Flags(), "limit")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if err := checkName("semaphore", args[0]); err != nil {
			return err
		}
		if limit < 1 || limit > verb.MaxLimit {
			return usagef("resize requires a --limit between 1 and %d", verb.MaxLimit)
		}
		return runRequest(c, cmd, func(ctx context.Context, o *client.Operator) (*coorddv1.LockResizeReply, error) {
			r := &coorddv1.LockResizeReply{}
			err := o.Execute(ctx, verb.LockResize.Name, args[0], &coorddv1.LockResizeRequest{Limit: limit}, r)
			if codeOf(err) == coorddv1.CodeNotFound { // an unused semaphore has no stored limit
				fmt.Fprintf(cmd.ErrOrStderr(),
					"coordd: semaphore %q has no holders or waiters; the next request sets its limit\n", args[0])
				r.Limit = limit
				err = nil
			}
			return r, err
		}, func(r *coorddv1.LockResizeReply) error {
			if r.GetIndex() == 0 { // not found; already reported on stderr
				return nil
			}
			_, err := fmt.Fprintf(cmd.OutOrStdout(), "semaphore %q resized to %d permits\n", args[0], r.GetLimit())
			return err
		})
	}
	return cmd
}

// readSecret reads a session secret, either base64-encoded as in JSON or as raw bytes.
func readSecret(path string) ([]byte, error) {
	if info, err := os.Stat(path); path != dash && err == nil {
		if err := files.CheckSecretMode(path, info); err != nil {
			fmt.Fprintln(os.Stderr, "coordd:", err)
		}
	}
	b, err := readInput(path)
	if err != nil {
		return nil, fmt.Errorf("--secret-file: %w", err)
	}
	text := strings.Trim(strings.TrimSpace(string(files.DecodeText(b))), `"`)
	for _, enc := range []*base64.Encoding{base64.StdEncoding, base64.RawStdEncoding, base64.URLEncoding,
		base64.RawURLEncoding} {
		if secret, err := enc.DecodeString(text); err == nil && len(secret) > 0 {
			return secret, nil
		}
	}
	if text == "" {
		return nil, usagef("--secret-file: %s is empty", path)
	}
	return b, nil
}

// checkName validates a name locally, using the same rules as the server.
func checkName(noun, name string) error {
	err := subjects.CheckName(name)
	switch {
	case err == nil:
		return nil
	case name == "": // usually an unset variable in a script
		return usagef("%s name %w", noun, err)
	}
	return &failure{exit: exitError, code: coorddv1.CodeBadName, err: fmt.Errorf("%s name %w", noun, err)}
}

// soleHolderFence returns the fencing token of a lock's only holder.
func soleHolderFence(ctx context.Context, o *client.Operator, name string) (uint64, error) {
	r, err := read(ctx, o, verb.LockGet, name, &coorddv1.LockGetRequest{}, &coorddv1.LockGetReply{})
	switch holders := r.GetLock().GetHolders(); {
	case err != nil:
		return 0, err
	case len(holders) == 0:
		return 0, &failure{exit: exitError, code: coorddv1.CodeNotHeld, err: fmt.Errorf("lock %q is not held", name)}
	case len(holders) > 1:
		return 0, usagef("lock %q has %d holders; list them with `coordd lock get` and select one with --fence",
			name, len(holders))
	default:
		return holders[0].GetFence(), nil
	}
}

// lockFilter selects and sorts the locks of a listing. The zero value selects all, by name.
type lockFilter struct {
	order     coorddv1.LockListRequest_Order
	contains  string
	elections bool
}

func listLocks(from readFlags, f lockFilter) lister[*coorddv1.LockListReply] {
	return func(
		ctx context.Context, o *client.Operator, prefix string, size uint32, token string,
	) (*coorddv1.LockListReply, error) {
		return read(ctx, o, from.verb(verb.LockList), "",
			&coorddv1.LockListRequest{Prefix: prefix, PageSize: size, PageToken: token,
				Order: f.order, Contains: f.contains, Elections: f.elections, MinIndex: from.minIndex},
			&coorddv1.LockListReply{})
	}
}

// lockNames lists the names of locks, semaphores and elections for completion.
func lockNames(ctx context.Context, o *client.Operator, typed string) ([]string, error) {
	r, err := listLocks(readFlags{}, lockFilter{})(ctx, o, typed, completionPage, "")
	return namesIn(r.GetLocks()), err
}
