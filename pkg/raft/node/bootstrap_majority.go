package node

import (
	"fmt"

	"github.com/coordd/coordd/internal/raft/bootstrap"
	"github.com/coordd/coordd/pkg/raft"
	"github.com/coordd/coordd/pkg/raft/storage"
)

// Bootstrap records in a new log that the cluster with the given members has never run. The member
// then votes without waiting for all other members, so a majority of bootstrapped voters can elect
// the first leader. Pass the same list as Config.Members to [Start].
//
// A bootstrapped member does not probe Config.Join for an existing cluster. The missing members
// start later with the same list and an empty log, without Bootstrap. [Node.ClusterVersion] stays 0
// until every voter has started.
//
// Call Bootstrap once, when you provision the cluster. Never call Bootstrap at every start, or for
// a replaced disk: a wiped member looks new, and its vote could discard committed entries or form a
// second cluster.
//
// The write is atomic, and a retry with the same voters succeeds. A used log causes [ErrNotEmpty].
// Bootstrap closes the log, because a log reports its state only when opened.
func Bootstrap(log storage.Log, members []raft.Member) error {
	vote := bootstrap.Vote(members)
	return initializeLog(log, nil, vote, func(raft.Incarnation) error {
		static := staticPosition(&Config{Members: members}).Config
		if _, err := raft.DecodeConfiguration(static.Encode()); err != nil {
			return fmt.Errorf("node: invalid members: %w", err)
		}
		if err := log.Append(storage.Batch{HardState: raft.HardState{Vote: vote}}); err != nil {
			return fmt.Errorf("failed to initialize log: %w", err)
		}
		return nil
	})
}
