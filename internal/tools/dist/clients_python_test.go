package main

import (
	"os"
	"strings"
	"testing"

	"github.com/coordd/coordd/internal/test/testenv"
)

// Type checkers and packagers treat each import of the declarations as a requirement.
func TestReadPythonKeepsOpenTelemetryOptional(t *testing.T) {
	t.Parallel()
	data, err := readPython(os.DirFS("../../../clients"))
	testenv.Must(t, err)
	if data["Modules"].(map[string]string)["otel"] == "" {
		t.Error("readPython omitted the module otel, want it embedded")
	}
	for _, line := range data["Declarations"].([]string) {
		if strings.Contains(line, "opentelemetry") {
			t.Errorf("readPython declared %q, want no reference to opentelemetry", line)
		}
	}
}
