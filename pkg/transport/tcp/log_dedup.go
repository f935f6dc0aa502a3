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
	maxRefusals  = 16
	maxCallers   = 256
	refusalsSpan = time.Hour
)

// callerKey begins the keys that remote addresses make.
const callerKey = "caller "

// notices remembers what was logged last under a key, so that it is logged once until it changes.
type notices struct {
	mu      sync.Mutex
	known   map[string]*notice
	callers int // keys that begin with callerKey
}

// notice is what was logged under one key.
type notice struct {
	text     string    // the last one; empty: forgotten
	refusals int       // lines in the present span
	since    time.Time // when that began
}

func newNotices() *notices { return &notices{known: map[string]*notice{}} }

// changed reports whether text is news under this key, which is not one of a caller.
func (n *notices) changed(key, text string) bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	e := n.entry(key, time.Time{})
	news := e.text != text
	e.text = text
	return news
}

// refusal is changed for texts that others choose.
func (n *notices) refusal(key, text string, now time.Time) bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	e := n.entry(key, now)
	if e == nil {
		return false
	}
	if now.Sub(e.since) >= refusalsSpan {
		e.refusals, e.since = 0, now
	}
	if e.text == text || e.refusals >= maxRefusals {
		return false
	}
	e.text = text
	e.refusals++
	return true
}

// entry returns what is known under a key; nil: there is no room for one more caller.
func (n *notices) entry(key string, now time.Time) *notice {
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
	e := &notice{since: now}
	n.known[key] = e
	return e
}

// expire drops the callers whose span is over.
func (n *notices) expire(now time.Time) {
	for key, e := range n.known {
		if strings.HasPrefix(key, callerKey) && now.Sub(e.since) >= refusalsSpan {
			delete(n.known, key)
			n.callers--
		}
	}
}

// forget makes the next text news under all keys that begin so. How many refusals were logged stays: otherwise who is
// refused and admitted by turns would fill the log.
func (n *notices) forget(prefix string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	for key, e := range n.known {
		if strings.HasPrefix(key, prefix) {
			e.text = ""
		}
	}
}

// noticeKey is the key for what callers of an origin do; member is 0 unless it is a known one.
func noticeKey(origin string, member raft.MemberID, kind transport.Rejection) string {
	return callerKey + origin + " " + member.String() + " " + string(kind)
}
