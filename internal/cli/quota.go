package cli

import (
	"cmp"
	"context"
	"fmt"
	"os/signal"
	"strconv"
	"strings"
	"syscall"

	"github.com/spf13/cobra"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/api/coordd/v1/subjects"
	"github.com/coordd/coordd/internal/daemon/flagvalue"
	"github.com/coordd/coordd/internal/gateway/quota"
	"github.com/coordd/coordd/internal/gateway/rolling"
	"github.com/coordd/coordd/internal/protocol/verb"
	"github.com/coordd/coordd/pkg/client"
)

// defaultQuota is the name of the quota from which namespaces inherit their limits.
const defaultQuota = "*"

// quotaResource is a flag of `quota set`, and a field of the quota messages.
type quotaResource struct{ flag, usage string }

var quotaResources = []quotaResource{
	{"bytes", "maximum memory of the state, including names, values and metadata, such as 32MiB"},
	{"sessions", "maximum number of sessions; each lock held over HTTP has one"},
	{"holds", "maximum number of holds"},
	{"waiters", "maximum number of waiters at locks, barriers and latches"},
	{"marks", "maximum number of job marks"},
	{"takes", "maximum number of HTTP lock requests that are remembered for retries"},
	{"jobs", "maximum number of job records"},
	{"shard-groups", "maximum number of shard group records"},
}

func (r quotaResource) isBytes() bool { return r.flag == "bytes" }

func (r quotaResource) field(m proto.Message) protoreflect.FieldDescriptor {
	return m.ProtoReflect().Descriptor().Fields().ByName(protoreflect.Name(strings.ReplaceAll(r.flag, "-", "_")))
}

// text formats the resource's amount, or returns a dash if the amount is not set.
func (r quotaResource) text(a *coorddv1.QuotaAmounts) string {
	if !a.ProtoReflect().Has(r.field(a)) {
		return "-"
	}
	n := a.ProtoReflect().Get(r.field(a)).Uint()
	if r.isBytes() {
		return bytesText(n)
	}
	return strconv.FormatUint(n, 10)
}

func quotaCommand() *cobra.Command {
	cmd := &cobra.Command{Use: "quota", Short: "Manage the quotas of namespaces",
		Long: "Limit the state that each namespace may store, and show its usage.\n\n" +
			"set and ls require operator permission (the subjects coord.admin.v1.quota.*)."}
	parentCommand(cmd)
	c := addClientFlags(cmd)
	cmd.AddCommand(quotaListCommand(c), quotaGetCommand(c), quotaSetCommand(c))
	return cmd
}

func quotaSetCommand(c *clientFlags) *cobra.Command {
	cmd := &cobra.Command{
		Use: "set NAMESPACE", Short: "Set or reset the quota of a namespace", Args: exactly(1),
		ValidArgsFunction: c.completeNames(quotaNames),
		Long: "Set limits for a namespace. Limits that you omit keep their values. A namespace\n" +
			"inherits its unset limits from the default quota, which has the name '*'.\n\n" +
			"A request that would exceed a limit fails with QUOTA. A limit below the current\n" +
			"usage evicts nothing, and 0 allows no new objects. No limit may exceed the\n" +
			"built-in limit.\n\n" +
			"A size without a unit counts bytes. 32MB is 32,000,000 bytes, and 32MiB or 32Mi\n" +
			"is 33,554,432. The command prints the new limits to stderr, and warns about a\n" +
			"limit that is 0, below the usage or too small for locks.",
		Example: "  coordd quota set '*' --bytes 32MiB\n" +
			"  coordd quota set billing --sessions 2000 --holds 20000 --bytes 64MiB\n" +
			"  coordd quota set billing --reset",
	}
	f := cmd.Flags()
	var bytes int64
	limits := make([]uint64, len(quotaResources))
	for i, r := range quotaResources {
		if r.isBytes() {
			flagvalue.SizeVar(f, &bytes, r.flag, r.usage)
		} else {
			f.Uint64Var(&limits[i], r.flag, 0, r.usage)
		}
		commandLineOnly(f, r.flag)
	}
	reset := f.Bool("reset", false, "unset all limits of the namespace before applying the other flags")
	commandLineOnly(f, "reset")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if err := subjects.CheckNamespace(args[0]); err != nil && args[0] != defaultQuota {
			return usagef("invalid namespace: %w", err)
		}
		request := &coorddv1.QuotaSetRequest{Namespace: args[0], Reset_: *reset}
		hasLimit := false
		for i, r := range quotaResources {
			if r.isBytes() {
				limits[i] = uint64(bytes)
			}
			if f.Changed(r.flag) {
				request.ProtoReflect().Set(r.field(request), protoreflect.ValueOfUint64(limits[i]))
				hasLimit = true
			}
		}
		if !hasLimit && !*reset {
			return usagef("set requires a limit, such as --bytes 32MiB, or --reset")
		}
		newLimits := limitsText(request)
		return runRequest(c, cmd, func(ctx context.Context, o *client.Operator) (*coorddv1.QuotaSetReply, error) {
			if err := rolling.Require(ctx, o, verb.QuotaSet, ""); err != nil {
				return nil, err
			}
			reply, err := quota.Set(ctx, o, request)
			if err == nil && *reset && *c.format == outputText {
				newLimits = cmp.Or(newLimits, "none of its own") + "; inherited: " + inheritedText(ctx, o, request, reply)
			}
			return reply, err
		}, func(reply *coorddv1.QuotaSetReply) error {
			result := "reset"
			if hasLimit {
				result = "set"
			}
			_, err := fmt.Fprintf(cmd.OutOrStdout(), "quota of %q %s\n", args[0], result)
			// Scripts parse stdout, so the details go to stderr. A reader that exits after the first
			// line must not make the completed change fail.
			signal.Ignore(syscall.SIGPIPE)
			fmt.Fprintf(cmd.ErrOrStderr(), "coordd: new limits: %s\n", newLimits)
			if warning := reply.GetWarning(); warning != "" {
				warningPrinter(cmd)(warning)
			}
			return err
		})
	}
	return cmd
}

