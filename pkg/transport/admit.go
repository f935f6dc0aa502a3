package transport

import (
	"fmt"
	"slices"
	"strings"

	"github.com/coordd/coordd/internal/raft/remedy"
	"github.com/coordd/coordd/pkg/raft"
)

// Refusal describes why a handshake was rejected. Text is meant for operators and includes the
// remedy, if one exists.
type Refusal struct {
	Kind Rejection
	Text string
}

// Error returns the kind and the text. Text is sent to peers and names the daemon's flags, which
// Error replaces with the library's fields.
func (r *Refusal) Error() string {
	return fmt.Sprintf("peer refused (%s): %s", r.Kind, remedy.ForLibrary(r.Text))
}

// reject returns a Refusal with a formatted text.
func reject(kind Rejection, format string, args ...any) *Refusal {
	return &Refusal{Kind: kind, Text: fmt.Sprintf(format, args...)}
}

// Admit decides whether a node accepts an incoming connection. theirs is the connecting peer's
// claimed identity, and expected is the member that the connecting peer intends to reach. Admit
// returns nil to accept.
//
// A node with no peers and no cluster ID is waiting to learn both from a leader, so it accepts any
// connecting peer. Any other node accepts the members in its peer list, and connecting peers with a
// newer configuration of the same cluster. Without the latter rule, a node that was down while the
// other members were replaced would reject all of them, although they may need its vote.
func Admit(ours, theirs Identity, expected raft.MemberID, peers []Peer) *Refusal {
	if r := sameCluster(ours, theirs); r != nil {
		return r
	}
	if expected != ours.Member {
		return rejectWrongMember(ours, theirs, expected, peers)
	}
	if theirs.Member == 0 || theirs.Member == ours.Member {
		return reject(RejectMember, "invalid caller: member ID %s cannot connect to member %s",
			theirs.Member, ours.Member)
	}
	if IsAhead(ours, theirs) {
		return nil
	}
	for i := range peers {
		if peers[i].ID == theirs.Member {
			return SameDirectory(theirs, peers[i])
		}
	}
	if len(peers) == 0 && ours.Cluster.IsZero() {
		return nil
	}
	if ours.Cluster.IsZero() && !theirs.Cluster.IsZero() {
		// The connecting peer may have the only copy of the data, so never advise emptying it.
		return reject(RejectMember, "member %s has no data and does not know member %s: keep the data directory of %[2]s; "+
			"if a majority has lost its data, run `coordd member recover` on a surviving member", label(ours), label(theirs))
	}
	return reject(RejectMember, "member %s is not in the configuration of member %s: "+
		"it was removed or never added; to add the member, start it with an empty data directory and --join",
		label(theirs), label(ours))
}

// rejectWrongMember rejects a connecting peer that expected a different member. A member that has
// moved announces its new address to the cluster. Before bootstrap, addresses come only from the
// node settings.
func rejectWrongMember(ours, theirs Identity, expected raft.MemberID, peers []Peer) *Refusal {
	expectedPeer := Peer{ID: expected}
	if i := slices.IndexFunc(peers, func(p Peer) bool { return p.ID == expected }); i >= 0 {
		expectedPeer = peers[i]
	}
	advice := "the address is updated automatically once the expected member starts and reaches its peers"
	if ours.Cluster.IsZero() {
		advice = "correct the address in --peers on all members"
	}
	return reject(RejectMember, "%s expected %s at this address but reached %s: %s",
		theirs.Label(), expectedPeer.Label(), ours.Label(), advice)
}

// IsAhead reports whether the remote node (theirs) belongs to the same cluster and has a newer
// configuration than the local node (ours). If so, the local peer list is too stale to validate the
// remote node.
func IsAhead(ours, theirs Identity) bool {
	return !ours.Cluster.IsZero() && ours.Cluster == theirs.Cluster && theirs.ConfigIndex > ours.ConfigIndex
}

// AdmitStranger decides whether a node accepts an announcement. The connecting peer need not be a
// member, but is rejected if it identifies a different cluster. AdmitStranger returns nil to
// accept.
func AdmitStranger(ours, theirs Identity) *Refusal { return sameCluster(ours, theirs) }

// Confirm is the dialer's check of the handshake response. Confirm returns nil if the responding
// node (theirs) is acceptable as the dialed peer.
func Confirm(ours, theirs Identity, peer Peer) *Refusal {
	if r := sameCluster(ours, theirs); r != nil {
		return r
	}
	if theirs.Member != peer.ID {
		return reject(RejectMember, "address %s belongs to member %s, not to member %s",
			peer.Address, label(theirs), peer.ID)
	}
	if IsAhead(ours, theirs) {
		return nil // the member may have been replaced in the newer configuration
	}
	if theirs.Address == "" {
		theirs.Address = peer.Address
	}
	return SameDirectory(theirs, peer)
}

