package tcp

import (
	"strings"
	"sync"
	"time"

	"github.com/coordd/coordd/pkg/raft"
	"github.com/coordd/coordd/pkg/transport"
)

// Limits on the logging that remote peers can trigger. There can be many unknown peers, and each
// can cause a different error on every attempt, for example by changing its certificate name.
// maxRejections limits the lines per key in each window, and maxCallers limits the number of
// connecting peer keys. The number of peer keys is bounded by the cluster size.
const (
	maxRejections   = 16
	maxCallers      = 256
	rejectionWindow = time.Hour
)

// callerKey is the prefix of keys derived from remote addresses.
const callerKey = "caller "

// logDedup remembers the last text logged under each key, to suppress repeated log lines.
type logDedup struct {
	mu      sync.Mutex
	known   map[string]*logEntry
	callers int // number of keys with the prefix callerKey
}

// logEntry is the logging state of one key.
type logEntry struct {
	text       string    // last logged text; empty after forget
	rejections int       // lines logged in the current window
	since      time.Time // start of the current window
}

func newLogDedup() *logDedup { return &logDedup{known: map[string]*logEntry{}} }

// changed records text and reports whether it differs from the previous text for key. key must not
// have the callerKey prefix.
func (n *logDedup) changed(key, text string) bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	e := n.entry(key, time.Time{})
	changed := e.text != text
	e.text = text
	return changed
}

// rejection is like changed but rate-limited. Use it for text that a remote node can influence.
func (n *logDedup) rejection(key, text string, now time.Time) bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	e := n.entry(key, now)
	if e == nil {
		return false
	}
	if now.Sub(e.since) >= rejectionWindow {
		e.rejections = 0
		e.since = now
	}
	if e.text == text || e.rejections >= maxRejections {
		return false
	}
	e.text = text
	e.rejections++
	return true
}

// entry returns the entry for key, creating it if necessary. entry returns nil if the connecting
// peer limit is reached.
func (n *logDedup) entry(key string, now time.Time) *logEntry {
	if e := n.known[key]; e != nil {
		return e
	}
	if strings.HasPrefix(key, callerKey) {
		if n.callers >= maxCallers {
			n.expire(now)
		}
		if n.callers >= maxCallers {
			return nil
		}
		n.callers++
	}
	e := &logEntry{since: now}
	n.known[key] = e
	return e
}

// expire removes the connecting peer entries whose window has elapsed.
func (n *logDedup) expire(now time.Time) {
	for key, e := range n.known {
		if strings.HasPrefix(key, callerKey) && now.Sub(e.since) >= rejectionWindow {
			delete(n.known, key)
			n.callers--
		}
	}
}

// forget clears the last text of all keys with the prefix, so that the next text is logged. The
// rejection count is kept; otherwise a connecting peer that is alternately rejected and admitted
// could flood the log.
func (n *logDedup) forget(prefix string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	for key, e := range n.known {
		if strings.HasPrefix(key, prefix) {
			e.text = ""
		}
	}
}

// callerLogKey returns the deduplication key for connecting peers from origin. member is 0 unless
// the connecting peer is a known peer.
func callerLogKey(origin string, member raft.MemberID, kind transport.Rejection) string {
	return callerKey + origin + " " + member.String() + " " + string(kind)
}