// limitsText formats the limits that a request sets.
func limitsText(request *coorddv1.QuotaSetRequest) string {
	var texts []string
	for _, r := range quotaResources {
		if request.ProtoReflect().Has(r.field(request)) {
			texts = append(texts, r.limitText(request))
		}
	}
	return strings.Join(texts, ", ")
}

// limitText formats the resource's name and its exact limit in m.
func (r quotaResource) limitText(m proto.Message) string {
	n := m.ProtoReflect().Get(r.field(m)).Uint()
	switch {
	case !m.ProtoReflect().Has(r.field(m)):
		return r.flag + " unlimited"
	case r.isBytes():
		return fmt.Sprintf("%s %d (%s)", r.flag, n, bytesText(n))
	}
	return fmt.Sprintf("%s %d", r.flag, n)
}

// inheritedText formats the limits that a reset has left to the default quota and the built-in limits.
func inheritedText(
	ctx context.Context, o *client.Operator, request *coorddv1.QuotaSetRequest, reply *coorddv1.QuotaSetReply,
) string {
	q := reply.GetQuota()
	if q == nil && request.GetNamespace() == defaultQuota {
		return "the built-in limits"
	}
	if q == nil { // quota.list omits a namespace without a quota and without state
		var err error
		if q, err = getQuota(ctx, o, request.GetNamespace()); err != nil {
			return fmt.Sprintf("unknown (%v)", err) // the change has succeeded
		}
	}
	var texts []string
	for _, r := range quotaResources {
		if !request.ProtoReflect().Has(r.field(request)) {
			texts = append(texts, r.limitText(q.GetLimits()))
		}
	}
	return cmp.Or(strings.Join(texts, ", "), "none")
}

func getQuota(ctx context.Context, o *client.Operator, namespace string) (*coorddv1.NamespaceQuota, error) {
	o, err := o.In(namespace)
	if err != nil {
		return nil, err
	}
	reply, err := read(ctx, o, verb.QuotaGet, "", new(coorddv1.QuotaGetRequest), new(coorddv1.QuotaGetReply))
	return reply.GetQuota(), err
}

func quotaGetCommand(c *clientFlags) *cobra.Command {
	return &cobra.Command{
		Use: "get", Short: "Show the usage and the limits of your namespace", Args: exactly(0),
		Long: "Show the usage and the limits of the namespace that --namespace selects. OWN is\n" +
			"the limit that is set for this namespace; other limits come from the default\n" +
			"quota or are built in. The rows charged.* divide the bytes by kind of object.",
		Example: "  coordd quota get --namespace billing",
		RunE: func(cmd *cobra.Command, _ []string) error {
			return runRequest(c, cmd, func(ctx context.Context, o *client.Operator) (*coorddv1.QuotaGetReply, error) {
				return read(ctx, o, verb.QuotaGet, "", new(coorddv1.QuotaGetRequest), new(coorddv1.QuotaGetReply))
			}, func(reply *coorddv1.QuotaGetReply) error {
				q := reply.GetQuota()
				var rows [][]string
				for _, r := range quotaResources {
					rows = append(rows, []string{r.flag, r.text(q.GetUsage()), r.text(q.GetLimits()), r.text(q.GetOwn())})
				}
				rows = append(rows, chargedRows(q.GetBytesByKind())...)
				return table(cmd.OutOrStdout(), []string{"RESOURCE", "USAGE", "LIMIT", "OWN"}, rows)
			})
		},
	}
}

