package tcp

import (
	"maps"
	"strings"
	"sync"
	"time"

	"github.com/coordd/coordd/internal/base/loglimit"
	"github.com/coordd/coordd/pkg/raft"
	"github.com/coordd/coordd/pkg/transport"
)

// Limits on the logging that remote peers can trigger. There can be many unknown peers, and each
// can cause a different error on every attempt, for example by changing its certificate name.
// maxRejections limits the lines per key in each window, and maxCallers limits the keys.
const (
	maxRejections   = 16
	maxCallers      = 256
	rejectionWindow = time.Hour
)

// callerKey is the prefix of keys derived from remote addresses.
const callerKey = "caller "

// logDedup remembers the last text logged under each key, so that only changes are logged.
type logDedup struct {
	mu         sync.Mutex
	states     map[string]string
	rejections map[string]string
	// The limits are separate, so that connecting peers cannot hide the lines about members.
	callers, members loglimit.Limiter
}

func newLogDedup() *logDedup {
	limit := loglimit.Limiter{Window: rejectionWindow, Lines: maxRejections, Keys: maxCallers}
	return &logDedup{states: map[string]string{}, rejections: map[string]string{}, callers: limit, members: limit}
}

// changed records text and reports whether it differs from the previous text for key.
func (n *logDedup) changed(key, text string) bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	changed := n.states[key] != text
	n.states[key] = text
	return changed
}

// rejection is like changed but rate-limited. Use it for text that a remote node can influence.
func (n *logDedup) rejection(key, text string, now time.Time) bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	limit := &n.members
	if strings.HasPrefix(key, callerKey) {
		limit = &n.callers
	}
	if n.rejections[key] == text || !limit.Allow(now, key) {
		return false
	}
	if len(n.rejections) >= 2*maxCallers {
		clear(n.rejections) // each current rejection is logged once more
	}
	n.rejections[key] = text
	return true
}

// forget clears the last rejection of all keys with the prefix, so that the next one is logged. The
// limits are kept; otherwise a connecting peer that is alternately rejected and admitted could
// flood the log.
func (n *logDedup) forget(prefix string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	maps.DeleteFunc(n.rejections, func(key, _ string) bool { return strings.HasPrefix(key, prefix) })
}

// callerLogKey returns the deduplication key for connecting peers from origin. member is 0 unless
// the connecting peer is a known peer.
func callerLogKey(origin string, member raft.MemberID, kind transport.Rejection) string {
	return callerKey + origin + " " + member.String() + " " + string(kind)
}
