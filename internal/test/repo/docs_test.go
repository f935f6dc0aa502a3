package repo

import (
	"go/ast"
	"go/parser"
	"go/token"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

// top is the module's directory, seen from this package.
const top = "../../.."

// excerpts are the Go blocks of a text, each with the file that it says it is from.
var excerpts = regexp.MustCompile("(?ms)^(?:<!-- from (\\S+) -->\n)?```go\n(.*?)^```$")

// notFrom returns the Go blocks of a text that are not what they claim: lines of a file, one after
// the other. Indents do not count.
func notFrom(text string, read func(path string) (string, error)) (wrong []string) {
	for _, x := range excerpts.FindAllStringSubmatch(text, -1) {
		path, block := x[1], trimmed(x[2])
		source, err := read(path)
		if path == "" || err != nil || !strings.HasSuffix(path, ".go") || !strings.Contains("\n"+trimmed(source), "\n"+block) {
			wrong = append(wrong, path+":\n"+x[2])
		}
	}
	return wrong
}

func trimmed(text string) string {
	var b strings.Builder
	for line := range strings.Lines(text) {
		b.WriteString(strings.TrimSpace(line) + "\n")
	}
	return b.String()
}

func fromRoot(path string) (string, error) {
	b, err := os.ReadFile(filepath.Join(top, path))
	return string(b), err
}

// positions are those in the files that parse read.
var positions = token.NewFileSet()

// parse reads a Go file, or a source that is called so.
func parse(t *testing.T, name string, source any) *ast.File {
	t.Helper()
	f, err := parser.ParseFile(positions, name, source, parser.SkipObjectResolution)
	if err != nil {
		t.Fatal(err)
	}
	return f
}

// parsed returns the Go files of a package that are wanted, by their paths.
func parsed(t *testing.T, dir string, wanted func(path string) bool) map[string]*ast.File {
	t.Helper()
	files, err := filepath.Glob(filepath.Join(top, dir, "*.go"))
	if err != nil || len(files) == 0 {
		t.Fatalf("no Go files in %s (%v)", dir, err)
	}
	all := map[string]*ast.File{}
	for _, path := range files {
		if wanted(path) {
			all[path] = parse(t, path, nil)
		}
	}
	return all
}

func notTests(path string) bool { return !strings.HasSuffix(path, "_test.go") }

// checkExcerpts verifies that every Go block of a page is an excerpt of a compiled file, and
// returns the numbers of Go blocks and of all code blocks.
func checkExcerpts(t *testing.T, page string) (goBlocks, allBlocks int) {
	t.Helper()
	text, err := fromRoot(page)
	if err != nil {
		t.Fatal(err)
	}
	for _, w := range notFrom(text, fromRoot) {
		t.Errorf("%s: not an excerpt of %s", page, w)
	}
	return len(excerpts.FindAllString(text, -1)), strings.Count(text, "```") / 2
}

func TestDocsCheckDetectsWrongExcerpt(t *testing.T) {
	t.Parallel()
	read := func(string) (string, error) { return "package p\n\nfunc f() {\n\tg()\n\th()\n}\n", nil }
	for _, text := range []string{
		"```go\ng()\n```\n", // of no file
		"<!-- from a.go -->\n```go\nh()\ng()\n```\n",
		"<!-- from a.go -->\n```go\ng()\nh\n```\n",
		"<!-- from a.go -->\n```go\n()\n```\n",
		"<!-- from a.md -->\n```go\ng()\n```\n",
	} {
		if got := notFrom(text, read); len(got) != 1 {
			t.Errorf("%q: found %v", text, got)
		}
	}
	if got := notFrom("<!-- from a.go -->\n```go\n  g()\n  h()\n```\n", read); len(got) != 0 {
		t.Errorf("the excerpt check reported %v for a correct excerpt, want nothing", got)
	}
}

// names collects what a package exports: "Type", "Func", "Type.Method", "Type.Field".
func names(t *testing.T, dir string) map[string]bool {
	t.Helper()
	all := map[string]bool{}
	for _, f := range parsed(t, dir, notTests) {
		for _, d := range f.Decls {
			addNames(all, d)
		}
	}
	return all
}

func addNames(all map[string]bool, d ast.Decl) {
	switch d := d.(type) {
	case *ast.FuncDecl:
		name := d.Name.Name
		if d.Recv != nil {
			of := d.Recv.List[0].Type
			if p, ok := of.(*ast.StarExpr); ok {
				of = p.X
			}
			if id, ok := of.(*ast.Ident); ok {
				name = id.Name + "." + name
			}
		}
		all[name] = true
	case *ast.GenDecl:
		for _, s := range d.Specs {
			switch s := s.(type) {
			case *ast.ValueSpec:
				for _, n := range s.Names {
					all[n.Name] = true
				}
			case *ast.TypeSpec:
				all[s.Name.Name] = true
				var fields *ast.FieldList
				switch of := s.Type.(type) {
				case *ast.StructType:
					fields = of.Fields
				case *ast.InterfaceType:
					fields = of.Methods
				default:
					continue
				}
				for _, f := range fields.List {
					for _, n := range f.Names {
						all[s.Name.Name+"."+n.Name] = true
					}
				}
			}
		}
	}
}
