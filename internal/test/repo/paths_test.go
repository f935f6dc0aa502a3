package repo

import (
	"io/fs"
	"os"
	"path"
	"regexp"
	"slices"
	"strings"
	"testing"
)

var (
	// pathWord matches a relative path or a glob.
	pathWord = regexp.MustCompile(`^[\w.][\w.*/-]*$`)
	// sourceFile matches the files that a document may name without their full path.
	sourceFile = regexp.MustCompile(`[\w*]\.(go|proto|py|m?js|sh|md|yml|patch|txtar)$`)
	// packageSuffix matches what can follow a package's path: an exported name, a version or "/...".
	packageSuffix = regexp.MustCompile(`(\.[A-Z][\w.*/-]*|/v\d+\.\d+\.\d+|/\.\.\.)$`)
)

// sourceRoots lists the top-level directories that contain sources.
var sourceRoots = []string{
	".ci", ".github", "api", "bench", "clients", "cmd", "deploy", "docs", "examples", "internal", "pkg", "tools",
}

// readerFiles lists the files that the manual instructs its reader to create.
var readerFiles = []string{
	"coordd.py", "first.mjs", "first.py", "hello.go", "hello.py", "mine.go",
}

// missingPaths returns the repository paths in a document's code spans and code blocks that match
// no entry of tree.
func missingPaths(text string, tree []string) (missing []string) {
	check := func(code string, partialPaths bool) {
		for _, word := range strings.Fields(strings.Trim(code, "`")) {
			name := path.Clean(packageSuffix.ReplaceAllString(word, ""))
			if !pathWord.MatchString(name) || slices.Contains(readerFiles, name) {
				continue
			}
			root, _, nested := strings.Cut(name, "/")
			rooted := nested && slices.Contains(sourceRoots, root)
			partial := partialPaths && sourceFile.MatchString(name)
			if (rooted || partial) && !inTree(name, tree) {
				missing = append(missing, word)
			}
		}
	}
	// Scripts also name files on other hosts, so only full paths count there.
	for _, block := range blocks.FindAllString(text, -1) {
		check(block, false)
	}
	for _, span := range codes.FindAllString(blocks.ReplaceAllString(text, ""), -1) {
		check(span, true)
	}
	return missing
}

// inTree reports whether pattern matches the last elements of a path in tree.
func inTree(pattern string, tree []string) bool {
	glob := strings.ReplaceAll(regexp.QuoteMeta(pattern), `\*`, `[^/]*`)
	prefix, _, _ := strings.Cut(pattern, "*")
	suffix := regexp.MustCompile(`(^|/)` + glob + `$`)
	return slices.ContainsFunc(tree, func(name string) bool {
		return strings.Contains(name, prefix) && suffix.MatchString(name)
	})
}

// sourceTree lists the top-level files and everything below sourceRoots.
func sourceTree(t *testing.T) (tree []string) {
	t.Helper()
	err := fs.WalkDir(os.DirFS(top), ".", func(name string, d fs.DirEntry, err error) error {
		if err != nil || name == "." {
			return err
		}
		root, _, _ := strings.Cut(name, "/")
		if d.IsDir() && (!slices.Contains(sourceRoots, root) || d.Name() == "node_modules") {
			return fs.SkipDir
		}
		tree = append(tree, name)
		return nil
	})
	if err != nil {
		t.Fatalf("listing the source tree: %v", err)
	}
	return tree
}

func TestQuotedPathsExist(t *testing.T) {
	t.Parallel()
	tree := sourceTree(t)
	documents := 0
	for _, name := range tree {
		if path.Ext(name) != ".md" {
			continue
		}
		documents++
		text, err := fromRoot(name)
		if err != nil {
			t.Fatal(err)
		}
		for _, quoted := range missingPaths(text, tree) {
			// The changelog names source files that a release removed.
			if name != "CHANGELOG.md" || path.Ext(quoted) == ".md" {
				t.Errorf("%s quotes %s, which does not exist: correct the path, or extend readerFiles", name, quoted)
			}
		}
	}
	if documents < 20 {
		t.Errorf("the source tree has %d documents, want at least 20", documents)
	}
}

func TestPathCheckDetectsMissingPath(t *testing.T) {
	t.Parallel()
	tree := []string{"docs/a.md", "pkg/raft", "pkg/raft/core.go"}
	for text, want := range map[string][]string{
		"`docs/a.md`, `pkg/raft/`, `raft/core.go`, `core.go`, `pkg/*/`": nil,
		"`pkg/raft.Core`, `go test ./pkg/raft/...`, `pkg/raft/v1.2.3`":  nil,
		"`net/http`, `/etc/a.sh`, `hello.go`, `.proto`, pkg/prose":      nil,

		"`docs/b.md`":                  {"docs/b.md"},
		"`e2e/core.go`, `ore.go`":      {"e2e/core.go", "ore.go"},
		"`pkg/gone.Core`":              {"pkg/gone.Core"},
		"`pkg/*/*.sh`":                 {"pkg/*/*.sh"},
		"`go run ./cmd/gone`":          {"./cmd/gone"},
		"```sh\ncp deploy/a b.sh\n```": {"deploy/a"},
	} {
		if got := missingPaths(text, tree); !slices.Equal(got, want) {
			t.Errorf("missingPaths(%q) = %q, want %q", text, got, want)
		}
	}
}
