package datadir

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/coordd/coordd/internal/config"
	"github.com/coordd/coordd/internal/dns"
	"github.com/coordd/coordd/pkg/raft"
	"github.com/coordd/coordd/pkg/raft/storage/badgerlog"
	"github.com/coordd/coordd/pkg/transport/tcp"
)

// probeTimeout is how long each probed member has to respond.
const probeTimeout = 2 * time.Second

// reachableMembers returns the members that respond at their addresses, in the given order. The
// result is only advisory, because the probe does not authenticate them.
func reachableMembers(ctx context.Context, cluster raft.ClusterID, members []raft.Member) []raft.Member {
	reachable, _ := probeMembers(ctx, cluster, members)
	return reachable
}

// probeMembers returns the reachable members, and an error for each member that could not be probed
// because the lookup of its address failed.
func probeMembers(ctx context.Context, cluster raft.ClusterID, members []raft.Member) (out []raft.Member, unresolved []error) {
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	there := make([]bool, len(members))
	errs := make([]error, len(members))
	var all sync.WaitGroup
	for i, m := range members {
		if m.Address == "" {
			continue
		}
		all.Go(func() {
			who, err := tcp.Ask(ctx, m.Address)
			another := who.Member != 0 && who.Member != m.ID || !cluster.IsZero() && !who.Cluster.IsZero() && who.Cluster != cluster
			there[i] = err == nil && !another
			errs[i] = err
		})
	}
	all.Wait()
	for i, m := range members {
		if there[i] {
			out = append(out, m)
		} else if dns.Failed(errs[i]) {
			unresolved = append(unresolved, fmt.Errorf("%s: %w", m.Name, errs[i]))
		}
	}
	return out, unresolved
}

// MajorityReachableError reports that Recover did nothing, because the cluster still has a quorum.
type MajorityReachableError struct {
	Name      string   // the member being recovered
	Reachable []string // names of the other members that responded
}

// Error implements error.
func (e *MajorityReachableError) Error() string {
	return fmt.Sprintf("a quorum is still reachable (%s), and recovery would discard its data. To restore %s, run `coordd member replace %s` "+
		"and start it with an empty data directory and --join", strings.Join(e.Reachable, " and "), e.Name, e.Name)
}

// rejectIfMajorityReachable rejects a recovery while the other members can form a quorum.
func rejectIfMajorityReachable(ctx context.Context, c *raft.Configuration, self *raft.Member) error {
	var others []raft.Member
	voters := c.Voters()
	for _, m := range c.Members {
		if m.ID != self.ID && slices.Contains(voters, m.ID) {
			others = append(others, m)
		}
	}
	there, unresolved := probeMembers(ctx, c.ClusterID, others)
	switch {
	case ctx.Err() != nil: // an interrupted probe has no result
		return ctx.Err()
	case len(there) > len(voters)/2:
		return &MajorityReachableError{Name: self.Name, Reachable: config.MemberNames(there)}
	case len(there)+len(unresolved) > len(voters)/2:
		return fmt.Errorf("cannot determine whether the other members still have a quorum: %w; fix DNS, "+
			"or use --force if those members are permanently lost", unresolved[0])
	}
	return nil
}

// ExplainOpenError probes the members in --peers and adapts the advice in an error from
// badgerlog.Open, if the directory is corrupt or belongs to another member.
func ExplainOpenError(ctx context.Context, cfg *config.Config, err error) error {
	var refused *badgerlog.RefusedError
	if !errors.As(err, &refused) {
		return err
	}
	if errors.Is(err, badgerlog.ErrForeign) && len(cfg.Peers) > 1 {
		return explainForeignDir(ctx, cfg, refused)
	}
	before, givesUp := strings.CutSuffix(refused.Advice, badgerlog.AdviceReplace)
	if !givesUp {
		return err
	}
	var others []raft.Member
	for _, m := range config.StaticMembers(cfg, cfg.PeerAdvertise) {
		if m.Name != cfg.Name {
			others = append(others, m)
		}
	}
	withoutQuorum := func() string {
		return adviceWithoutQuorum(cfg.DataDir, badgerlog.Identity{ClusterName: cfg.Cluster, MemberName: cfg.Name}, err)
	}
	explained := *refused
	if len(cfg.Peers) < 2 { // the node is alone, or has joined members that the settings do not list
		explained.Advice = fmt.Sprintf("%sif other members have a quorum, move the directory aside, run `coordd member replace %s`, and start this member with an empty data directory and --join; "+
			"without a quorum, keep this directory and %s", before, cfg.Name, withoutQuorum())
		return &explained
	}
	switch there := reachableMembers(ctx, raft.ClusterID{}, others); {
	case len(there) > len(cfg.Peers)/2:
		explained.Advice = fmt.Sprintf("%sa quorum is reachable (%s) and has this member's data: move the directory aside, run `coordd member replace %s`, and start this member with an empty data directory and --join",
			before, strings.Join(config.MemberNames(there), " and "), cfg.Name)
	case len(there) > 0:
		explained.Advice = fmt.Sprintf("%sthe reachable members (%s) are not a quorum: %s", before, strings.Join(config.MemberNames(there), " and "), adviceKeep+withoutQuorum())
	default:
		explained.Advice = fmt.Sprintf("%sno other member is reachable: %s", before, adviceKeep+withoutQuorum())
	}
	return &explained
}

// explainForeignDir reports the address that --peers lists for the directory's owner. It does not
// advise adopting the owner's name, because after a machine is cloned or disks are swapped, that
// would run the same member twice.
func explainForeignDir(ctx context.Context, cfg *config.Config, refused *badgerlog.RefusedError) error {
	owner, err := badgerlog.Identify(cfg.DataDir)
	other := cfg.Peer(owner.MemberName)
	if err != nil || owner.ClusterName != cfg.Cluster || other == nil || other.Name == cfg.Name {
		return refused
	}
	explained := *refused
	if len(reachableMembers(ctx, raft.ClusterID{}, []raft.Member{{ID: owner.Member, Name: other.Name, Address: other.Address}})) > 0 {
		explained.Advice = fmt.Sprintf("%s is running at %s, so this directory is a copy or a misplaced disk: use a separate --data-dir for this member", other.Name, other.Address)
	} else {
		explained.Advice = fmt.Sprintf("the directory is intact, but --peers lists %s at %s: move the directory to that host, and use a separate --data-dir for this member", other.Name, other.Address)
	}
	return &explained
}

// adviceKeep begins the advice for a corrupt directory that may still be needed.
const adviceKeep = "start the other members first, and keep this directory, which may hold the only copy of some data; if quorum is permanently lost, "
