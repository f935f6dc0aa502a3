package cli

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"google.golang.org/protobuf/proto"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/protocol/document"
	"github.com/coordd/coordd/internal/protocol/verb"
	"github.com/coordd/coordd/pkg/client"
	"github.com/coordd/coordd/pkg/idgen"
)

// inspectTimeout is the default timeout of `id inspect`. It is short because most of the output is
// available offline.
const inspectTimeout = time.Second

func idInspectCommand(c *clientFlags) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "inspect ID",
		Short: "Decode an ID and show which client allocated it",
		Long: "Decode an ID into its fields. If the cluster is reachable, also show which\n" +
			"client allocated the ID's range, when, and at which log index. The cluster\n" +
			"retains up to 16,384 ranges and 4,096 worker windows.\n\n" +
			"A UUID can be looked up without flags. For other formats, set --seq (int,\n" +
			"base32, base62, reversed) or --pool (snowflake, int53). The decoded fields of a\n" +
			"sealed UUID are meaningless.\n\n" +
			"Without --format, the format is detected from the ID. A decimal number is\n" +
			"treated as a sequence number or, with --pool, as a snowflake ID (int53 if it is\n" +
			"below 2^53). Put -- before a negative number.",
		Example: "  coordd id inspect 00000000-0000-8000-84a0-cc0000053620\n\n" +
			"  # Find the client that allocated a number\n" +
			"  coordd id inspect 42 --seq orders -o json | jq -r .origin.owner\n\n" +
			"  # Look up a snowflake ID\n" +
			"  coordd id inspect 259801174889202523 --pool default\n\n" +
			"  # Decode without a cluster\n" +
			"  coordd id inspect 6917529027641081856 --format reversed --offline",
		Args: exactly(1), ValidArgsFunction: cobra.NoFileCompletions,
	}
	var q idQuery
	f := cmd.Flags()
	f.StringVar(&q.seq, "seq", "", "sequence that issued the number")
	f.StringVar(&q.pool, "pool", "", "worker pool that issued the snowflake or int53 ID")
	f.StringVar(&q.format, "format", "", "ID format: "+strings.Join(idgen.Formats(), ", ")+" (default auto-detect)")
	f.BoolVar(&q.offline, "offline", false, "decode only; do not contact the cluster")
	completeValues(cmd, "format", idgen.Formats()...)
	c.completeNameFlags(cmd, "seq", sequenceNames)
	c.completeNameFlags(cmd, "pool", poolNames)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		parts, err := q.read(args[0], f.Changed)
		if err != nil {
			return err
		}
		if err := c.check(); err != nil {
			return err
		}
		if !f.Changed("timeout") {
			c.timeout = min(c.timeout, inspectTimeout)
		}
		r := &coorddv1.IdInspectReply{Parts: parts}
		reason, err := c.inspect(cmd.Context(), &q, r)
		if err != nil {
			return err
		}
		if *c.format == outputText {
			return printParts(cmd, r, reason)
		}
		if reason != "" && r.GetOrigin() == nil {
			fmt.Fprintln(cmd.ErrOrStderr(), "coordd: origin unknown: "+reason)
		}
		doc, err := inspectDocument(r)
		if err != nil {
			return err
		}
		return writeDocument(cmd.OutOrStdout(), *c.format, doc)
	}
	return cmd
}

// inspectDocument returns the response as JSON, with a null origin if the cluster was not queried.
func inspectDocument(r *coorddv1.IdInspectReply) (json.RawMessage, error) {
	doc, err := document.From(r)
	if err != nil || r.GetOrigin() != nil {
		return doc, err
	}
	fields, err := document.Fields(doc)
	if err != nil {
		return nil, err
	}
	return document.Object(append(fields, document.Field{Key: "origin", Value: json.RawMessage("null")}))
}

// idQuery holds the flags of `id inspect`.
type idQuery struct {
	seq, pool, format string
	offline           bool
}

// poolFormat distinguishes snowflake from int53 IDs. Snowflake IDs generated since 2025-01-26 are
// above the int53 range.
func poolFormat(text string) string {
	if _, err := idgen.ParseInt53(text); err == nil {
		return idgen.FormatInt53
	}
	return idgen.FormatSnowflake
}

