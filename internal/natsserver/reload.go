package natsserver

import (
	"fmt"
	"reflect"
	"runtime"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"
)

// reload applies change to the server's options.
func (s *Server) reload(label string, change func(next *server.Options)) error {
	next := s.opts.Clone()
	change(next)
	keep := next.Clone() // the server modifies the options that it receives
	if err := s.reloadOptions(next); err != nil {
		return fmt.Errorf("nats server: %s: %w", label, err)
	}
	s.opts = keep
	return nil
}

func (s *Server) reloadOptions(next *server.Options) error {
	s.loggingIn.Lock()
	defer s.loggingIn.Unlock()
	return s.srv.ReloadOptions(next)
}

// logIn opens an in-process connection between reloads.
func (s *Server) logIn(opts []nats.Option) (*nats.Conn, error) {
	s.loggingIn.RLock()
	defer s.loggingIn.RUnlock()
	return nats.Connect("", opts...)
}

// calledByReload reports whether the calling goroutine runs a reload. nats-server passes the same
// arguments when it checks an empty login and when it rechecks a connection without a login. A flag
// would therefore admit an empty login that arrives during a reload.
func calledByReload() bool {
	reload := runtime.FuncForPC(reflect.ValueOf((*Server).reloadOptions).Pointer()).Name()
	var callers [32]uintptr
	frames := runtime.CallersFrames(callers[:runtime.Callers(0, callers[:])])
	for {
		frame, more := frames.Next()
		if frame.Function == reload {
			return true
		}
		if !more {
			return false
		}
	}
}
