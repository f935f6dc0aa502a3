package node

import (
	"errors"
	"strings"
	"time"

	"github.com/coordd/coordd/pkg/raft"
)

// joinReminder is when the log says the same again of an address at which this node asks in vain to be taken in.
const joinReminder = 10 * time.Minute

// errItself answers a node that asks itself, as one does that was given the same list of addresses as all others.
var errItself = errors.New("it is this node's own address")

// joinTold is what the log was told of addresses to join, and when.
type joinTold map[[2]string]time.Time

// news reports whether something is to be said of an address. What comes and goes is no news each time.
func (t joinTold) news(address, what string, now time.Time) bool {
	key := [2]string{address, what}
	if at, told := t[key]; told && now.Sub(at) < joinReminder {
		return false
	}
	if len(t) >= strangersLimit { // others choose some of the texts
		clear(t)
	}
	t[key] = now
	return true
}

// asked keeps for Status, and logs, what came of asking at an address to be taken in.
func (a *announcer) asked(address string, err error) {
	what := "announced to " + address
	if err == nil {
		a.n.joining.Store(&what)
		if what != a.told {
			a.n.cfg.Logger.Info("the cluster takes this node in", "how", what)
		}
		a.told, a.vain = what, nil
		return
	}
	reason := strings.TrimPrefix(err.Error(), "announce to "+address+": ")
	if errors.Is(err, raft.ErrNotLeader) {
		reason = "who answers there knows of no leader"
	}
	what += ": " + reason
	a.told = what
	a.n.joining.Store(&what)
	if a.vain == nil {
		a.vain = make(joinTold)
	}
	switch refused := isRefusal(err); {
	case errors.Is(err, errItself) && len(a.join) > 1:
	case refused && a.vain.news(address, reason, time.Now()):
		a.n.cfg.Logger.Error("the cluster refuses this node", "address", address, "reason", reason)
	case !refused && a.n.ctx.Err() == nil && a.vain.news(address, cause(err), time.Now()):
		a.n.cfg.Logger.Warn("this node can't join at this address, trying on", "address", address, "reason", reason)
	}
}

// cause is the innermost error, which is the same each time: what is around it may name a port that is not.
func cause(err error) string {
	for {
		inner := errors.Unwrap(err)
		if inner == nil {
			return err.Error()
		}
		err = inner
	}
}
