package transporttest

import (
	"bytes"
	"strings"
	"sync"

	"github.com/hashicorp/go-hclog"

	"github.com/coordd/coordd/pkg/transport"
)

// Watch is a transport.Observer that counts events by peer name and captures log output.
type Watch struct {
	transport.NopObserver
	mu                           sync.Mutex
	bytesTo, bytesFrom, failures map[string]int
	rejected                     map[transport.Rejection]int
	log                          bytes.Buffer
}

// NewWatch returns an empty Watch.
func NewWatch() *Watch {
	return &Watch{
		bytesTo:   map[string]int{},
		bytesFrom: map[string]int{},
		failures:  map[string]int{},
		rejected:  map[transport.Rejection]int{},
	}
}

func (w *Watch) locked(f func()) {
	w.mu.Lock()
	defer w.mu.Unlock()
	f()
}

// PeerSent implements transport.Observer.
func (w *Watch) PeerSent(peer, _ string, bytes int) { w.locked(func() { w.bytesTo[peer] += bytes }) }

// PeerReceived implements transport.Observer.
func (w *Watch) PeerReceived(peer, _ string, bytes int) {
	w.locked(func() { w.bytesFrom[peer] += bytes })
}

// PeerSendFailed implements transport.Observer.
func (w *Watch) PeerSendFailed(peer, _ string) { w.locked(func() { w.failures[peer]++ }) }

// PeerRejected implements transport.Observer.
func (w *Watch) PeerRejected(kind transport.Rejection) { w.locked(func() { w.rejected[kind]++ }) }

// Rejections returns the number of rejections of the given kind.
func (w *Watch) Rejections(kind transport.Rejection) (n int) {
	w.locked(func() { n = w.rejected[kind] })
	return n
}

// Logger returns a logger that writes to w.
func (w *Watch) Logger() hclog.Logger { return hclog.New(&hclog.LoggerOptions{Output: w}) }

// Write captures log output.
func (w *Watch) Write(b []byte) (int, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.log.Write(b)
}

// Lines returns the number of log lines that contain all of the texts.
func (w *Watch) Lines(texts ...string) (n int) {
	w.mu.Lock()
	defer w.mu.Unlock()
next:
	for line := range strings.Lines(w.log.String()) {
		for _, text := range texts {
			if !strings.Contains(line, text) {
				continue next
			}
		}
		n++
	}
	return n
}
