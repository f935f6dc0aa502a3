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
	"internal/cli/devcluster":        {"api/coordd/v1", "internal/cli/supervise", "internal/ports", "internal/verb", "pkg/client"},
	"internal/cli":                   {"internal/health", "internal/audit", "internal/remedy", "internal/compat", "internal/service/schedule", "internal/backup", "internal/certchain", "internal/cli/supervise", "internal/cli/devcluster", "internal/rolling", "internal/memberplan", "internal/shard", "internal/verb", "internal/retry", "internal/versiongate", "internal/document", "internal/latency", "internal/ports", "internal/config", "internal/daemon", "internal/datadir", "pkg/transport/credentials", "pkg/client", "pkg/client/fence", "api/coordd/v1", "api/coordd/v1/subjects", "pkg/idgen", "internal/duration", "internal/files", "internal/flagvalue", "internal/natsconn", "internal/yamlfile", "internal/statehash"},
	"internal/daemon":                {"internal/fair", "internal/health", "internal/ports", "internal/audit", "internal/certlogin", "internal/remedy", "internal/shardgauges", "internal/verb", "internal/certchain", "internal/dialerr", "api/coordd/v1", "api/coordd/v1/subjects", "internal/config", "internal/console", "internal/datadir", "internal/files", "internal/gateway", "internal/latency", "internal/machine", "internal/natsconn", "internal/natsserver", "internal/service", "internal/usage", "pkg/metrics", "pkg/raft", "pkg/raft/node", "pkg/raft/storage", "pkg/transport", "pkg/transport/credentials", "internal/daemon/jobgauges"},
	"internal/config":                {"internal/certchain", "internal/certlogin", "internal/remedy", "internal/dns", "api/coordd/v1/subjects", "internal/files", "internal/flagvalue", "internal/gateway", "internal/natsconn", "internal/natsserver", "pkg/raft", "pkg/raft/node", "pkg/raft/storage", "pkg/transport", "pkg/transport/credentials"},
	"internal/datadir":               {"internal/service/missed", "internal/dialerr", "internal/dns", "internal/config", "internal/files", "internal/machine", "internal/versiongate", "pkg/raft", "pkg/raft/node", "pkg/raft/storage", "pkg/transport"},
	"internal/backup":                {"internal/datadir", "internal/files", "internal/machine", "pkg/raft/storage"},
	"internal/natsserver":            {"internal/fair", "internal/certlogin", "internal/ports", "internal/verb", "api/coordd/v1", "api/coordd/v1/subjects", "internal/files", "internal/natsconn", "internal/yamlfile"},
	"internal/hold":                  {"internal/retry", "internal/verb", "internal/session", "pkg/client/lease", "api/coordd/v1"},
	"internal/gateway":               {"internal/fair", "internal/audit", "internal/verb", "internal/rolling", "internal/hold", "internal/retry", "internal/session", "internal/document", "internal/memberevent", "pkg/client", "api/coordd/v1", "api/coordd/v1/subjects", "internal/duration"},
	"internal/service":               {"internal/service/missed", "internal/fair", "internal/health", "internal/audit", "internal/remedy", "internal/fenceset", "internal/verb", "internal/natsserver", "internal/versiongate", "internal/document", "internal/memberevent", "internal/ring", "internal/latency", "pkg/client/lease", "internal/machine", "internal/service/handler", "internal/service/policy", "pkg/raft/node", "pkg/raft", "pkg/transport", "api/coordd/v1", "api/coordd/v1/subjects", "pkg/idgen", "internal/statehash"},
	"internal/console":               {"internal/service", "internal/machine", "pkg/raft/node", "pkg/raft", "pkg/raft/redirect", "api/coordd/v1"},
	"internal/document":              {"internal/health", "internal/verb", "api/coordd/v1"},
	"internal/verb":                  {"api/coordd/v1", "api/coordd/v1/subjects"},
	"internal/shard":                 {},
	"internal/shardgauges":           {"internal/fair", "internal/machine", "internal/shard", "pkg/metrics"},
	"internal/shard/worker":          {"internal/shard"},
	"internal/fenceset":              {},
	"internal/remedy":                {},
	"internal/audit":                 {},
	"internal/fair":                  {},
	"internal/ring":                  {},
	"internal/latency":               {},
	"internal/machine":               {"internal/fair", "internal/shard", "internal/fenceset", "internal/ring", "pkg/locks", "pkg/idgen", "api/coordd/v1/subjects"},
	"internal/test/repo":             {},
	"internal/test/alertcheck":       {"pkg/metrics"},
	"internal/test/released":         {"internal/test/testenv"},
	"internal/test/testenv/allocs":   {},
	"internal/ports":                 {},
	"internal/test/testenv":          {"internal/verb", "internal/natsserver", "internal/ports", "internal/machine", "internal/service", "pkg/raft", "pkg/raft/node", "pkg/raft/storage", "pkg/transport", "pkg/transport/credentials"},
	"internal/duration":              {},
	"internal/flagvalue":             {"internal/duration", "internal/natsconn"},
	"internal/bootstrap":             {"pkg/raft"},
	"internal/clusterprobe":          {"pkg/raft", "pkg/transport"},
	"internal/certchain":             {},
	"internal/certlogin":             {"internal/certchain", "pkg/transport/credentials"},
	"internal/dialerr":               {},
	"internal/dns":                   {},
	"internal/yamlfile":              {},
	"internal/natsconn":              {"internal/dns", "internal/files"},
	"internal/files":                 {},
	"internal/tools/fuzz":            {},
	"internal/tools/dist":            {},
	"internal/tools/version":         {},
	"internal/test/mutation":         {},
	"internal/test/testenv/nodetest": {"api/coordd/v1", "api/coordd/v1/subjects", "internal/config", "internal/daemon", "internal/datadir", "internal/gateway", "internal/test/testenv", "internal/verb", "pkg/client"},
	"internal/test/testenv/crash":    {"internal/test/testenv"},
	"internal/test/testenv/dnstest":  {"internal/test/testenv"},
	"internal/test/testenv/natstest": {"internal/test/testenv"},
	"internal/test/e2e":              {"pkg/client", "api/coordd/v1"},
	"api/coordd/v1":                  {},
	"api/coordd/v1/subjects":         {},
	"pkg/raft":                       {"pkg/raft/quorum", "pkg/raft/tracker"},
	"pkg/raft/quorum":                {},
	"pkg/raft/tracker":               {"pkg/raft/quorum"},
	"pkg/raft/storage":               {"pkg/raft", "pkg/raft/storage/ledger", "internal/files"},
	"pkg/raft/storage/ledger":        {"pkg/raft", "pkg/raft/storage"},
	"pkg/raft/pipeline":              {"pkg/raft", "pkg/raft/storage"},
	"internal/rolling":               {"internal/shard", "api/coordd/v1", "internal/retry", "internal/verb", "pkg/client"},
	"internal/compat":                {},
	"internal/retry":                 {"internal/verb", "api/coordd/v1"},
	"internal/session":               {"internal/fenceset", "pkg/client/lease", "api/coordd/v1"},
	"internal/memberevent":           {"api/coordd/v1"},
	"internal/health":                {"api/coordd/v1"},
	"internal/memberplan":            {},
	"internal/test/sim":              {"internal/fair", "internal/shard", "internal/shard/worker", "internal/fenceset", "internal/bootstrap", "internal/versiongate", "internal/hold", "internal/session", "api/coordd/v1", "pkg/raft", "pkg/idgen", "pkg/raft/storage", "pkg/raft/pipeline", "internal/machine", "internal/service/policy", "pkg/client/lease", "pkg/client/fence", "pkg/raft/storage/ledger", "pkg/transport", "internal/statehash"},
	"internal/statehash":             {"pkg/raft"},
	"internal/versiongate":           {"pkg/raft"},
	"pkg/raft/node":                  {"internal/remedy", "internal/clusterprobe", "internal/bootstrap", "internal/dns", "internal/memberplan", "internal/versiongate", "pkg/raft", "pkg/raft/storage", "pkg/raft/pipeline", "pkg/transport"},
	"pkg/raft/redirect":              {},
	"pkg/transport":                  {"internal/remedy", "internal/clusterprobe", "internal/dialerr", "internal/dns", "pkg/raft", "pkg/transport/credentials"},
	"pkg/server":                     {"internal/config", "internal/daemon", "internal/flagvalue", "pkg/client", "pkg/transport"},
	"pkg/locks":                      {},
	"pkg/idgen":                      {"pkg/idgen/ff1"},
	"pkg/idgen/ff1":                  {},
	"pkg/idgen/alloc":                {"pkg/idgen"},
	"pkg/client":                     {"internal/health", "internal/compat", "internal/fenceset", "internal/shard", "internal/shard/worker", "internal/verb", "internal/memberevent", "internal/retry", "internal/session", "pkg/client/lease", "pkg/client/fence", "api/coordd/v1", "api/coordd/v1/subjects", "pkg/idgen", "pkg/idgen/alloc", "internal/natsconn"},
	"pkg/client/coorddtest":          {"internal/verb", "pkg/client", "pkg/client/lease", "api/coordd/v1", "api/coordd/v1/subjects", "internal/service", "internal/machine", "pkg/raft/node", "pkg/raft"},
	"examples":                       {"pkg/raft", "pkg/raft/node", "pkg/raft/redirect", "pkg/raft/storage", "pkg/transport", "pkg/transport/credentials"},
	"internal/usage":                 {"internal/fair", "internal/machine"},
	"pkg/metrics":                    {"internal/verb", "pkg/raft/node", "pkg/raft", "pkg/raft/storage", "pkg/transport", "api/coordd/v1", "internal/statehash"},

	"pkg/transport/credentials":    {"internal/certchain", "internal/files"},
	"pkg/transport/internal/wires": {"pkg/raft", "pkg/transport", "pkg/transport/credentials", "pkg/transport/transporttest"},
	"pkg/transport/transporttest":  {"internal/test/testenv", "pkg/raft", "pkg/transport", "pkg/transport/credentials"},

	"internal/service/handler":    {"internal/service/missed", "internal/fair", "internal/shard", "internal/verb", "internal/document", "internal/machine", "internal/ring", "internal/service/policy", "internal/service/schedule", "api/coordd/v1", "api/coordd/v1/subjects", "pkg/idgen"},
	"internal/service/schedule":   {},
	"internal/daemon/jobgauges":   {"internal/machine", "pkg/metrics"},
	"internal/test/sim/jobstates": {"api/coordd/v1", "internal/daemon/jobgauges", "internal/machine", "internal/service/handler", "internal/service/missed", "internal/test/alertcheck", "internal/verb", "pkg/idgen", "pkg/metrics"},
	"internal/service/missed":     {"internal/machine", "internal/service/schedule"},
	"internal/service/policy":     {"internal/fair", "internal/fenceset", "internal/machine", "pkg/raft", "pkg/idgen"},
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
