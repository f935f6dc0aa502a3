package cli

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"iter"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/protocol/verb"
	"github.com/coordd/coordd/pkg/client"
	"github.com/coordd/coordd/pkg/idgen"
)

// defaultSequence is the sequence that `id next` uses by default. It is created on first use.
const defaultSequence = "default"

// uuid7Sequence is the name of the cluster-wide sequence for version 7 UUIDs. The name is the same
// in every namespace.
const uuid7Sequence = "uuid7"

func idCommand() *cobra.Command {
	cmd := &cobra.Command{Use: "id", Short: "Generate and inspect unique IDs and timestamps"}
	parentCommand(cmd)
	c := addClientFlags(cmd)
	cmd.AddCommand(idNextCommand(c), seqGetCommand(c, "id"), idInspectCommand(c), idTimestampCommand(c))
	return cmd
}

// idFormat is an ID format derived from sequence numbers.
type idFormat struct {
	name    string
	purpose coorddv1.Purpose // sent with the allocation request
	// write formats number n of range r. allocatedAt is the allocation time in Unix milliseconds.
	write func(n int64, r *coorddv1.SequenceAllocReply, allocatedAt int64) (string, error)
}

var idFormats = []idFormat{
	{idgen.FormatUUID, coorddv1.Purpose_UUID, func(n int64, r *coorddv1.SequenceAllocReply, _ int64) (string, error) {
		return idgen.V8(uint64(n), uint16(r.GetDomain()), uint32(r.GetSequenceId())).String(), nil
	}},
	{idgen.FormatUUID7, coorddv1.Purpose_UUID7,
		func(n int64, r *coorddv1.SequenceAllocReply, allocatedAt int64) (string, error) {
			u, err := idgen.V7(allocatedAt, uint64(n), uint16(r.GetDomain()))
			return u.String(), err
		}},
	{idgen.FormatInt, coorddv1.Purpose_NUMBER, numberEncoder(idgen.EncodeInt)},
	{idgen.FormatBase32, coorddv1.Purpose_NUMBER, numberEncoder(func(n int64) string {
		return idgen.EncodeBase32(uint64(n))
	})},
	{idgen.FormatBase62, coorddv1.Purpose_NUMBER, numberEncoder(func(n int64) string {
		return idgen.EncodeBase62(uint64(n))
	})},
	{idgen.FormatReversed, coorddv1.Purpose_NUMBER,
		func(n int64, _ *coorddv1.SequenceAllocReply, _ int64) (string, error) {
			v, err := idgen.Reverse(n)
			return v.String(), err
		}},
}

// numberEncoder adapts an encoder that needs only the number.
func numberEncoder(encode func(int64) string) func(int64, *coorddv1.SequenceAllocReply, int64) (string, error) {
	return func(n int64, _ *coorddv1.SequenceAllocReply, _ int64) (string, error) { return encode(n), nil }
}

// maxIDs is the maximum value of --count.
const maxIDs = 10_000_000

