package repo

import (
	"go/ast"
	"go/types"
	"slices"
	"strings"
	"testing"
)

// ownServeCommands lists the test files that may assemble a `serve` command line, with the reasons.
var ownServeCommands = map[string]string{
	"internal/test/testenv/node.go":                  "is the harness",
	"internal/cli/exit_test.go":                      "checks the exit codes of command lines that start no node",
	"internal/cli/serve_linux_test.go":               "checks that serve rejects a closed --parent-fd",
	"internal/cli/serve_restart_integration_test.go": "needs every setting in the configuration file",
}

// assemblesServe reports whether a file passes the literal "serve" to os/exec, or lists that literal
// before a flag. It does not see a command inside a shell script.
func assemblesServe(f *ast.File) bool {
	for n := range ast.Preorder(f) {
		var list []ast.Expr
		executes := false
		switch n := n.(type) {
		case *ast.CallExpr:
			list = n.Args
			executes = strings.HasPrefix(types.ExprString(n.Fun), "exec.Command")
		case *ast.CompositeLit:
			list = n.Elts
		}
		i := slices.IndexFunc(list, func(e ast.Expr) bool { return literal(e) == `"serve"` })
		isFlag := func(e ast.Expr) bool { return strings.HasPrefix(literal(e), `"--`) }
		if i >= 0 && (executes || slices.ContainsFunc(list[i:], isFlag)) {
			return true
		}
	}
	return false
}

// literal returns the source of a literal, or "" for any other expression.
func literal(e ast.Expr) string {
	if l, ok := e.(*ast.BasicLit); ok {
		return l.Value
	}
	return ""
}

func TestHarnessStartsEveryNode(t *testing.T) {
	t.Parallel()
	var found []string
	for _, name := range sourceTree(t) {
		isTest := !notTests(name) || strings.HasPrefix(name, "internal/test/") && strings.HasSuffix(name, ".go")
		if !isTest || strings.HasPrefix(name, "bench/") || !assemblesServe(parse(t, top+"/"+name, nil)) {
			continue
		}
		found = append(found, name)
		if ownServeCommands[name] == "" {
			t.Errorf("%s assembles a serve command, want testenv.Member or testenv.Node", name)
		}
	}
	for name := range ownServeCommands {
		if !slices.Contains(found, name) {
			t.Errorf("%s assembles no serve command, want its entry removed from ownServeCommands", name)
		}
	}
}

func TestHarnessCheckFindsServeCommands(t *testing.T) {
	t.Parallel()
	for expression, want := range map[string]bool{
		`exec.Command(bin, "serve")`:                  true,
		`exec.CommandContext(ctx, bin, "serve", arg)`: true,
		`[]string{"serve", "--name", name}`:           true,
		`run(t, "serve", name, "--insecure")`:         true,
		`helpOf(t, "serve")`:                          false,
		`[]string{"serve", "dev"}`:                    false,
		`exec.Command(bin, "status", "--watch")`:      false,
	} {
		if got := assemblesServe(parse(t, "example.go", "package p; var _ = "+expression)); got != want {
			t.Errorf("assemblesServe(%s) returned %v, want %v", expression, got, want)
		}
	}
}
