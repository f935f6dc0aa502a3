package cli

import (
	"context"
	"fmt"
	"os"
	"slices"
	"testing"

	"github.com/coordd/coordd/internal/daemon"
	"github.com/coordd/coordd/internal/daemon/config"
)

// runHanging simulates a node that hangs during shutdown.
func runHanging() {
	signals, _ := catchSignals()
	ctx, _ := serveSignals(context.Background(), signals, daemon.New(config.Config{}, os.Stderr), nil, func() {})
	fmt.Println("running")
	<-ctx.Done()
	fmt.Println("stopping")
	select {}
}

// TestServeSIGHUPListsExistingSettings verifies that the reload lists name only existing flags.
func TestServeSIGHUPListsExistingSettings(t *testing.T) {
	t.Parallel()
	names := slices.Clone(reloadableFlags)
	for _, r := range persistedSettings {
		names = append(names, r.names...)
	}
	for _, name := range names {
		if serveCommand().Flags().Lookup(name) == nil {
			t.Errorf("%s is not a flag of serve", name)
		}
	}
}
