//go:build integration

package gateway_test

import (
	"os"
	"strings"
	"testing"

	"github.com/coordd/coordd/internal/daemon/config"
	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/internal/test/testenv/nodetest"
)

// TestSessionStreamEndsWithItsPermission matters because the node reads the events without NATS.
func TestSessionStreamEndsWithItsPermission(t *testing.T) {
	t.Parallel()
	cfg := withUsers(t, nodetest.SingleConfig(t, "n1"))
	r := runReady(t, cfg)
	s := stream(r, "/sessions/1/events?namespace=a", "", login("a")...).position()
	users := strings.Replace(apiUsers, "password-of-a", "password-of-a, read_only: true", 1)
	testenv.Must(t, os.WriteFile(cfg.NATSUsers, []byte(users), 0o600))
	testenv.Must(t, r.Tune(config.Tunables{LogLevel: "debug", PhiThreshold: 16}))
	s.expect("ERROR")
}
