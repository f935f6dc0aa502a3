package exchange

import (
	"fmt"
	"runtime/debug"
	"sync"

	"github.com/hashicorp/go-hclog"

	"github.com/coordd/coordd/pkg/transport"
)

// PanicAsError, when deferred, turns a panic of the named field into an error.
func PanicAsError(field string, err *error) {
	if value := recover(); value != nil {
		*err = fmt.Errorf("%s panicked: %v", field, value)
	}
}

// ProtectObserver returns an observer that survives the panics of o, and logs the first one. The
// result also implements transport.PathObserver.
func ProtectObserver(o transport.Observer, logger hclog.Logger) transport.Observer {
	return &protectedObserver{inner: o, logger: logger}
}

type protectedObserver struct {
	inner  transport.Observer
	logger hclog.Logger
	logged sync.Once
}

func (o *protectedObserver) logPanic() {
	if value := recover(); value != nil {
		o.logged.Do(func() { o.logger.Error("transport observer panicked", "panic", value, "stack", string(debug.Stack())) })
	}
}

func (o *protectedObserver) PeerSent(peer, name string, bytes int) {
	defer o.logPanic()
	o.inner.PeerSent(peer, name, bytes)
}

func (o *protectedObserver) PeerReceived(peer, name string, bytes int) {
	defer o.logPanic()
	o.inner.PeerReceived(peer, name, bytes)
}

func (o *protectedObserver) PeerSendFailed(peer, name string) {
	defer o.logPanic()
	o.inner.PeerSendFailed(peer, name)
}

func (o *protectedObserver) PeerRejected(kind transport.Rejection) {
	defer o.logPanic()
	o.inner.PeerRejected(kind)
}

func (o *protectedObserver) PeerRoundTrip(peer, name string, seconds float64) {
	defer o.logPanic()
	o.inner.PeerRoundTrip(peer, name, seconds)
}

var _ transport.PathObserver = (*protectedObserver)(nil)

func (o *protectedObserver) PeerMessage(carrier, kind string) {
	defer o.logPanic()
	if paths, ok := o.inner.(transport.PathObserver); ok {
		paths.PeerMessage(carrier, kind)
	}
}