// sameCluster compares the cluster IDs and names. If either side has no cluster ID yet, sameCluster
// also compares the bootstrap settings. All members must use the same transport.
func sameCluster(ours, theirs Identity) *Refusal {
	bothInitialized := !ours.Cluster.IsZero() && !theirs.Cluster.IsZero()
	switch {
	case bothInitialized && ours.Cluster != theirs.Cluster:
		return reject(RejectCluster, "cluster ID mismatch: member %s belongs to cluster %s, member %s to cluster %s",
			label(ours), ours.Cluster, label(theirs), theirs.Cluster)
	case hashesConflict(ours.NameHash, theirs.NameHash):
		return reject(RejectCluster, "member %s and member %s were started with different cluster names (--cluster)",
			label(ours), label(theirs))
	case hashesConflict(ours.ClusterHash, theirs.ClusterHash) && !ours.Cluster.IsZero() && !bothInitialized:
		return rejectBootstrapped(ours, theirs)
	case hashesConflict(ours.ClusterHash, theirs.ClusterHash) && !theirs.Cluster.IsZero() && !bothInitialized:
		return rejectBootstrapped(theirs, ours)
	case !bothInitialized && hashesConflict(ours.ClusterHash, theirs.ClusterHash):
		what := "member lists (--peers)"
		if ours.NameHash != theirs.NameHash { // one side did not send a name hash
			what = "cluster names or " + what
		}
		return reject(RejectCluster, "member %s and member %s were started with different %s",
			label(ours), label(theirs), what)
	}
	return sameTransport(ours, theirs)
}

// bootstrappedText marks the rejection text produced by rejectBootstrapped. Released nodes match
// this text, so it must not change.
const bootstrappedText = " runs in a cluster already, which began with other --peers than "

// rejectBootstrapped rejects a bootstrap with a different member list when one side already belongs
// to a cluster. The message recommends --join, because restarting the running members with a longer
// --peers list does not add a member.
func rejectBootstrapped(member, other Identity) *Refusal {
	return reject(RejectCluster, "%s%sthose of %s; to add %[3]s to that cluster, start it with --join instead of --peers",
		member.Label(), bootstrappedText, other.Label())
}

// HasBegun reports whether the node was rejected because its peers have already bootstrapped a
// cluster.
func (r *Refusal) HasBegun() bool {
	return r.Kind == RejectIncarnation || r.Kind == RejectCluster && strings.Contains(r.Text, bootstrappedText)
}

// sameTransport rejects a peer that uses a different transport. The check is skipped if either side
// did not send its transport name.
func sameTransport(ours, theirs Identity) *Refusal {
	if ours.Transport == "" || theirs.Transport == "" || ours.Transport == theirs.Transport {
		return nil
	}
	return reject(RejectTransport,
		"member %s uses transport %s, but member %s uses %s: start all members with the same --peer-transport",
		label(ours), ours.Transport, label(theirs), theirs.Transport)
}

// hashesConflict reports whether two hashes are both nonzero and different.
func hashesConflict(a, b [16]byte) bool {
	var none [16]byte
	return a != none && b != none && a != b
}

// SameDirectory compares a member's claimed incarnation, which identifies its data directory, with
// the recorded one. SameDirectory returns nil if the incarnation is acceptable, and otherwise a
// Refusal with the remedy. The remedy never suggests replacing a member whose recorded incarnation
// is reachable: an operator would then evict a healthy member in favor of a machine that was given
// the same name by mistake.
func SameDirectory(theirs Identity, peer Peer) *Refusal {
	if peer.Takes(theirs.Incarnation) {
		return nil
	}
	former := !theirs.Incarnation.IsZero() && theirs.Incarnation == peer.Former
	switch {
	case peer.Answers != "" && former:
		return reject(RejectIncarnation, "%s was replaced by another machine, which is running at %s: "+
			"start this node with a unique name and an empty data directory%s",
			theirs.Label(), peer.Answers, addressSuffix(theirs, peer))
	case peer.Answers != "":
		return reject(RejectIncarnation,
			"%s is already running on another machine at %s: start this node with a unique name%s",
			theirs.Label(), peer.Answers, addressSuffix(theirs, peer))
	case former:
		return reject(RejectIncarnation, "member %s was replaced, and incarnation %s is its old data directory: "+
			"start the node with an empty data directory and --join", label(theirs), theirs.Incarnation)
	}
	return reject(RejectIncarnation, "member %s has incarnation %s, but the configuration records %s, "+
		"which is unreachable: if the original data directory is on an unmounted disk or under another "+
		"--data-dir, restart the node with that directory; "+
		"if the directory was lost, run `coordd member replace %s` to accept the new one",
		label(theirs), theirs.Incarnation, peer.Incarnation, theirs.Label())
}

// Looked returns a copy of the peer list, for use with Admit, with Peer.Answers set for the calling
// member. The resolve function returns a peer's currently reachable address. The input slice is not
// modified.
func Looked(peers []Peer, member raft.MemberID, resolve func(Peer) string) []Peer {
	i := slices.IndexFunc(peers, func(p Peer) bool { return p.ID == member })
	if i < 0 {
		return peers
	}
	peers = slices.Clone(peers)
	peers[i].Answers = resolve(peers[i])
	return peers
}

// addressSuffix returns a suffix with the rejected node's address, to identify that node in its
// peer's log.
func addressSuffix(theirs Identity, peer Peer) string {
	if theirs.Address == "" || theirs.Address == peer.Answers {
		return ""
	}
	return " (the rejected node is at " + theirs.Address + ")"
}

// label formats a member's name and ID for messages.
func label(id Identity) string {
	if id.Name == "" {
		return id.Member.String()
	}
	return fmt.Sprintf("%s (%s)", id.Name, id.Member)
}

// Label returns the member's name, or its ID if it has no name, for use in commands and metric
// labels.
func (id *Identity) Label() string { return Peer{ID: id.Member, Name: id.Name}.Label() }

// Label returns the peer's name, or its ID if it has no name, for use in metric labels.
func (p Peer) Label() string {
	if p.Name == "" {
		return p.ID.String()
	}
	return p.Name
}
