package config

import (
	"fmt"
	"slices"

	"github.com/spf13/pflag"

	"github.com/coordd/coordd/internal/base/scalar"
	"github.com/coordd/coordd/internal/daemon/flagvalue"
)

// plausibleCompactionBytes is the size below which a number without a unit was probably meant as MiB.
const plausibleCompactionBytes = 64 << 10

// likelyMistakes returns a warning for each value that is valid but probably not intended.
func (flags *Flags) likelyMistakes() (warnings []string) {
	cfg := flags.Config
	flags.set.VisitAll(func(f *pflag.Flag) {
		// checkShellSyntax handles the paths of the node, and the command line handles --config.
		isPath := f.Name == "data-dir" || f.Name == "config" ||
			slices.ContainsFunc(cfg.inputPaths(), func(path pathSetting) bool { return path.name == f.Name })
		if !isPath && slices.ContainsFunc(flagvalue.Texts(f), scalar.MayHaveVariable) {
			warnings = append(warnings, scalar.VariableWarning("the value of --"+f.Name))
		}
	})
	if n := cfg.CompactionBytes; n < plausibleCompactionBytes && !flags.compactionBytes.HasUnit() {
		warnings = append(warnings, fmt.Sprintf("--compaction-bytes is only %d bytes, so the node takes snapshots "+
			"almost constantly: a number without a unit counts bytes; write %dMiB for mebibytes", n, n))
	}
	return warnings
}
