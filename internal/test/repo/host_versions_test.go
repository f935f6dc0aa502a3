package repo

import (
	"fmt"
	"regexp"
	"strings"
	"testing"

	"github.com/coordd/coordd/internal/test/testenv"
)

// A routine `go get -u` in an adapter would force the newest host library on every importer.
func TestAdaptersRequireDocumentedHostVersions(t *testing.T) {
	t.Parallel()
	manual, err := fromRoot("docs/reference/adapters.md")
	testenv.Must(t, err)
	versionIn := func(file, host string) string {
		text, err := fromRoot(file)
		testenv.Must(t, err)
		match := regexp.MustCompile(regexp.QuoteMeta(host) + `[ @](v\S+)`).FindStringSubmatch(text)
		if match == nil {
			t.Fatalf("%s has no version of %s, want one", file, host)
		}
		return match[1]
	}
	for host, module := range map[string]string{
		"github.com/go-co-op/gocron/v2":  "pkg/client/gocronlock",
		"github.com/go-sql-driver/mysql": "pkg/client/fencedb",
		"github.com/jackc/pgx/v5":        "pkg/client/fencedb",
		"github.com/mattn/go-sqlite3":    "pkg/client/fencedb",
		"github.com/pressly/goose/v3":    "examples/goose",
		"github.com/redis/go-redis/v9":   "pkg/client/fencedb",
		"go.opentelemetry.io/otel":       "pkg/client/otelhook",
		"k8s.io/client-go":               "pkg/client/kubelock",
		"sigs.k8s.io/controller-runtime": "examples/operator",
	} {
		oldest := versionIn(module+"/go.mod", host)
		newest := versionIn("internal/tools/test-newest.sh", host)
		if !strings.Contains(manual, fmt.Sprintf("| %s | %s |\n", oldest, newest)) {
			t.Errorf("%s requires %s %s and is also tested with %s, want the versions in docs/reference/adapters.md",
				module, host, oldest, newest)
		}
	}
}
