package datadir

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/coordd/coordd/internal/base/dialerr"
	"github.com/coordd/coordd/internal/base/dns"
	"github.com/coordd/coordd/internal/daemon/config"
	"github.com/coordd/coordd/pkg/raft"
	"github.com/coordd/coordd/pkg/raft/storage/badgerlog"
	"github.com/coordd/coordd/pkg/transport/tcp"
)

// probeTimeout is how long each probed member has to respond.
const probeTimeout = 2 * time.Second

// state is what a probe shows about a member. If a name has several addresses, the greatest state
// applies.
type state int

const (
	absent       state = iota // no DNS record, a refused connection, or another member
	unresponsive              // no response from the host, as from a lost or an isolated machine
	inconclusive              // a process listens, or the probe failed on this host
	running                   // the member responded
)

// probe is the result for one member. err is the cause of the states unresponsive and inconclusive.
type probe struct {
	state state
	err   error
}

// reachableMembers returns the members that respond at their addresses, in the given order. The
// result is only advisory, because the probe does not authenticate them.
func reachableMembers(ctx context.Context, cluster raft.ClusterID, members []raft.Member) (reachable []raft.Member) {
	for i, p := range probeMembers(ctx, cluster, members) {
		if p.state == running {
			reachable = append(reachable, members[i])
		}
	}
	return reachable
}

// probeMembers probes the members in parallel, and returns one result for each.
func probeMembers(ctx context.Context, cluster raft.ClusterID, members []raft.Member) []probe {
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	hosts := dns.NewHosts(ctx)
	probes := make([]probe, len(members))
	var all sync.WaitGroup
	for i, m := range members {
		all.Go(func() { probes[i] = probeMember(ctx, hosts, cluster, &m) })
	}
	all.Wait()
	return probes
}

// probeMember probes every IP address of a member.
func probeMember(ctx context.Context, hosts *dns.Hosts, cluster raft.ClusterID, m *raft.Member) probe {
	host, port, err := net.SplitHostPort(m.Address)
	if err != nil {
		return probe{unresponsive, errors.New("no address is recorded")}
	}
	addrs, err := hosts.Resolve(ctx, host)
	switch {
	case dns.NotFound(err):
		return probe{state: absent}
	case err != nil:
		return probe{inconclusive, err}
	}
	hasIPv4 := slices.ContainsFunc(addrs, func(addr netip.Addr) bool { return addr.Unmap().Is4() })
	probes := make([]probe, len(addrs))
	var all sync.WaitGroup
	for i, addr := range addrs {
		all.Go(func() {
			found, err := tcp.Ask(ctx, net.JoinHostPort(addr.Unmap().String(), port))
			mismatch := found.Member != 0 && found.Member != m.ID ||
				!cluster.IsZero() && !found.Cluster.IsZero() && found.Cluster != cluster
			switch {
			case mismatch, hasIPv4 && dialerr.LacksIPv6(addr, err):
			case err == nil:
				probes[i].state = running
			default:
				probes[i] = classifyFailure(err)
			}
		})
	}
	all.Wait()
	return slices.MaxFunc(probes, func(a, b probe) int { return cmp.Compare(a.state, b.state) })
}

// classifyFailure returns what an error of tcp.Ask shows.
func classifyFailure(err error) probe {
	var op *net.OpError
	switch {
	case !errors.As(err, &op) || op.Op != "dial":
		return probe{inconclusive, fmt.Errorf("a process accepts connections but does not respond as a member: %w", err)}
	case errors.Is(err, syscall.ECONNREFUSED):
		return probe{state: absent}
	case dialerr.Local(err):
		return probe{inconclusive, op}
	}
	return probe{unresponsive, op}
}

// MajorityReachableError reports that Recover did nothing, because the cluster still has a quorum.
type MajorityReachableError struct {
	Name      string   // the member being recovered
	Reachable []string // names of the other members that responded
}

// Error implements error.
func (e *MajorityReachableError) Error() string {
	return fmt.Sprintf("a quorum is still reachable (%s), and recovery would discard its data. To restore %s, "+
		"run `coordd member replace %s` "+
		"and start it with an empty data directory and --join", strings.Join(e.Reachable, " and "), e.Name, e.Name)
}

