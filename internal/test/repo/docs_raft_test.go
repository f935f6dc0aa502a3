package repo

import (
	"path/filepath"
	"regexp"
	"slices"
	"testing"
)

func TestDocsRaftExcerptsAreCompiled(t *testing.T) {
	t.Parallel()
	if n, all := checkExcerpts(t, "docs/internals/raft.md"); n < 5 || n != all {
		t.Errorf("%d of %d code blocks are Go; want all, and at least 5", n, all)
	}
}

// quoted matches `pkg.Name` and `Type.Name` in inline code.
var quoted = regexp.MustCompile("`([A-Za-z]+)\\.([A-Z][A-Za-z]*)")

func TestDocsNamesExist(t *testing.T) {
	t.Parallel()
	text, err := fromRoot("docs/internals/raft.md")
	if err != nil {
		t.Fatal(err)
	}
	packages := map[string]map[string]bool{}
	for _, dir := range []string{"pkg/raft", "pkg/raft/node", "pkg/raft/node/chunked", "pkg/raft/node/dispatch", "pkg/raft/node/failure", "pkg/raft/redirect", "pkg/raft/storage", "pkg/raft/storage/storagetest",
		"pkg/raft/storage/badgerlog", "pkg/raft/storage/snapstore",
		"pkg/transport", "pkg/transport/credentials", "pkg/transport/transporttest", "pkg/transport/tcp"} {
		packages[filepath.Base(dir)] = names(t, dir)
	}
	exists := func(of, name string) bool {
		if p := packages[of]; p != nil {
			return p[name]
		}
		return packages["node"][of+"."+name] || packages["raft"][of+"."+name]
	}
	found := quoted.FindAllStringSubmatch(text, -1)
	if len(found) < 70 {
		t.Errorf("only %d names", len(found))
	}
	for _, n := range found {
		if !slices.Contains([]string{"n", "r"}, n[1]) && !exists(n[1], n[2]) {
			t.Errorf("%s.%s does not exist", n[1], n[2])
		}
	}
	for _, wrong := range [][2]string{{"Node", "Proposes"}, {"node", "Node.Propose2"}, {"raft", "Propose"}, {"Nodes", "Propose"}} {
		if exists(wrong[0], wrong[1]) {
			t.Errorf("%v is reported to exist", wrong)
		}
	}
}
