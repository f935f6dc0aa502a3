package node

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/coordd/coordd/internal/base/loglimit"
	"github.com/coordd/coordd/internal/raft/remedy"
	"github.com/coordd/coordd/pkg/raft"
)

// joinLogInterval is the interval at which an unchanged join failure is logged again.
const joinLogInterval = 10 * time.Minute

// pendingDelay is how long a join request or a lookup runs before Status reports it as pending.
const pendingDelay = time.Second

// errJoinSelf is returned to a node that sends a join request to itself, which happens when all
// nodes are given the same address list.
var errJoinSelf = errors.New("address belongs to this node")

// joinProgress holds Status.Joining and Status.JoinPending.
type joinProgress struct {
	text    string
	pending bool
}

// newRetryLog returns a limiter that keeps the failures of retries from flooding the log.
func newRetryLog() loglimit.Limiter { return loglimit.Limiter{Window: joinLogInterval} }

// reportJoin stores the result of a join request for Status and logs it. known lists all join
// addresses.
func (a *announcer) reportJoin(address string, known []string, err error) {
	what := "join request sent to " + address
	if err == nil {
		a.n.joining.Store(&joinProgress{text: what, pending: true})
		if what != a.lastLogged {
			a.n.cfg.Logger.Info("cluster admitted this node", "how", what)
		}
		a.lastLogged = what
		a.failures.Reset()
		a.reported = joinResult{}
		return
	}
	if errors.Is(err, errJoinSelf) && len(known) > 1 {
		return // the other addresses explain why the node has not joined
	}
	reason := joinFailure(address, err)
	if errors.Is(err, raft.ErrNotLeader) {
		reason = "the node at this address has no leader"
		if a.n.clusterExists.Load() {
			reason += "; the cluster already exists, so this node does not bootstrap: start the other members, " +
				"or call `node.LoadSurvivor` on a surviving member if a majority has lost its data"
		}
	}
	what += ": " + reason
	a.lastLogged = what
	// Keep the most useful failure in Status: an address that does not resolve must not hide the
	// advice from a member.
	r := joinResult{address, joinFailureRank(err)}
	if r.rank >= a.reported.rank || address == a.reported.address || !slices.Contains(known, a.reported.address) {
		a.reported = r
		a.n.joining.Store(&joinProgress{text: what, pending: true})
	}
	switch rejected := isRejection(err); {
	case rejected && a.failures.Allow(time.Now(), address, reason):
		a.n.cfg.Logger.Error("cluster rejected this node", "address", address, "reason", reason)
	case !rejected && a.n.ctx.Err() == nil && a.failures.Allow(time.Now(), address, rootCause(err)):
		a.n.cfg.Logger.Warn("failed to join; retrying", "address", address, "reason", reason)
	}
}

// reportWait stores the unknown result that holds the bootstrap for Status, and logs it once for
// each key.
func (a *announcer) reportWait(key, what string) {
	a.n.joining.Store(&joinProgress{text: what, pending: true})
	// Deduplicate by key alone: the text of a lookup error may contain an ephemeral port.
	if a.failures.Allow(time.Now(), key) {
		a.n.cfg.Logger.Warn("waiting to bootstrap", "reason", what)
	}
}

// reportWhilePending runs work, which may take as long as a timeout. Meanwhile it reports the text
// of describe as the reason why the bootstrap waits, unless Status already has a reason.
func (a *announcer) reportWhilePending(work func(), describe func() string) {
	done := make(chan struct{})
	go func() {
		defer close(done)
		a.n.protect(work)
	}()
	ticker := time.NewTicker(pendingDelay)
	defer ticker.Stop()
	for {
		select {
		case <-done:
			return
		case <-ticker.C:
		}
		what := describe()
		if what != "" && a.n.joining.Load() == nil && len(a.n.status.Load().Awaited) == 0 {
			a.reportWait("pending", what)
		}
	}
}

// describeNoResponse describes a pending join request.
func describeNoResponse(address string) string {
	return "join request sent to " + address + ": no response yet"
}

// joinFailure returns the text of a failed join request without the transport's prefix.
func joinFailure(address string, err error) string {
	return strings.TrimPrefix(remedy.ForLibrary(fmt.Sprint(err)), "announce to "+address+": ")
}

// joinResult identifies a failed join request.
type joinResult struct {
	address string
	rank    int // see joinFailureRank
}

// joinFailureRank ranks a join failure: a rejection, any other response, or no response.
func joinFailureRank(err error) int {
	var remote *remoteError
	switch {
	case isRejection(err):
		return 2
	case errors.As(err, &remote):
		return 1
	}
	return 0
}

// rootCause returns the text of the innermost error. Unlike the wrapping errors, which may include
// an ephemeral port, this text is the same on every retry.
func rootCause(err error) string {
	for {
		inner := errors.Unwrap(err)
		if inner == nil {
			return err.Error()
		}
		err = inner
	}
}
