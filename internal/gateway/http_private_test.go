package gateway

import (
	"net/http"
	"strings"
	"testing"

	"github.com/hashicorp/go-hclog"

	"github.com/coordd/coordd/internal/test/testenv"
)

func TestHTTPServerHasShutdownFlag(t *testing.T) {
	t.Parallel()
	servers := newHTTPServers(hclog.NewNullLogger(), shutdownField)
	server := new(http.Server)
	before := servers.isShuttingDown(server)
	testenv.Must(t, server.Shutdown(t.Context()))
	if after := servers.isShuttingDown(server); before || !after {
		t.Errorf("isShuttingDown returned %t before Shutdown and %t after, want false and true; "+
			"update shutdownField in http_private.go", before, after)
	}
}

func TestMissingShutdownFlagLogsOneWarning(t *testing.T) {
	t.Parallel()
	for _, name := range []string{"renamed", "Addr"} {
		var out strings.Builder
		servers := newHTTPServers(hclog.New(&hclog.LoggerOptions{Output: &out}), name)
		if servers.isShuttingDown(new(http.Server)) || strings.Count(out.String(), "[WARN]") != 1 {
			t.Errorf("the field %s caused the log %q, want one warning and no shutdown", name, out.String())
		}
	}
}
