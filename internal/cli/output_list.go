package cli

import (
	"bufio"
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/spf13/cobra"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/coordd/coordd/internal/protocol/document"
	"github.com/coordd/coordd/pkg/client"
)

// largestPage is the server's maximum page size.
const largestPage = 1000

// pageFlags select one page of a list. The zero value selects the whole list.
type pageFlags struct {
	size  uint32
	token string
}

func (p *pageFlags) add(cmd *cobra.Command) {
	cmd.Flags().Uint32Var(&p.size, "page-size", 0, "maximum number of results, up to 1000 (default all)")
	cmd.Flags().StringVar(&p.token, "page-token", "", "continue from the token printed after the previous page")
	commandLineOnly(cmd.Flags(), "page-token")
}

// addContains adds --contains. noun is the searched field.
func addContains(cmd *cobra.Command, noun string) *string {
	contains := cmd.Flags().String("contains", "",
		"list only results whose "+noun+" contains this `text`, ignoring case")
	commandLineOnly(cmd.Flags(), "contains")
	return contains
}

// listReply is one page of a list.
type listReply interface {
	proto.Message
	GetNextPageToken() string
}

// lister fetches one page of the items whose names start with prefix.
type lister[R listReply] func(ctx context.Context, o *client.Operator, prefix string, size uint32, token string) (R, error)

// listing describes a list that is printed page by page, because it may have millions of items.
type listing[R listReply] struct {
	field   string // response field that holds the items
	prefix  string // name prefix to filter by
	global  bool   // the list covers all namespaces
	header  []string
	request lister[R]
	rows    func(R) [][]string
	end     func(last R) // optional; called after a table's last row
}

// list prints the selected page, or all pages as a single list.
func list[R listReply](c *clientFlags, cmd *cobra.Command, p *pageFlags, l *listing[R]) error {
	return c.withClient(cmd, func(cl *client.Client) error {
		size, token := p.size, p.token
		all := size == 0 && token == ""
		if all {
			size = largestPage
		}
		out := bufio.NewWriterSize(cmd.OutOrStdout(), 64<<10)
		doc := documentList{out: out, format: *c.format, field: l.field}
		tab := streamWriter{out: out, format: outputText}
		for found := 0; ; {
			page, err := l.request(cmd.Context(), cl.Operator(), l.prefix, size, token)
			if err != nil {
				return err
			}
			token = page.GetNextPageToken()
			last := !all || token == ""
			if *c.format != outputText {
				err = doc.page(page, last)
			} else {
				rows := l.rows(page)
				found += len(rows)
				if found > 0 || last { // a search can begin with empty pages
					err = tab.page(l.header, rows)
				}
			}
			if err == nil {
				err = out.Flush()
			}
			if err != nil {
				return err
			}
			if !last {
				continue
			}
			c.listedNothing = found == 0 && !doc.hasElements && !l.global
			if *c.format == outputText {
				reportListEnd(cmd.ErrOrStderr(), token, l.prefix, found)
				if l.end != nil {
					l.end(page)
				}
			}
			return nil
		}
	})
}

