package tcp

import (
	"strings"
	"sync"
	"time"

	"github.com/coordd/coordd/pkg/raft"
	"github.com/coordd/coordd/pkg/transport"
)

// What others can have us log. A stranger may come with another fault each time, such as another name in his certificate,
// and in a crowd: so many lines there are in a span under one key, and so many keys of callers. Of peers there are as many
// keys as the configuration makes.
const (
	maxRejections   = 16
	maxCallers      = 256
	rejectionWindow = time.Hour
)

// callerKey begins the keys that remote addresses make.
const callerKey = "caller "

// logDedup remembers what was logged last under a key, so that it is logged once until it changes.
type logDedup struct {
	mu      sync.Mutex
	known   map[string]*logEntry
	callers int // keys that begin with callerKey
}

// logEntry is what was logged under one key.
type logEntry struct {
	text       string    // the last one; empty: forgotten
	rejections int       // lines in the present span
	since      time.Time // when that began
}

func newLogDedup() *logDedup { return &logDedup{known: map[string]*logEntry{}} }

// changed reports whether text is news under this key, which is not one of a caller.
func (n *logDedup) changed(key, text string) bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	e := n.entry(key, time.Time{})
	news := e.text != text
	e.text = text
	return news
}

// rejection is changed for texts that others choose.
func (n *logDedup) rejection(key, text string, now time.Time) bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	e := n.entry(key, now)
	if e == nil {
		return false
	}
	if now.Sub(e.since) >= rejectionWindow {
		e.rejections, e.since = 0, now
	}
	if e.text == text || e.rejections >= maxRejections {
		return false
	}
	e.text = text
	e.rejections++
	return true
}

// entry returns what is known under a key; nil: there is no room for one more caller.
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

// expire drops the callers whose span is over.
func (n *logDedup) expire(now time.Time) {
	for key, e := range n.known {
		if strings.HasPrefix(key, callerKey) && now.Sub(e.since) >= rejectionWindow {
			delete(n.known, key)
			n.callers--
		}
	}
}

// forget makes the next text news under all keys that begin so. How many refusals were logged stays: otherwise who is
// refused and admitted by turns would fill the log.
func (n *logDedup) forget(prefix string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	for key, e := range n.known {
		if strings.HasPrefix(key, prefix) {
			e.text = ""
		}
	}
}

// callerLogKey is the key for what callers of an origin do; member is 0 unless it is a known one.
func callerLogKey(origin string, member raft.MemberID, kind transport.Rejection) string {
	return callerKey + origin + " " + member.String() + " " + string(kind)
}
