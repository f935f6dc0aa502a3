package repo

import (
	"encoding/json"
	"errors"
	"io"
	"os/exec"
	"slices"
	"strings"
	"testing"
)

const module = "github.com/coordd/coordd"

// allowedImports lists the other layers that each layer may import (tests excepted). A package
// belongs to the layer with the longest matching path.
var allowedImports = map[string][]string{
	"cmd/coordd":                     {"internal/cli"},
	"internal/cli/supervise":         {},
	"internal/cli/devcluster":        {"api/coordd/v1", "internal/cli/supervise", "internal/ports", "internal/protocol/verb", "pkg/client"},
	"internal/cli":                   {"internal/protocol/health", "internal/audit", "internal/raft/remedy", "internal/protocol/compat", "internal/service/schedule", "internal/cli/backup", "internal/base/certchain", "internal/cli/supervise", "internal/cli/devcluster", "internal/gateway/rolling", "internal/raft/memberplan", "internal/protocol/shard", "internal/protocol/verb", "internal/protocol/retry", "internal/raft/versiongate", "internal/protocol/document", "internal/base/latency", "internal/ports", "internal/daemon/config", "internal/daemon", "internal/daemon/datadir", "pkg/transport/credentials", "pkg/client", "pkg/client/fence", "api/coordd/v1", "api/coordd/v1/subjects", "pkg/idgen", "internal/base/duration", "internal/base/files", "internal/daemon/flagvalue", "internal/protocol/natsconn", "internal/base/yamlfile", "internal/raft/statehash"},
	"internal/daemon":                {"internal/base/fair", "internal/protocol/health", "internal/ports", "internal/audit", "internal/natsserver/certlogin", "internal/raft/remedy", "internal/daemon/shardgauges", "internal/protocol/verb", "internal/base/certchain", "internal/base/dialerr", "api/coordd/v1", "api/coordd/v1/subjects", "internal/daemon/config", "internal/daemon/console", "internal/daemon/datadir", "internal/base/files", "internal/gateway", "internal/base/latency", "internal/machine", "internal/protocol/natsconn", "internal/natsserver", "internal/service", "internal/daemon/usage", "pkg/metrics", "pkg/raft", "pkg/raft/node", "pkg/raft/storage", "pkg/transport", "pkg/transport/credentials", "internal/daemon/jobgauges"},
	"internal/daemon/config":         {"internal/base/certchain", "internal/natsserver/certlogin", "internal/raft/remedy", "internal/base/dns", "api/coordd/v1/subjects", "internal/base/files", "internal/daemon/flagvalue", "internal/gateway", "internal/protocol/natsconn", "internal/natsserver", "pkg/raft", "pkg/raft/node", "pkg/raft/storage", "pkg/transport", "pkg/transport/credentials"},
	"internal/daemon/datadir":        {"internal/service/missed", "internal/base/dialerr", "internal/base/dns", "internal/daemon/config", "internal/base/files", "internal/machine", "internal/raft/versiongate", "pkg/raft", "pkg/raft/node", "pkg/raft/storage", "pkg/transport"},
	"internal/cli/backup":            {"internal/daemon/datadir", "internal/base/files", "internal/machine", "pkg/raft/storage"},
	"internal/natsserver":            {"internal/base/fair", "internal/natsserver/certlogin", "internal/ports", "internal/protocol/verb", "api/coordd/v1", "api/coordd/v1/subjects", "internal/base/files", "internal/protocol/natsconn", "internal/base/yamlfile"},
	"internal/gateway/hold":          {"internal/protocol/retry", "internal/protocol/verb", "internal/protocol/session", "pkg/client/lease", "api/coordd/v1"},
	"internal/gateway":               {"internal/base/fair", "internal/audit", "internal/protocol/verb", "internal/gateway/rolling", "internal/gateway/hold", "internal/protocol/retry", "internal/protocol/session", "internal/protocol/document", "internal/protocol/memberevent", "pkg/client", "api/coordd/v1", "api/coordd/v1/subjects", "internal/base/duration"},
	"internal/service":               {"internal/service/missed", "internal/base/fair", "internal/protocol/health", "internal/audit", "internal/raft/remedy", "internal/protocol/fenceset", "internal/protocol/verb", "internal/natsserver", "internal/raft/versiongate", "internal/protocol/document", "internal/protocol/memberevent", "internal/machine/ring", "internal/base/latency", "pkg/client/lease", "internal/machine", "internal/service/handler", "internal/service/policy", "pkg/raft/node", "pkg/raft", "pkg/transport", "api/coordd/v1", "api/coordd/v1/subjects", "pkg/idgen", "internal/raft/statehash"},
	"internal/daemon/console":        {"internal/service", "internal/machine", "pkg/raft/node", "pkg/raft", "pkg/raft/redirect", "api/coordd/v1"},
	"internal/protocol/document":     {"internal/protocol/health", "internal/protocol/verb", "api/coordd/v1"},
	"internal/protocol/verb":         {"api/coordd/v1", "api/coordd/v1/subjects"},
	"internal/protocol/shard":        {},
	"internal/daemon/shardgauges":    {"internal/base/fair", "internal/machine", "internal/protocol/shard", "pkg/metrics"},
	"internal/protocol/shard/worker": {"internal/protocol/shard"},
	"internal/protocol/fenceset":     {},
	"internal/raft/remedy":           {},
	"internal/audit":                 {},
	"internal/base/fair":             {},
	"internal/machine/ring":          {},
	"internal/base/latency":          {},
	"internal/machine":               {"internal/base/fair", "internal/protocol/shard", "internal/protocol/fenceset", "internal/machine/ring", "pkg/locks", "pkg/idgen", "api/coordd/v1/subjects"},
	"internal/test/repo":             {},
	"internal/test/alertcheck":       {"pkg/metrics"},
	"internal/test/released":         {"internal/test/testenv"},
	"internal/test/testenv/allocs":   {},
	"internal/ports":                 {},
	"internal/test/testenv":          {"internal/protocol/verb", "internal/natsserver", "internal/ports", "internal/machine", "internal/service", "pkg/raft", "pkg/raft/node", "pkg/raft/storage", "pkg/transport", "pkg/transport/credentials"},
	"internal/base/duration":         {},
	"internal/daemon/flagvalue":      {"internal/base/duration", "internal/protocol/natsconn"},
	"internal/raft/bootstrap":        {"pkg/raft"},
	"internal/raft/clusterprobe":     {"pkg/raft", "pkg/transport"},
	"internal/base/certchain":        {},
	"internal/natsserver/certlogin":  {"internal/base/certchain", "pkg/transport/credentials"},
	"internal/base/dialerr":          {},
	"internal/base/dns":              {},
	"internal/base/yamlfile":         {},
	"internal/protocol/natsconn":     {"internal/base/dns", "internal/base/files"},
	"internal/base/files":            {},
	"internal/tools/fuzz":            {},
	"internal/tools/dist":            {},
	"internal/tools/version":         {},
	"internal/test/mutation":         {},
	"internal/test/testenv/nodetest": {"api/coordd/v1", "api/coordd/v1/subjects", "internal/daemon/config", "internal/daemon", "internal/daemon/datadir", "internal/gateway", "internal/test/testenv", "internal/protocol/verb", "pkg/client"},
	"internal/test/testenv/crash":    {"internal/test/testenv"},
	"internal/test/testenv/dnstest":  {"internal/test/testenv"},
	"internal/test/testenv/natstest": {"internal/test/testenv"},
	"internal/test/e2e":              {"pkg/client", "api/coordd/v1"},
	"api/coordd/v1":                  {},
	"api/coordd/v1/subjects":         {},
	"pkg/raft":                       {"pkg/raft/quorum", "pkg/raft/tracker"},
	"pkg/raft/quorum":                {},
	"pkg/raft/tracker":               {"pkg/raft/quorum"},
	"pkg/raft/storage":               {"pkg/raft", "pkg/raft/storage/ledger", "internal/base/files"},
	"pkg/raft/storage/ledger":        {"pkg/raft", "pkg/raft/storage"},
	"pkg/raft/pipeline":              {"pkg/raft", "pkg/raft/storage"},
	"internal/gateway/rolling":       {"internal/protocol/shard", "api/coordd/v1", "internal/protocol/retry", "internal/protocol/verb", "pkg/client"},
	"internal/protocol/compat":       {},
	"internal/protocol/retry":        {"internal/protocol/verb", "api/coordd/v1"},
	"internal/protocol/session":      {"internal/protocol/fenceset", "pkg/client/lease", "api/coordd/v1"},
	"internal/protocol/memberevent":  {"api/coordd/v1"},
	"internal/protocol/health":       {"api/coordd/v1"},
	"internal/raft/memberplan":       {},
	"internal/test/sim":              {"internal/base/fair", "internal/protocol/shard", "internal/protocol/shard/worker", "internal/protocol/fenceset", "internal/raft/bootstrap", "internal/raft/versiongate", "internal/gateway/hold", "internal/protocol/session", "api/coordd/v1", "pkg/raft", "pkg/idgen", "pkg/raft/storage", "pkg/raft/pipeline", "internal/machine", "internal/service/policy", "pkg/client/lease", "pkg/client/fence", "pkg/raft/storage/ledger", "pkg/transport", "internal/raft/statehash"},
	"internal/raft/statehash":        {"pkg/raft"},
	"internal/raft/versiongate":      {"pkg/raft"},
	"pkg/raft/node":                  {"internal/raft/remedy", "internal/raft/clusterprobe", "internal/raft/bootstrap", "internal/base/dns", "internal/raft/memberplan", "internal/raft/versiongate", "pkg/raft", "pkg/raft/storage", "pkg/raft/pipeline", "pkg/transport"},
	"pkg/raft/redirect":              {},
	"pkg/transport":                  {"internal/raft/remedy", "internal/raft/clusterprobe", "internal/base/dialerr", "internal/base/dns", "pkg/raft", "pkg/transport/credentials"},
	"pkg/server":                     {"internal/daemon/config", "internal/daemon", "internal/daemon/flagvalue", "pkg/client", "pkg/transport"},
	"pkg/locks":                      {},
	"pkg/idgen":                      {"pkg/idgen/ff1"},
	"pkg/idgen/ff1":                  {},
	"pkg/idgen/alloc":                {"pkg/idgen"},
	"pkg/client":                     {"internal/protocol/health", "internal/protocol/compat", "internal/protocol/fenceset", "internal/protocol/shard", "internal/protocol/shard/worker", "internal/protocol/verb", "internal/protocol/memberevent", "internal/protocol/retry", "internal/protocol/session", "pkg/client/lease", "pkg/client/fence", "api/coordd/v1", "api/coordd/v1/subjects", "pkg/idgen", "pkg/idgen/alloc", "internal/protocol/natsconn"},
	"pkg/client/coorddtest":          {"internal/protocol/verb", "pkg/client", "pkg/client/lease", "api/coordd/v1", "api/coordd/v1/subjects", "internal/service", "internal/machine", "pkg/raft/node", "pkg/raft"},
	"examples":                       {"pkg/raft", "pkg/raft/node", "pkg/raft/redirect", "pkg/raft/storage", "pkg/transport", "pkg/transport/credentials"},
	"internal/daemon/usage":          {"internal/base/fair", "internal/machine"},
	"pkg/metrics":                    {"internal/protocol/verb", "pkg/raft/node", "pkg/raft", "pkg/raft/storage", "pkg/transport", "api/coordd/v1", "internal/raft/statehash"},

	"pkg/transport/credentials":    {"internal/base/certchain", "internal/base/files"},
	"pkg/transport/internal/wires": {"pkg/raft", "pkg/transport", "pkg/transport/credentials", "pkg/transport/transporttest"},
	"pkg/transport/transporttest":  {"internal/test/testenv", "pkg/raft", "pkg/transport", "pkg/transport/credentials"},

	"internal/service/handler":    {"internal/service/missed", "internal/base/fair", "internal/protocol/shard", "internal/protocol/verb", "internal/protocol/document", "internal/machine", "internal/machine/ring", "internal/service/policy", "internal/service/schedule", "api/coordd/v1", "api/coordd/v1/subjects", "pkg/idgen"},
	"internal/service/schedule":   {},
	"internal/daemon/jobgauges":   {"internal/machine", "pkg/metrics"},
	"internal/test/sim/jobstates": {"api/coordd/v1", "internal/daemon/jobgauges", "internal/machine", "internal/service/handler", "internal/service/missed", "internal/test/alertcheck", "internal/protocol/verb", "pkg/idgen", "pkg/metrics"},
	"internal/service/missed":     {"internal/machine", "internal/service/schedule"},
	"internal/service/policy":     {"internal/base/fair", "internal/protocol/fenceset", "internal/machine", "pkg/raft", "pkg/idgen"},
	"pkg/client/lease":            {},
	"pkg/client/fence":            {},
	"examples/locks":              {"pkg/client", "pkg/client/fence", "pkg/client/coorddtest"},
	"examples/service":            {"pkg/client", "pkg/client/fence"},
}

