package cli

import (
	"context"
	"fmt"
	"os"
	"slices"
	"testing"

	"github.com/coordd/coordd/internal/config"
	"github.com/coordd/coordd/internal/daemon"
)

// runHanging is a node that is asked to stop and never does.
func runHanging() {
	signals, _ := catchSignals()
	ctx, _ := serveSignals(context.Background(), signals, daemon.New(config.Config{}, os.Stderr), nil, func() {})
	fmt.Println("running")
	<-ctx.Done()
	fmt.Println("stopping")
	select {}
}

// TestServeSIGHUPListsExistingSettings keeps the lists of settings to those that there are.
func TestServeSIGHUPListsExistingSettings(t *testing.T) {
	t.Parallel()
	names := slices.Clone(reloaded)
	for _, r := range remembered {
		names = append(names, r.names...)
	}
	for _, name := range names {
		if serveCommand().Flags().Lookup(name) == nil {
			t.Errorf("%s is no flag of serve", name)
		}
	}
}