// reportListEnd prints the next page token. If the result is empty and the prefix looks like a
// pattern, it also prints a hint.
func reportListEnd(w io.Writer, next, prefix string, found int) {
	if next != "" {
		fmt.Fprintf(w, "coordd: more results available; continue with --page-token %s\n", shellQuote(next))
	}
	if found == 0 && strings.ContainsAny(prefix, `*?%[]{}()<>|^$\`) {
		fmt.Fprintf(w, "coordd: no names start with %q; the argument is a literal prefix, not a pattern\n", prefix)
	}
}

// page writes rows, preceded by the header on the first call. The first page sets the column
// widths; a longer value on a later page widens the column for the remaining rows.
func (w *streamWriter) page(header []string, rows [][]string) error {
	if w.widths == nil {
		w.widths = make([]int, len(header))
		for _, r := range append(rows, header) {
			for i, v := range r {
				w.widths[i] = max(w.widths[i], utf8.RuneCountInString(v))
			}
		}
		rows = append([][]string{header}, rows...)
	}
	for _, r := range rows {
		if err := w.row(r...); err != nil {
			return err
		}
	}
	return nil
}

// documentList merges pages into one document. Fields before the list come from the first page, and
// fields after the list come from the last page.
type documentList struct {
	out         io.Writer
	format      outputFormat
	field       string
	open        bool // a page has been written
	hasElements bool // an element has been written
}

func (d *documentList) page(m proto.Message, last bool) error {
	r := m.ProtoReflect()
	f := r.Descriptor().Fields().ByName(protoreflect.Name(d.field))
	elements, err := elementsOf(r.Get(f).List())
	if err != nil {
		return err
	}
	r.Clear(f) // the remaining fields are small enough to parse
	rest, err := document.From(m)
	if err != nil {
		return err
	}
	fields, err := document.Fields(rest)
	if err != nil {
		return err
	}
	at := slices.IndexFunc(fields, func(f document.Field) bool { return f.Key == d.field })
	if d.format == outputYAML {
		return d.yaml(fields[:at], elements, fields[at+1:], last)
	}
	return d.json(fields[:at], elements, fields[at+1:], last)
}

// elementsOf encodes a list as a JSON array.
func elementsOf(list protoreflect.List) (json.RawMessage, error) {
	var b bytes.Buffer
	var doc []byte
	b.WriteByte('[')
	for i := range list.Len() {
		if i > 0 {
			b.WriteByte(',')
		}
		var err error
		if doc, err = document.Options.MarshalAppend(doc[:0], list.Get(i).Message().Interface()); err == nil {
			err = json.Compact(&b, doc)
		}
		if err != nil {
			return nil, fmt.Errorf("failed to encode the response: %w", err)
		}
	}
	b.WriteByte(']')
	return b.Bytes(), nil
}

func (d *documentList) json(
	before []document.Field, elements json.RawMessage, after []document.Field, last bool,
) error {
	var b bytes.Buffer
	if !d.open {
		d.open = true
		head, err := document.Object(
			append(slices.Clone(before), document.Field{Key: d.field, Value: json.RawMessage("[")}))
		if err != nil {
			return err
		}
		b.Write(head[:len(head)-1])
	}
	if inner := elements[1 : len(elements)-1]; len(inner) > 0 {
		if d.hasElements {
			b.WriteByte(',')
		}
		d.hasElements = true
		b.Write(inner)
	}
	if last {
		tail, err := document.Object(after)
		if err != nil {
			return err
		}
		b.WriteByte(']')
		if len(after) > 0 {
			b.WriteByte(',')
		}
		b.Write(tail[1:])
		b.WriteByte('\n')
	}
	_, err := d.out.Write(b.Bytes())
	return err
}

// yaml encodes each part of the object separately. This works because block-style mappings can be
// concatenated, and list elements can be appended after their key.
func (d *documentList) yaml(
	before []document.Field, elements json.RawMessage, after []document.Field, last bool,
) error {
	write := func(w io.Writer, fields ...document.Field) error {
		if len(fields) == 0 {
			return nil
		}
		doc, err := document.Object(fields)
		if err != nil {
			return err
		}
		return writeDocument(w, outputYAML, doc)
	}
	if !d.open {
		d.open = true
		if err := write(d.out, before...); err != nil {
			return err
		}
	}
	if len(elements) > len("[]") || last && !d.hasElements {
		var b bytes.Buffer
		if err := write(&b, document.Field{Key: d.field, Value: elements}); err != nil {
			return err
		}
		text := b.Bytes()
		if d.hasElements {
			text = text[bytes.IndexByte(text, '\n')+1:]
		}
		d.hasElements = len(elements) > len("[]")
		if _, err := d.out.Write(text); err != nil {
			return err
		}
	}
	if !last {
		return nil
	}
	return write(d.out, after...)
}