// rejectIfMajorityReachable rejects a recovery while the other members can or may form a quorum.
// Silent members do not count, because lost machines are the reason for a recovery. If the recovery
// may proceed, warn receives a message for each member that is not known to be stopped.
func rejectIfMajorityReachable(ctx context.Context, c *raft.Configuration, self *raft.Member, warn func(string)) error {
	voters := c.Voters()
	others := slices.DeleteFunc(slices.Clone(c.Members), func(m raft.Member) bool {
		return m.ID == self.ID || !slices.Contains(voters, m.ID)
	})
	var reachable, obstacles, warnings []string
	for i, p := range probeMembers(ctx, c.ClusterID, others) {
		m := others[i]
		if p.state == running {
			reachable = append(reachable, m.Name)
			warnings = append(warnings, fmt.Sprintf(
				"a node is still running at the address of %s, %s: stop it before you start the new cluster",
				m.Name, m.Address))
		}
		if p.state == inconclusive {
			obstacles = append(obstacles, fmt.Sprintf("%s: %v", m.Name, p.err))
		}
		if p.err != nil {
			warnings = append(warnings, fmt.Sprintf(
				"the state of %s is unknown (%v): make sure that it is stopped before you start the new cluster",
				m.Name, p.err))
		}
	}
	switch {
	case ctx.Err() != nil: // an interrupted probe has no result
		return ctx.Err()
	case len(reachable) > len(voters)/2:
		return &MajorityReachableError{Name: self.Name, Reachable: reachable}
	case len(reachable)+len(obstacles) > len(voters)/2:
		return fmt.Errorf("cannot determine whether the other members still have a quorum (%s); "+
			"fix DNS or the connection, "+
			"or use --force if those members are permanently lost", strings.Join(obstacles, "; "))
	}
	if warn != nil {
		for _, warning := range warnings {
			warn(warning)
		}
	}
	return nil
}

// ExplainOpenError probes the members in --peers and adapts the advice in an error from
// badgerlog.Open, if the directory is corrupt or belongs to another member.
func ExplainOpenError(ctx context.Context, cfg *config.Config, err error) error {
	var rejection *badgerlog.RefusedError
	if !errors.As(err, &rejection) {
		return err
	}
	if errors.Is(err, badgerlog.ErrForeign) && (len(cfg.Peers) > 1 || len(cfg.Join) > 0) {
		return explainForeignDir(ctx, cfg, rejection)
	}
	before, advisesReplace := strings.CutSuffix(rejection.Advice, badgerlog.AdviceReplace)
	if !advisesReplace {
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
	explained := *rejection
	if len(cfg.Peers) < 2 { // the node is alone, or has joined members that the settings do not list
		explained.Advice = fmt.Sprintf("%sif other members have a quorum, move the directory aside, "+
			"run `coordd member replace %s`, and start this member with an empty data directory and --join; "+
			"without a quorum, keep this directory and %s", before, cfg.Name, withoutQuorum())
		return &explained
	}
	switch reachable := reachableMembers(ctx, raft.ClusterID{}, others); {
	case len(reachable) > len(cfg.Peers)/2:
		explained.Advice = fmt.Sprintf("%sa quorum is reachable (%s) and has this member's data: move the directory "+
			"aside, run `coordd member replace %s`, and start this member with an empty data directory and --join",
			before, strings.Join(config.MemberNames(reachable), " and "), cfg.Name)
	case len(reachable) > 0:
		explained.Advice = fmt.Sprintf("%sthe reachable members (%s) are not a quorum: %s",
			before, strings.Join(config.MemberNames(reachable), " and "), adviceKeep+withoutQuorum())
	default:
		explained.Advice = fmt.Sprintf("%sno other member is reachable: %s", before, adviceKeep+withoutQuorum())
	}
	return &explained
}

// explainForeignDir reports the address that --peers lists for the directory's owner. It does not
// advise adopting the owner's name, because after a machine is cloned or disks are swapped, that
// would run the same member twice.
func explainForeignDir(ctx context.Context, cfg *config.Config, rejection *badgerlog.RefusedError) error {
	owner, err := badgerlog.Identify(cfg.DataDir)
	other := cfg.Peer(owner.MemberName)
	explained := *rejection
	if err != nil || owner.ClusterName != cfg.Cluster || other == nil || other.Name == cfg.Name {
		// A service that starts before it is configured stores the host name and the default cluster.
		explained.Advice += "; if the node created the directory before --peers or --join was set, " +
			"and that single-node cluster is not needed, move the directory's contents aside"
		return &explained
	}
	member := raft.Member{ID: owner.Member, Name: other.Name, Address: other.Address}
	if len(reachableMembers(ctx, raft.ClusterID{}, []raft.Member{member})) > 0 {
		explained.Advice = fmt.Sprintf("%s is running at %s, so this directory is a copy or a misplaced disk: "+
			"use a separate --data-dir for this member", other.Name, other.Address)
	} else {
		explained.Advice = fmt.Sprintf("the directory is intact, but --peers lists %s at %s: "+
			"move the directory to that host, and use a separate --data-dir for this member", other.Name, other.Address)
	}
	return &explained
}

// adviceKeep begins the advice for a corrupt directory that may still be needed.
const adviceKeep = "start the other members first, and keep this directory, " +
	"which may hold the only copy of some data; if quorum is permanently lost, "
