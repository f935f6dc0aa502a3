package cli

import (
	"testing"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

func TestDurationFlagsAcceptDays(t *testing.T) {
	t.Parallel()
	checked := 0
	var visit func(*cobra.Command)
	visit = func(cmd *cobra.Command) {
		cmd.LocalFlags().VisitAll(func(f *pflag.Flag) {
			if f.Value.Set("36h") != nil || f.Value.String() != "36h0m0s" {
				return
			}
			checked++
			if err := f.Value.Set("2d12h"); err != nil || f.Value.String() != "60h0m0s" {
				t.Errorf("%s --%s: got %s, %v", cmd.CommandPath(), f.Name, f.Value, err)
			}
		})
		for _, c := range cmd.Commands() {
			visit(c)
		}
	}
	visit(newRoot())
	if checked < 25 {
		t.Errorf("found only %d duration flags", checked)
	}
}