type listedPackage struct {
	ImportPath, Dir  string
	GoFiles, Imports []string
}

func packages(t *testing.T) []listedPackage {
	t.Helper()
	cmd := exec.Command("go", "list", "-json=ImportPath,Dir,GoFiles,Imports", module+"/...")
	out, err := cmd.Output()
	if err != nil {
		var ee *exec.ExitError
		if errors.As(err, &ee) {
			t.Fatalf("go list: %v\n%s", err, ee.Stderr)
		}
		t.Fatalf("go list: %v", err)
	}
	var all []listedPackage
	for d := json.NewDecoder(strings.NewReader(string(out))); ; {
		var p listedPackage
		if err := d.Decode(&p); errors.Is(err, io.EOF) {
			return all
		} else if err != nil {
			t.Fatal(err)
		}
		all = append(all, p)
	}
}

// layerOf returns the layer of a project package, or "" if the package has none.
func layerOf(path string) string {
	path = strings.TrimPrefix(path, module+"/")
	best := ""
	for r := range allowedImports {
		if (path == r || strings.HasPrefix(path, r+"/")) && len(r) > len(best) {
			best = r
		}
	}
	return best
}

// forbiddenImports describes every forbidden import and every package without a layer.
func forbiddenImports(pkgs []listedPackage) (violations []string) {
	for _, p := range pkgs {
		from := layerOf(p.ImportPath)
		if from == "" {
			violations = append(violations, p.ImportPath+" belongs to no layer")
			continue
		}
		for _, imp := range p.Imports {
			if !strings.HasPrefix(imp, module+"/") {
				continue
			}
			to := layerOf(imp)
			if to != from && !slices.Contains(allowedImports[from], to) {
				violations = append(violations, p.ImportPath+" must not import "+imp)
			}
		}
	}
	return violations
}