// chargedRows returns a row for each kind of object that uses bytes. The prefix keeps the rows apart
// from those of the resources, which scripts select by name.
func chargedRows(bytes *coorddv1.QuotaBytes) (rows [][]string) {
	fields := bytes.ProtoReflect().Descriptor().Fields()
	for i := range fields.Len() {
		if n := bytes.ProtoReflect().Get(fields.Get(i)).Uint(); n > 0 {
			kind := strings.ReplaceAll(string(fields.Get(i).Name()), "_", "-")
			rows = append(rows, []string{"charged." + kind, bytesText(n), "-", "-"})
		}
	}
	return rows
}

func quotaListCommand(c *clientFlags) *cobra.Command {
	cmd := &cobra.Command{
		Use: "ls", Aliases: []string{"list"}, Short: "List the usage and the limits of all namespaces", Args: exactly(0),
		Long: "List the default quota, and each namespace that has a quota or stores anything.\n" +
			"Each column shows usage/limit; a dash means no limit. The \"worst case\" on\n" +
			"stderr is the sum of the listed byte limits. A node needs more memory than\n" +
			"that sum; see docs/tuning.md.",
		Example: "  coordd quota ls\n  coordd quota ls -o json",
	}
	var p pageFlags
	p.add(cmd)
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		header := []string{"NAMESPACE"}
		for _, r := range quotaResources {
			header = append(header, strings.ToUpper(r.flag))
		}
		var memory quotaMemory
		return list(c, cmd, &p, &listing[*coorddv1.QuotaListReply]{
			field: "quotas", header: header, request: listQuotas, global: true,
			rows: func(r *coorddv1.QuotaListReply) (rows [][]string) {
				for _, q := range r.GetQuotas() {
					rows = append(rows, quotaRow(q))
					memory.add(q)
				}
				return rows
			},
			end: func(*coorddv1.QuotaListReply) { fmt.Fprintf(cmd.ErrOrStderr(), "coordd: %s\n", &memory) },
		})
	}
	return cmd
}

func quotaRow(q *coorddv1.NamespaceQuota) []string {
	row := []string{q.GetNamespace()}
	for _, r := range quotaResources {
		cell := r.text(q.GetLimits())
		if q.GetNamespace() != defaultQuota {
			cell = r.text(q.GetUsage()) + "/" + cell
		}
		row = append(row, cell)
	}
	return row
}

// quotaMemory sums the bytes of namespaces.
type quotaMemory struct {
	used, worstCase uint64
	unlimited       int // namespaces without a byte quota
}

func (m *quotaMemory) add(q *coorddv1.NamespaceQuota) {
	if q.GetNamespace() == defaultQuota {
		return
	}
	m.used += q.GetUsage().GetBytes()
	m.worstCase += max(q.GetUsage().GetBytes(), q.GetLimits().GetBytes())
	if limits := q.GetLimits(); limits == nil || limits.Bytes == nil {
		m.unlimited++
	}
}

func (m *quotaMemory) String() string {
	worstCase := bytesText(m.worstCase)
	if m.unlimited > 0 {
		worstCase = fmt.Sprintf("unbounded (namespaces without --bytes: %d)", m.unlimited)
	}
	return fmt.Sprintf("state in memory: %s; worst case: %s", bytesText(m.used), worstCase)
}

func listQuotas(
	ctx context.Context, o *client.Operator, _ string, size uint32, token string,
) (*coorddv1.QuotaListReply, error) {
	if err := rolling.Require(ctx, o, verb.QuotaList, ""); err != nil {
		return nil, err
	}
	request := &coorddv1.QuotaListRequest{PageSize: size, PageToken: token}
	reply := new(coorddv1.QuotaListReply)
	return reply, o.Do(ctx, verb.QuotaList.Name, "", request, reply)
}

// quotaNames lists namespaces for shell completion.
func quotaNames(ctx context.Context, o *client.Operator, typed string) (names []string, err error) {
	r, err := listQuotas(ctx, o, "", largestPage, "")
	for _, q := range r.GetQuotas() {
		if strings.HasPrefix(q.GetNamespace(), typed) {
			names = append(names, q.GetNamespace())
		}
	}
	return names, err
}
