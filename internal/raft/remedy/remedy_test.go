package remedy

import (
	"errors"
	"go/ast"
	"go/parser"
	"go/token"
	"io/fs"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/hashicorp/go-hclog"
)

func TestNamesTranslateBothWays(t *testing.T) {
	for _, name := range names {
		if got := ForDaemon(name.library); got != name.daemon {
			t.Errorf("ForDaemon(%q) returned %q, want %q", name.library, got, name.daemon)
		}
		if got := ForLibrary(name.daemon); got != name.library {
			t.Errorf("ForLibrary(%q) returned %q, want %q", name.daemon, got, name.library)
		}
	}
}

func TestDaemonLoggerAndErrorNameFlags(t *testing.T) {
	cause := errors.New("node.Config.Join")
	if err := DaemonError(cause); !errors.Is(err, cause) {
		t.Errorf("DaemonError returned %v, want an error that matches its cause", err)
	}
	var out strings.Builder
	log := DaemonLogger(hclog.New(&hclog.LoggerOptions{Output: &out})).Named("raft").With("node", "n1")
	log.Warn(cause.Error(), "error", cause)
	log.Error(cause.Error(), "reason", cause.Error())
	if got := strings.Count(out.String(), "--join"); got != 4 {
		t.Errorf("the log has --join %d times, want 4:\n%s", got, &out)
	}
}

// Only a text for the wire may name a flag or a command, and that text must translate completely.
func TestLibraryTextsNameNoFlags(t *testing.T) {
	wireFiles := []string{"transport/admit.go", "transport/tcp/tls.go", "raft/node/announce.go"}
	daemonName := regexp.MustCompile("--[a-z]|`coordd ")
	check := func(path string, _ fs.DirEntry, err error) error {
		isTest := strings.HasSuffix(path, "_test.go") || strings.Contains(path, "transporttest")
		if err != nil || isTest || filepath.Ext(path) != ".go" {
			return err
		}
		file, err := parser.ParseFile(token.NewFileSet(), path, nil, parser.SkipObjectResolution)
		if err != nil {
			return err
		}
		ast.Inspect(file, func(n ast.Node) bool {
			switch n := n.(type) {
			case *ast.ValueSpec:
				return n.Names[0].Name != "AdviceReplace" // a released constant, which no error prints
			case *ast.BasicLit:
				text := n.Value
				if slices.Contains(wireFiles, strings.TrimPrefix(path, "../../../pkg/")) {
					text = ForLibrary(text)
				}
				if daemonName.MatchString(text) {
					t.Errorf("%s has the text %s, want a library name from package remedy", path, text)
				}
			}
			return true
		})
		return nil
	}
	for _, dir := range []string{"../../../pkg/raft", "../../../pkg/transport"} {
		if err := filepath.WalkDir(dir, check); err != nil {
			t.Fatal(err)
		}
	}
}
