package yamlfile

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"regexp"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/coordd/coordd/internal/base/files"
)

// MaxItems limits the list items and mapping keys of a file, because the parser needs hundreds of
// bytes for each. A users file of the maximum size has about 400,000.
const MaxItems = 500_000

// ErrTooManyItems is the error for a file that exceeds [MaxItems].
var ErrTooManyItems = fmt.Errorf("too many YAML items: the limit is %d, or %d with aliases expanded; "+
	"check the path, and the program that wrote the file", MaxItems, 2*MaxItems)

// Parse returns the first document of text, and a decoder for the other documents. The document of
// an empty file has no content.
func Parse(text []byte) (doc *yaml.Node, rest *yaml.Decoder, err error) {
	if countItems(string(files.DecodeText(text))) > MaxItems {
		return nil, nil, ErrTooManyItems
	}
	doc = new(yaml.Node)
	rest = yaml.NewDecoder(bytes.NewReader(text))
	if err := rest.Decode(doc); err != nil && !errors.Is(err, io.EOF) {
		return nil, nil, explain(text, err)
	}
	if countExpanded(doc, make(map[*yaml.Node]int)) > 2*MaxItems {
		return nil, nil, ErrTooManyItems
	}
	return doc, rest, nil
}

// opaque matches a comment, a quoted string, an anchor, a tag or the start of a document.
var opaque = regexp.MustCompile(`^(?s:#[^\r\n]*|"(?:[^"\\]|\\.)*"?|'[^']*'?|&[\w-]*|!\S*|---)`)

// countItems estimates the number of items from the punctuation outside comments and scalars. The
// library cannot count them without building the whole tree.
func countItems(text string) (items int) {
	var (
		open      []byte // unclosed brackets
		lineStart int    // offset of the current line
		indent    int    // column of the first token after a line break, key or dash
		parent    int    // column of the last key or dash
		hasIndent bool   // indent is known
		inScalar  bool   // in a plain or block scalar
	)
	isBlank := func(i int) bool { return i < 0 || i >= len(text) || text[i] <= ' ' }
	for i := 0; i < len(text) && items <= MaxItems; i++ {
		c := text[i]
		depth := len(open)
		if !hasIndent && !isBlank(i) {
			indent = i - lineStart
			if inScalar && depth == 0 && indent > parent { // the line continues the scalar
				continue
			}
			hasIndent = true
			inScalar = inScalar && depth > 0
		}
		switch {
		case c == '\n' || c == '\r':
			lineStart = i + 1
			hasIndent = false
		case isBlank(i):
		case c == '#' && isBlank(i-1), !inScalar && strings.IndexByte(`#"'&!`, c) >= 0,
			i == lineStart && strings.HasPrefix(text[i:], "---"):
			i += len(opaque.FindString(text[i:])) - 1
		case (c == '[' || c == '{') && !inScalar:
			open = append(open, c)
			items++
		case depth > 0 && (c == ']' || c == '}'):
			open = open[:depth-1]
			inScalar = false
		case depth > 0 && c == ',':
			items++
			inScalar = false
		case depth > 0 && c == ':':
			inScalar = inScalar && !isBlank(i+1)
			if !inScalar && open[depth-1] == '[' { // a mapping without braces
				items++
			}
		case isBlank(i+1) && (c == ':' || !inScalar && (c == '-' || c == '?')):
			items++
			parent = indent
			hasIndent = false
			inScalar = false
		default:
			inScalar = true
		}
	}
	return items
}

// countExpanded counts the items under n with aliases expanded, up to just above the limit.
func countExpanded(n *yaml.Node, byAnchor map[*yaml.Node]int) int {
	items := byAnchor[n.Alias] + len(n.Content)
	if n.Kind == yaml.MappingNode {
		items /= 2
	}
	for _, child := range n.Content {
		items = min(items+countExpanded(child, byAnchor), 2*MaxItems+1)
	}
	if n.Anchor != "" {
		byAnchor[n] = items
	}
	return items
}
