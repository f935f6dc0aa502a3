package cli

import (
	"github.com/spf13/cobra"

	"github.com/coordd/coordd/internal/verb"
)

// readFlags say who answers a read. The zero value asks the leader.
type readFlags struct {
	stale, anyNode bool
	minIndex       uint64
}

func (f *readFlags) add(cmd *cobra.Command) {
	cmd.Flags().BoolVar(&f.anyNode, "any-node", false, "let a follower answer too, as linearizably as the leader")
	cmd.Flags().Uint64Var(&f.minIndex, "min-index", 0, "let any node answer that has applied this log `index`, such as that of an earlier answer; later writes may be missing")
	forThisCall(cmd.Flags(), "min-index")
}

// addWithStale is add for the reads that are answered without a leader too.
func (f *readFlags) addWithStale(cmd *cobra.Command) {
	f.add(cmd)
	cmd.Flags().BoolVar(&f.stale, "stale", false, "ask any node for what it knows, also without a leader; index and age say how new that is")
}

func (f *readFlags) check() error {
	if f.stale && f.minIndex != 0 {
		return usagef("--stale takes a state of any age, and --min-index does not: leave one of them out")
	}
	return nil
}

// verb returns the verb to send in place of the leader read v.
func (f *readFlags) verb(v *verb.Spec) *verb.Spec {
	switch {
	case f.stale:
		return verb.Lookup("stale." + v.Name)
	case f.anyNode || f.minIndex != 0:
		return v.AtAnyNode()
	}
	return v
}
