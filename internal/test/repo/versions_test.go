package repo

import (
	"go/ast"
	"path/filepath"
	"regexp"
	"slices"
	"testing"

	"github.com/google/go-cmp/cmp"
)

// currentVersionUsers are the files that may depend on the formats of the current release.
var currentVersionUsers = []string{
	// These files state what the binary supports.
	"internal/daemon/datadir/new_cluster.go", "internal/daemon/raft.go", "internal/protocol/callopt/options.go",
	"internal/service/peer_request.go", "internal/service/snapshot_save.go",
	// These files bound a codec.
	"internal/machine/command_codec.go", "internal/machine/job_record.go", "internal/machine/snapshot_blocks.go",
	// These files finish an upgrade, or report the finish.
	"internal/machine/scaling/world.go", "internal/protocol/document/status.go", "internal/service/policy/upgrade.go",
	"internal/service/upgrade_finish.go", "pkg/client/operator_upgrade.go",
}

func usesCurrentVersion(f *ast.File) (uses bool) {
	isAlias := func(name string) bool { return name == "CommandVersion" || name == "SnapshotVersion" }
	ast.Inspect(f, func(n ast.Node) bool {
		switch n := n.(type) {
		case *ast.ValueSpec:
			return !isAlias(n.Names[0].Name)
		case *ast.Ident:
			uses = uses || f.Name.Name == "machine" && isAlias(n.Name)
		case *ast.SelectorExpr:
			if pkg, ok := n.X.(*ast.Ident); ok {
				isCurrent := n.Sel.Name == "Current" || n.Sel.Name == "CurrentSnapshot"
				uses = uses || pkg.Name == "version" && isCurrent || pkg.Name == "machine" && isAlias(n.Sel.Name)
			}
		}
		return true
	})
	return uses
}

// A rule that depends on the current version changes the meaning of stored data at the next release.
func TestRulesUseFrozenVersions(t *testing.T) {
	t.Parallel()
	product := regexp.MustCompile(`^(cmd|internal|pkg)/.*\.go$`)
	var users []string
	for _, path := range sourceTree(t) {
		isProduct := product.MatchString(path) && notTests(path) && !testCode.contains(path)
		if isProduct && usesCurrentVersion(parse(t, filepath.Join(top, path), nil)) {
			users = append(users, path)
		}
	}
	slices.Sort(users)
	if diff := cmp.Diff(slices.Sorted(slices.Values(currentVersionUsers)), users); diff != "" {
		t.Errorf("other files use the current version, want a constant such as version.V050 (-allowed +found):\n%s", diff)
	}
}
