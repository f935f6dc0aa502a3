package repo

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestDashboardsShowNoMissingMetricAsZero(t *testing.T) {
	t.Parallel()
	files, err := filepath.Glob("../../../deploy/compose/grafana/dashboards/*.json")
	if err != nil || len(files) == 0 {
		t.Fatalf("Glob returned %v, %v, want the dashboards", files, err)
	}
	for _, file := range files {
		text, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		if strings.Contains(string(text), "vector(0)") {
			t.Errorf("%s has a query with vector(0), want the panel option noValue", filepath.Base(file))
		}
	}
}