func idNextCommand(c *clientFlags) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "next",
		Short: "Generate unique IDs",
		Long: "Generate --count IDs and print one per line. If allocation fails, no IDs are\n" +
			"printed. A cluster never issues an ID twice; unused IDs leave a gap.\n\n" +
			"Formats:\n" +
			"  uuid       RFC 9562 version 8; unique across sequences, and sorted by\n" +
			"             allocation order\n" +
			"  uuid7      RFC 9562 version 7; sorted by this host's clock; uses one\n" +
			"             cluster-wide sequence, so --seq does not apply\n" +
			"  int        the sequence number\n" +
			"  base32     the sequence number in Crockford's base 32 (13 characters)\n" +
			"  base62     the sequence number in base 62 (11 characters)\n" +
			"  reversed   the sequence number with its 63 bits reversed, to avoid write\n" +
			"             hot spots in ordered stores\n" +
			"  snowflake  a 63-bit ID made of a timestamp, worker ID and sequence number,\n" +
			"             from a worker pool (--pool)\n" +
			"  int53      a 53-bit snowflake that fits in a JavaScript number, from a pool\n" +
			"             of 64 workers\n\n" +
			"Numbers are unique within their sequence, and snowflake IDs within their pool.\n" +
			"UUIDs are also unique across clusters with different ID domains.",
		Example: "  # Generate one UUID\n" +
			"  coordd id next\n\n" +
			"  # Get ten numbers from an existing sequence\n" +
			"  coordd id next --seq orders --format int --count 10\n\n" +
			"  # Generate a snowflake ID from the pool \"eu\"\n" +
			"  coordd id next --format snowflake --pool eu\n\n" +
			"  # Process a batch as JSON\n" +
			"  coordd id next --count 1000 -o json | jq -r '.ids[]'",
		Args: exactly(0),
	}
	var seq, pool, format string
	var count int64
	f := cmd.Flags()
	f.StringVar(&seq, "seq", "", "sequence to allocate from (default \"default\", which is created on first use)")
	f.StringVar(&pool, "pool", "",
		"worker pool, created on first use (default \"default\" for snowflake, \"default-int53\" for int53)")
	f.Int64Var(&count, "count", 1, "number of IDs, 1 to 10,000,000")
	f.StringVar(&format, "format", idgen.FormatUUID, "ID format: "+strings.Join(idgen.Formats(), ", "))
	completeValues(cmd, "format", idgen.Formats()...)
	c.completeNameFlags(cmd, "seq", sequenceNames)
	c.completeNameFlags(cmd, "pool", poolNames)
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		i := slices.IndexFunc(idFormats, func(f idFormat) bool { return f.name == format })
		timed := format == idgen.FormatSnowflake || format == idgen.FormatInt53
		switch {
		case i < 0 && !timed:
			return usagef("invalid --format %q: must be one of %s", format, strings.Join(idgen.Formats(), ", "))
		case count < 1 || count > maxIDs:
			return usagef("invalid --count %d: must be between 1 and %d", count, maxIDs)
		case timed && f.Changed("seq"):
			return usagef("--seq cannot be used with format %s, which uses a worker pool; use --pool", format)
		case !timed && f.Changed("pool"):
			return usagef("--pool cannot be used with format %s, which uses a sequence; use --seq", format)
		case format == idgen.FormatUUID7 && f.Changed("seq"):
			return usagef("--seq cannot be used with format uuid7, which always uses one cluster-wide sequence")
		}
		if err := c.check(); err != nil {
			return err
		}
		if timed {
			return c.nextTimed(cmd, format, pool, f.Changed("pool"), count)
		}
		create := !f.Changed("seq")
		switch {
		case format == idgen.FormatUUID7:
			seq, create = uuid7Sequence, false
		case create:
			seq = defaultSequence
		}
		if err := checkName("sequence", seq); err != nil {
			return err
		}
		return c.withClient(cmd, func(cl *client.Client) error {
			ranges, err := allocateAll(cmd.Context(), cl.Operator(), seq, count, idFormats[i].purpose, create)
			if err != nil {
				return err
			}
			allocatedAt := time.Now().UnixMilli()
			return c.writeIDs(cmd.OutOrStdout(), func(yield func(string, error) bool) {
				for _, r := range ranges {
					for n := range r.GetCount() {
						if !yield(idFormats[i].write(r.GetLo()+n*r.GetStep(), r, allocatedAt)) {
							return
						}
					}
				}
			})
		})
	}
	return cmd
}

