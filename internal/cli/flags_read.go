package cli

import (
	"github.com/spf13/cobra"

	"github.com/coordd/coordd/internal/protocol/verb"
)

// readFlags select which node serves a read. The zero value reads from the leader.
type readFlags struct {
	stale, anyNode bool
	minIndex       uint64
}

func (f *readFlags) add(cmd *cobra.Command) {
	cmd.Flags().BoolVar(&f.anyNode, "any-node", false,
		"allow a follower to serve the read; the result is still linearizable")
	cmd.Flags().Uint64Var(&f.minIndex, "min-index", 0, "read from any node that has applied this log `index`, "+
		"for example from an earlier response; later writes may be missing")
	commandLineOnly(cmd.Flags(), "min-index")
}

// addWithStale is like add, for reads that can also be served without a leader.
func (f *readFlags) addWithStale(cmd *cobra.Command) {
	f.add(cmd)
	f.addStale(cmd)
}

// addStale adds only --stale, for reads that followers do not serve linearizably.
func (f *readFlags) addStale(cmd *cobra.Command) {
	cmd.Flags().BoolVar(&f.stale, "stale", false,
		"read from any node, even without a leader; the reported index and age show how stale the result is")
}

func (f *readFlags) check() error {
	if f.stale && f.minIndex != 0 {
		return usagef("--stale cannot be combined with --min-index")
	}
	return nil
}

// verb returns the variant of the read verb v that the flags select.
func (f *readFlags) verb(v *verb.Spec) *verb.Spec {
	switch {
	case f.stale:
		return verb.Lookup("stale." + v.Name)
	case f.anyNode || f.minIndex != 0:
		return v.AtAnyNode()
	}
	return v
}
