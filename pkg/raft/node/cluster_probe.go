package node

import (
	"bytes"
	"context"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/coordd/coordd/internal/raft/bootstrap"
	"github.com/coordd/coordd/internal/raft/clusterprobe"
	"github.com/coordd/coordd/pkg/raft"
	"github.com/coordd/coordd/pkg/transport"
)

// probePrefix starts the body of a probe, and the sender's member ID follows. The body is not JSON,
// so releases up to 0.4.0 cannot mistake it for a join request. They respond with an error and
// their identity.
const probePrefix = "describe cluster "

// The first and the longest delay before the retry of a probe.
const (
	probeBackoff    = 25 * time.Millisecond
	maxProbeBackoff = time.Second
)

// clusterReport is the response to a probe.
type clusterReport struct {
	Age         time.Duration `json:"age"`
	Voters      int           `json:"voters"`
	HasLeader   bool          `json:"has_leader"`
	ListsSender bool          `json:"lists_sender"` // as a voter
}

// sighting is the result of a probe. cluster.ID is zero unless another cluster responded.
type sighting struct {
	address   string
	responder transport.Identity
	cluster   bootstrap.Cluster
	err       error
}

// sightingOf returns what an identity shows about a cluster.
func sightingOf(address string, id *transport.Identity) sighting {
	cluster := bootstrap.Cluster{ID: id.Cluster, Entries: id.Mark.Last, Voters: 1}
	return sighting{address: address, responder: *id, cluster: cluster}
}

// rejected reports whether the node at the address rejected the probe as one of another cluster.
func (s *sighting) rejected() bool {
	rejection, ok := errors.AsType[*transport.Refusal](s.err)
	return ok && rejection.Kind == transport.RejectCluster
}

// unknown reports whether the probe may have missed a cluster.
func (s *sighting) unknown() bool { return s.err != nil && !isAbsent(s.err) && !s.rejected() }

// probeAddress returns the cluster at address, if that is not this node's cluster. It retries an
// unknown result until clusterCheckTimeout, because a healthy node closes connections when too many
// handshakes are pending.
func (n *Node) probeAddress(ctx context.Context, address string) sighting {
	ctx, cancel := context.WithTimeout(ctx, clusterCheckTimeout)
	defer cancel()
	s := n.probeOnce(ctx, address)
	for backoff := probeBackoff; s.unknown(); backoff = min(2*backoff, maxProbeBackoff) {
		select {
		case <-ctx.Done():
			return s
		case <-time.After(backoff):
		}
		// The timeout explains less than the failure before it.
		if next := n.probeOnce(ctx, address); !next.unknown() || ctx.Err() == nil {
			s = next
		}
	}
	return s
}

func (n *Node) probeOnce(ctx context.Context, address string) sighting {
	ctx, probe := clusterprobe.New(ctx, n.clusterID())
	request := binary.BigEndian.AppendUint64([]byte(probePrefix), uint64(n.cfg.ID))
	body, err := n.cfg.Transport.Announce(ctx, address, request)
	if _, earlierRelease := errors.AsType[*transport.RemoteError](err); earlierRelease {
		return sightingOf(address, &probe.Other)
	}
	if err != nil {
		return sighting{address: address, err: err}
	}
	var report clusterReport
	if err := json.Unmarshal(body, &report); err != nil {
		return sighting{address: address, err: fmt.Errorf("%w: %w", errFrame, err)}
	}
	s := sightingOf(address, &probe.Other)
	s.cluster.Detailed = true
	s.cluster.Age = report.Age
	s.cluster.Voters = report.Voters
	s.cluster.HasLeader = report.HasLeader
	s.cluster.ListsSole = report.ListsSender
	return s
}

// decodeProbe returns the sender of a probe, or false if the body is not a probe.
func decodeProbe(body []byte) (sender raft.MemberID, ok bool) {
	id, ok := bytes.CutPrefix(body, []byte(probePrefix))
	if !ok || len(id) < 8 {
		return 0, false
	}
	return raft.MemberID(binary.BigEndian.Uint64(id)), true
}

// describeCluster returns the response to a probe.
func (n *Node) describeCluster(sender raft.MemberID) ([]byte, error) {
	v := n.view.Load()
	voters := v.config.Voters()
	return json.Marshal(clusterReport{
		Age:         n.clusterCheck.age(),
		Voters:      len(voters),
		HasLeader:   v.soft.Leader != 0,
		ListsSender: slices.Contains(voters, sender),
	})
}