// read decodes the ID locally.
func (q *idQuery) read(text string, given func(flag string) bool) (*coorddv1.IdParts, error) {
	switch {
	case given("seq") && given("pool"):
		return nil, usagef("--seq cannot be combined with --pool")
	case q.format != "" && !slices.Contains(idgen.Formats(), q.format):
		return nil, usagef("invalid --format %q: must be one of %s", q.format, strings.Join(idgen.Formats(), ", "))
	case given("pool") && q.format == "":
		q.format = poolFormat(text)
	}
	for flag, name := range map[string]string{"seq": q.seq, "pool": q.pool} {
		if !given(flag) {
			continue
		}
		noun := "sequence"
		if flag == "pool" {
			noun = "pool"
		}
		if err := checkName(noun, name); err != nil {
			return nil, err
		}
	}
	p, err := idgen.Inspect(text, q.format)
	if err != nil {
		return nil, &failure{exit: exitError, code: coorddv1.CodeBadRequest, err: err}
	}
	timed := p.Layout == idgen.FormatSnowflake || p.Layout == idgen.FormatInt53
	isUUID := p.Layout == idgen.LayoutUUID8 || p.Layout == idgen.FormatUUID7
	switch {
	case given("pool") && !timed:
		return nil, usagef("--pool cannot be used with format %s, which uses a sequence", p.Layout)
	case given("seq") && timed:
		return nil, usagef("--seq cannot be used with format %s, which uses a worker pool; use --pool", p.Layout)
	case given("seq") && isUUID:
		return nil, usagef("--seq cannot be used with a UUID, which already encodes its sequence ID")
	}
	m := &coorddv1.IdParts{
		Id:         text,
		Layout:     p.Layout,
		Number:     p.Number,
		Domain:     uint32(p.Domain),
		SequenceId: p.SequenceID,
		Worker:     uint32(p.Worker),
		Step:       uint32(p.Step),
	}
	if !p.Time.IsZero() {
		m.Time = milliText(p.Time.UnixMilli())
	}
	return m, nil
}

// inspect looks up the origin of an ID. If the cluster is unreachable, permission is denied or a
// flag is missing, it returns a reason instead of an error.
func (c *clientFlags) inspect(ctx context.Context, q *idQuery, r *coorddv1.IdInspectReply) (reason string, err error) {
	request := q.originRequest(r)
	switch {
	case q.offline:
		return "", nil
	case request == nil &&
		(r.GetParts().GetLayout() == idgen.FormatSnowflake || r.GetParts().GetLayout() == idgen.FormatInt53):
		return "specify the worker pool with --pool", nil
	case request == nil:
		return "specify the sequence with --seq", nil
	}
	cl, err := c.connect(ctx)
	if err == nil {
		defer closeWithTimeout(cl)
		err = c.clientFailure(ctx, cl, explainSequence(request(ctx, cl.Operator()), q.seq, ""))
	}
	if code := exitCode(err); code == exitUnreachable || code == exitDenied {
		return err.Error(), nil
	}
	return "", err
}

// originRequest returns a function that looks up the origin of an ID, or nil if its sequence or
// pool is unknown.
func (q *idQuery) originRequest(r *coorddv1.IdInspectReply) func(context.Context, *client.Operator) error {
	p := r.GetParts()
	queryOrigin := func(v *verb.Spec, name string, req proto.Message) func(context.Context, *client.Operator) error {
		return func(ctx context.Context, o *client.Operator) error {
			var response coorddv1.IdWhoseReply
			if err := o.Ask(ctx, v.Name, name, req, &response); err != nil {
				return err
			}
			r.Index = response.GetIndex()
			r.Origin = response.GetOrigin()
			return nil
		}
	}
	switch {
	case p.GetLayout() == idgen.LayoutUUID8 || p.GetLayout() == idgen.FormatUUID7:
		return func(ctx context.Context, o *client.Operator) error {
			var response coorddv1.IdInspectReply
			if err := o.Ask(ctx, verb.IDInspect.Name, "", &coorddv1.IdInspectRequest{Id: p.GetId(), Format: q.format},
				&response); err != nil {
				return err
			}
			r.Index = response.GetIndex()
			r.Origin = response.GetOrigin()
			p.OwnDomain = response.GetParts().GetOwnDomain()
			return nil
		}
	case q.seq != "":
		return queryOrigin(verb.IDWhose, q.seq, &coorddv1.IdWhoseRequest{Number: p.GetNumber()})
	case q.pool != "":
		t, err := time.Parse(time.RFC3339, p.GetTime())
		if err != nil { // cannot happen: formatted by milliText
			return func(context.Context, *client.Operator) error { return err }
		}
		return queryOrigin(verb.WorkerWhose, q.pool,
			&coorddv1.WorkerWhoseRequest{Worker: p.GetWorker(), Timestamp: t.UnixMilli()})
	}
	return nil
}

