package daemon_test

import (
	"errors"
	"strings"
	"testing"

	"github.com/coordd/coordd/internal/daemon"
	"github.com/coordd/coordd/internal/daemon/config"
	"github.com/coordd/coordd/internal/test/testenv/nodetest"
)

func TestReloadAcceptsOnlyRuntimeSettings(t *testing.T) {
	t.Parallel()
	out := &nodetest.LogBuffer{}
	d := daemon.New(config.Config{Name: "n1", LogLevel: "error", LogFormat: "json"}, out)
	d.Logger().Info("quiet")
	if err := d.Tune(config.Tunables{LogLevel: "debug", PhiThreshold: 8}); err != nil {
		t.Fatal(err)
	}
	d.Logger().Debug("spoken")
	for setting, bad := range map[string]config.Tunables{"log-level": {LogLevel: "loud", PhiThreshold: 9}, "phi-threshold": {LogLevel: "info"},
		"metadata": {LogLevel: "info", PhiThreshold: 9, Metadata: map[string]string{"": "x"}}} {
		var c *config.Error
		if err := d.Tune(bad); !errors.As(err, &c) || c.Setting != setting {
			t.Errorf("Tune(%+v) = %v, want an error for the invalid setting", bad, err)
		}
	}
	if got := d.PhiThreshold(); got != 8 {
		t.Errorf("threshold %v", got)
	}
	if !d.Logger().IsDebug() {
		t.Error("rejected settings changed the log level")
	}
	if s := out.String(); strings.Contains(s, "quiet") || !strings.Contains(s, `"@message":"spoken"`) || !strings.Contains(s, `"node":"n1"`) {
		t.Errorf("log: %s", s)
	}
}
