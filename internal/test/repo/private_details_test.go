package repo

import (
	"go/ast"
	"go/token"
	"go/types"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

const privateSuffix = "_private.go"

// byName lists the functions that reach a library's fields, methods or call stack by name.
var byName = []string{
	"FieldByName", "FieldByNameFunc", "MethodByName", "NewAt", "UnsafeAddr", "UnsafePointer", "CallersFrames", "FuncForPC",
}

// privateAccesses returns the uses of byName, and the comparisons of an error's text with a literal.
func privateAccesses(f *ast.File) (found []string) {
	for _, decl := range f.Decls {
		texts := make(map[string]bool) // the variables that hold an error's text
		matches := func(text, other ast.Expr) bool {
			name, isName := text.(*ast.Ident)
			return (readsErrorText(text) || isName && texts[name.Name]) && isLiteral(other)
		}
		for n := range ast.Preorder(decl) {
			switch n := n.(type) {
			case *ast.AssignStmt:
				if call, ok := n.Rhs[0].(*ast.CallExpr); ok && calledName(call) == "Error" {
					texts[types.ExprString(n.Lhs[0])] = true
				}
			case *ast.BinaryExpr:
				if (n.Op == token.EQL || n.Op == token.NEQ) && matches(n.X, n.Y) {
					found = append(found, n.Op.String())
				}
			case *ast.CallExpr:
				name := calledName(n)
				searches := slices.Contains([]string{"Contains", "HasPrefix", "HasSuffix"}, name) && len(n.Args) == 2
				if searches && matches(n.Args[0], n.Args[1]) || slices.Contains(byName, name) {
					found = append(found, name)
				}
			}
		}
	}
	return found
}

func calledName(call *ast.CallExpr) string {
	if selector, ok := call.Fun.(*ast.SelectorExpr); ok {
		return selector.Sel.Name
	}
	return ""
}

func readsErrorText(e ast.Expr) bool {
	for n := range ast.Preorder(e) {
		if call, ok := n.(*ast.CallExpr); ok && calledName(call) == "Error" {
			return true
		}
	}
	return false
}

func isLiteral(e ast.Expr) bool {
	literal, ok := e.(*ast.BasicLit)
	return ok && literal.Kind == token.STRING && literal.Value != `""`
}

func TestPrivateDetailsStayInNamedFiles(t *testing.T) {
	t.Parallel()
	page, err := fromRoot("docs/internals/testing.md")
	if err != nil {
		t.Fatal(err)
	}
	check := func(path string, _ fs.DirEntry, err error) error {
		name := strings.TrimPrefix(filepath.ToSlash(path), filepath.ToSlash(filepath.Clean(top))+"/")
		if err != nil || filepath.Ext(path) != ".go" || !notTests(path) || testCode.contains(name) {
			return err
		}
		if !strings.HasSuffix(name, privateSuffix) {
			for _, access := range privateAccesses(parse(t, path, nil)) {
				t.Errorf("%s depends on a private detail through %s, want that in LIBRARY%s", name, access, privateSuffix)
			}
			return nil
		}
		if _, err := os.Stat(strings.TrimSuffix(path, ".go") + "_test.go"); err != nil {
			t.Errorf("finding the test of %s: %v, want a test against the real library", name, err)
		}
		if !strings.Contains(page, "`"+name+"`") {
			t.Errorf("docs/internals/testing.md lacks %s, want a row in the table of private details", name)
		}
		return nil
	}
	for _, dir := range []string{"api", "cmd", "internal", "pkg"} {
		if err := filepath.WalkDir(filepath.Join(top, dir), check); err != nil {
			t.Fatal(err)
		}
	}
}

func TestPrivateDetailCheckDetectsAccess(t *testing.T) {
	t.Parallel()
	const source = `package p
func f() {
	v.FieldByName("x")
	strings.Contains(strings.ToLower(err.Error()), "text")
	strings.HasPrefix(err.Error(), ErrOwn.Error())
	strings.HasSuffix(name, "text")
	text := err.Error()
	_ = text == "text"
}`
	if got := strings.Join(privateAccesses(parse(t, "p.go", source)), " "); got != "FieldByName Contains ==" {
		t.Errorf("privateAccesses returned %q, want FieldByName, Contains and ==", got)
	}
}
