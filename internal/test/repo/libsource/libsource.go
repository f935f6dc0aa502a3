package libsource

import (
	"encoding/json"
	"go/ast"
	"go/parser"
	"go/token"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
)

// Files returns the syntax trees of a package by file name, without its tests.
func Files(t testing.TB, importPath string) map[string]*ast.File {
	t.Helper()
	listed, err := exec.Command("go", "list", "-json=Dir,GoFiles", importPath).Output()
	if err != nil {
		t.Fatalf("failed to list %s: %v", importPath, err)
	}
	var pkg struct {
		Dir     string
		GoFiles []string
	}
	if err := json.Unmarshal(listed, &pkg); err != nil {
		t.Fatalf("failed to decode the files of %s: %v", importPath, err)
	}
	files := map[string]*ast.File{}
	for _, name := range pkg.GoFiles {
		path := filepath.Join(pkg.Dir, name)
		files[name], err = parser.ParseFile(token.NewFileSet(), path, nil, parser.SkipObjectResolution)
		if err != nil {
			t.Fatalf("failed to parse %s: %v", importPath, err)
		}
	}
	return files
}

// Strings returns the string literals of a package.
func Strings(t testing.TB, importPath string) (all []string) {
	t.Helper()
	for _, file := range Files(t, importPath) {
		for n := range ast.Preorder(file) {
			if literal, ok := n.(*ast.BasicLit); ok && literal.Kind == token.STRING {
				all = append(all, Text(literal))
			}
		}
	}
	return all
}

// WantPrefixes fails the test unless each text starts a string literal of the package. file names
// the product file that depends on the texts.
func WantPrefixes(t testing.TB, importPath, file string, texts ...string) {
	t.Helper()
	all := Strings(t, importPath)
	for _, text := range texts {
		if !slices.ContainsFunc(all, func(s string) bool { return strings.HasPrefix(s, text) }) {
			t.Errorf("%s has no message that starts with %q, want one; update %s", importPath, text, file)
		}
	}
}

// Text returns the value of a possibly concatenated string literal, or "" for other expressions.
func Text(e ast.Expr) string {
	switch e := e.(type) {
	case *ast.BinaryExpr:
		return Text(e.X) + Text(e.Y)
	case *ast.BasicLit:
		if text, err := strconv.Unquote(e.Value); err == nil {
			return text
		}
	}
	return ""
}