// printParts prints the fields and the origin of an ID.
func printParts(cmd *cobra.Command, r *coorddv1.IdInspectReply, reason string) error {
	p, o := r.GetParts(), r.GetOrigin()
	rows := [][]string{{"layout", p.GetLayout()}}
	add := func(key, value string) { rows = append(rows, []string{key, value}) }
	switch p.GetLayout() {
	case idgen.FormatSnowflake, idgen.FormatInt53:
		add("time", p.GetTime())
		add("worker", fmt.Sprint(p.GetWorker()))
		add("step", fmt.Sprint(p.GetStep()))
	default:
		add("number", fmt.Sprint(p.GetNumber()))
	}
	if p.GetLayout() == idgen.FormatUUID7 {
		add("time", p.GetTime())
	}
	if p.GetLayout() == idgen.LayoutUUID8 || p.GetLayout() == idgen.FormatUUID7 {
		add("domain", strconv.FormatUint(uint64(p.GetDomain()), 10)+domainNote(r))
	}
	if p.GetLayout() == idgen.LayoutUUID8 {
		add("sequence ID", fmt.Sprint(p.GetSequenceId()))
	}
	switch {
	case reason != "":
		add("origin", "unknown: "+reason)
	case o == nil: // --offline
	case !o.GetKnown():
		add("origin",
			"not in the cluster's history: allocated too long ago, allocated in another namespace, or never allocated")
	default:
		for _, row := range originRows(p, o) {
			add(row[0], row[1])
		}
	}
	return table(cmd.OutOrStdout(), []string{"ID", p.GetId()}, rows)
}

func domainNote(r *coorddv1.IdInspectReply) string {
	switch {
	case r.GetIndex() == 0: // the cluster was not queried
		return ""
	case r.GetParts().GetOwnDomain():
		return " (this cluster)"
	}
	return " (another cluster, or this one before a restore)"
}

// originRows describes the allocation of the range or window that contains an ID.
func originRows(p *coorddv1.IdParts, o *coorddv1.IdOrigin) [][]string {
	var rows [][]string
	if o.GetTsHi() != 0 {
		rows = append(rows, []string{"pool", columnText(o.GetName())},
			[]string{"window", milliText(o.GetTsLo()) + " to " + milliText(o.GetTsHi())})
	} else {
		name := columnText(o.GetName())
		if p.GetLayout() == idgen.FormatUUID7 {
			name += " (cluster-wide)"
		}
		last := o.GetLo() + (o.GetCount()-1)*o.GetStep()
		text := fmt.Sprintf("%d to %d", o.GetLo(), last)
		if o.GetStep() != 1 {
			text += fmt.Sprintf(", step %d", o.GetStep())
		}
		rows = append(rows, []string{"sequence", name}, []string{"range", text})
	}
	owner := "none (allocated without a session)"
	if o.GetSession() != 0 {
		owner = fmt.Sprint(o.GetSession())
	}
	rows = append(rows, []string{"session", owner}, []string{"owner", columnText(o.GetOwner())},
		[]string{"log index", fmt.Sprint(o.GetIndex())}, []string{"wall clock", o.GetWall()})
	return rows
}

// missingSequence is a SEQ_NOT_FOUND error for a sequence that the user can create.
type missingSequence struct {
	error
	name, flags string
}

func (m missingSequence) Unwrap() error { return m.error }

func (m missingSequence) text(namespace string) string {
	return fmt.Sprintf("sequence %q not found in namespace %q; create it with `coordd seq create %s%s`",
		m.name, namespace, shellQuote(m.name), m.flags)
}

// explainSequence marks a SEQ_NOT_FOUND error, so that clientFailure adds the remedy.
func explainSequence(err error, name, flags string) error {
	if codeOf(err) == coorddv1.CodeSeqNotFound {
		return missingSequence{err, name, flags}
	}
	return err
}