// writeIDs writes one ID per line, or the document {"ids":["…"]}. Escaping is unnecessary because
// IDs contain only letters, digits and dashes.
func (c *clientFlags) writeIDs(w io.Writer, ids iter.Seq2[string, error]) error {
	before := ""
	between := "\n"
	after := "\n"
	if *c.format != outputText {
		before = `{"ids":["`
		between = `","`
		after = `"]}`
	}
	var doc bytes.Buffer // YAML is converted from the complete JSON document
	out := bufio.NewWriterSize(w, 64<<10)
	if *c.format == outputYAML {
		out.Reset(&doc)
	}
	_, _ = out.WriteString(before) // bufio.Writer errors are sticky
	first := true
	for id, err := range ids {
		if err != nil {
			return idFailure(err)
		}
		if !first {
			_, _ = out.WriteString(between)
		}
		first = false
		if _, err := out.WriteString(id); err != nil {
			return err
		}
	}
	_, _ = out.WriteString(after)
	if *c.format == outputJSON {
		_, _ = out.WriteString("\n")
	}
	if err := out.Flush(); err != nil || *c.format != outputYAML {
		return err
	}
	return writeDocument(w, outputYAML, doc.Bytes())
}

// idFailure attaches an error code to an ID encoding error.
func idFailure(err error) error {
	code := coorddv1.CodeBadRequest
	if errors.Is(err, idgen.ErrTimeOverflow) {
		code = coorddv1.CodeTimeOverflow
	}
	return &failure{exit: exitError, code: code, err: err}
}

// allocateAll allocates exactly count numbers in as few ranges as possible. Allocating up front
// prevents partial output on failure.
func allocateAll(
	ctx context.Context, o *client.Operator, seq string, count int64, purpose coorddv1.Purpose, create bool,
) ([]*coorddv1.SequenceAllocReply, error) {
	var ranges []*coorddv1.SequenceAllocReply
	for count > 0 {
		r, err := allocateRange(ctx, o, seq, count, purpose, create)
		if err != nil {
			return nil, err
		}
		if r.GetCount() <= 0 || r.GetCount() > count {
			return nil, fmt.Errorf("sequence %q returned %d numbers, but %d were requested", seq, r.GetCount(), count)
		}
		// Older servers ignore the purpose field and allocate from a regular sequence with this
		// name. Those numbers are unique only within the namespace.
		if purpose == coorddv1.Purpose_UUID7 && (r.GetSequenceId() != 0 || r.GetStep() != 1) {
			return nil, uuid7UnsupportedError()
		}
		count -= r.GetCount()
		ranges = append(ranges, r)
	}
	return ranges, nil
}

// allocateRange allocates up to count numbers. The request has no session, so a retry after a lost
// response allocates another range. That leaves a gap but never causes duplicates.
func allocateRange(
	ctx context.Context, o *client.Operator, seq string, count int64, purpose coorddv1.Purpose, create bool,
) (*coorddv1.SequenceAllocReply, error) {
	r := &coorddv1.SequenceAllocReply{}
	req := &coorddv1.SequenceAllocRequest{Count: min(count, idgen.DefaultMaxRange), Purpose: purpose}
	err := o.Ask(ctx, verb.IDAlloc.Name, seq, req, r)
	if codeOf(err) == coorddv1.CodeCountTooLarge {
		// min_count would also accept the rest of an exhausted sequence, which the command then wastes.
		s, gErr := getSequence(ctx, o, seq)
		if gErr != nil {
			return nil, gErr
		}
		req.Count = min(req.Count, s.GetSequence().GetMaxRange())
		err = o.Ask(ctx, verb.IDAlloc.Name, seq, req, r)
	}
	if codeOf(err) != coorddv1.CodeSeqNotFound {
		return r, err
	}
	switch {
	case purpose == coorddv1.Purpose_UUID7:
		return nil, uuid7UnsupportedError()
	case !create:
		return nil, explainSequence(err, seq, "")
	}
	if err := o.Execute(ctx, verb.IDCreate.Name, seq, &coorddv1.SequenceCreateRequest{},
		&coorddv1.SequenceReply{}); err != nil {
		return nil, err
	}
	return r, o.Ask(ctx, verb.IDAlloc.Name, seq, req, r)
}

// uuid7UnsupportedError returns the error for a cluster that is too old to support version 7 UUIDs.
func uuid7UnsupportedError() error {
	return &failure{exit: exitError, code: coorddv1.CodeSeqNotFound,
		err: errors.New("the cluster does not support version 7 UUIDs; upgrade its nodes or use --format uuid")}
}
