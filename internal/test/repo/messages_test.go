package repo

import (
	"go/ast"
	"go/token"
	"io/fs"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/coordd/coordd/internal/raft/remedy"
)

var (
	formatVerbs = regexp.MustCompile(`%(?:\[\d+\])?[-+#0-9.]*[a-zA-Z]`)
	// quotedMessages matches a comma-separated list of code spans at the start of a table row or
	// list item.
	quotedMessages = regexp.MustCompile("(?m)^[|-] `([^`]+(?:`, `[^`]+)*)`")
)

// message returns the text of a string expression, with … for each part that is not a literal.
func message(e ast.Expr) (text string, found bool) {
	switch e := e.(type) {
	case *ast.BasicLit:
		if e.Kind == token.STRING {
			text, err := strconv.Unquote(e.Value)
			return text, err == nil
		}
	case *ast.ParenExpr:
		return message(e.X)
	case *ast.BinaryExpr:
		x, first := message(e.X)
		y, second := message(e.Y)
		return x + y, e.Op == token.ADD && (first || second)
	}
	return "…", false
}

// messages returns the strings of a file as the manual quotes them.
func messages(f *ast.File) (all []string) {
	ast.Inspect(f, func(n ast.Node) bool {
		e, ok := n.(ast.Expr)
		if !ok {
			return true
		}
		text, ok := message(e)
		if ok {
			text = remedy.ForDaemon(text)
			text = strings.NewReplacer("%%", "%", "`", "").Replace(formatVerbs.ReplaceAllString(text, "…"))
			all = append(all, strings.Join(strings.Fields(text), " "))
		}
		return !ok
	})
	return all
}

// unknownQuotes returns the messages that a page quotes and that are part of no message.
func unknownQuotes(page string, messages []string) (unknown []string) {
	for _, m := range quotedMessages.FindAllStringSubmatch(page, -1) {
		for quote := range strings.SplitSeq(m[1], "`, `") {
			if !slices.ContainsFunc(messages, func(text string) bool { return strings.Contains(text, quote) }) {
				unknown = append(unknown, quote)
			}
		}
	}
	return unknown
}

// Users search the troubleshooting page for the message that they see.
func TestTroubleshootingQuotesExistingMessages(t *testing.T) {
	t.Parallel()
	var all []string
	for _, dir := range []string{"api/coordd/v1/subjects", "cmd", "internal", "pkg"} {
		err := filepath.WalkDir(filepath.Join(top, dir), func(path string, _ fs.DirEntry, err error) error {
			if err == nil && filepath.Ext(path) == ".go" && notTests(path) {
				all = append(all, messages(parse(t, path, nil))...)
			}
			return err
		})
		if err != nil {
			t.Fatal(err)
		}
	}
	page, err := fromRoot("docs/troubleshooting.md")
	if err != nil || !quotedMessages.MatchString(page) {
		t.Fatalf("docs/troubleshooting.md quotes no message (%v)", err)
	}
	for _, quote := range unknownQuotes(page, all) {
		t.Errorf("docs/troubleshooting.md quotes %q, which no message contains: correct or remove the row", quote)
	}
}

func TestTroubleshootingCheckDetectsUnknownQuote(t *testing.T) {
	t.Parallel()
	all := messages(parse(t, "p.go", `package p; var err = fmt.Errorf("%s is full: remove "+what+" from %q", a, b)`))
	got := unknownQuotes("| `is full: remove … from …`, `is empty` | cause |\n- `is full: delete …`\n", all)
	if want := []string{"is empty", "is full: delete …"}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}