func TestImportsFollowLayers(t *testing.T) {
	t.Parallel()
	pkgs := packages(t)
	if len(pkgs) < 15 {
		t.Fatalf("go list returned %d packages, want at least 15", len(pkgs))
	}
	for _, w := range forbiddenImports(pkgs) {
		t.Errorf("%s: change the code, or allowedImports in this test", w)
	}
}

func TestImportCheckDetectsViolation(t *testing.T) {
	t.Parallel()
	for _, p := range []listedPackage{
		{ImportPath: module + "/pkg/raft", Imports: []string{module + "/pkg/raft/node"}},
		{ImportPath: module + "/pkg/locks", Imports: []string{module + "/pkg/idgen"}},
		{ImportPath: module + "/pkg/client", Imports: []string{module + "/internal/machine"}},
		{ImportPath: module + "/pkg/transport/tcp", Imports: []string{module + "/pkg/raft/node"}},
		{ImportPath: module + "/elsewhere"},
	} {
		if got := forbiddenImports([]listedPackage{p}); len(got) != 1 {
			t.Errorf("forbiddenImports(%v) = %q, want one violation", p, got)
		}
	}
	ok := listedPackage{ImportPath: module + "/pkg/raft/storage/badgerlog", Imports: []string{module + "/pkg/raft", module + "/pkg/raft/storage", "os"}}
	if got := forbiddenImports([]listedPackage{ok}); len(got) != 0 {
		t.Errorf("forbiddenImports(%v) = %q, want no violation", ok, got)
	}
}
