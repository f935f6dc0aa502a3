package gateway

import (
	"net/http"
	"reflect"
	"sync/atomic"
)

// shutdownField is the private field of http.Server that Shutdown sets. net/http neither exports
// that state nor calls a function that is registered too late, as by a request that middleware has
// delayed.
const shutdownField = "inShutdown"

// shutdownFlag returns nil if this version of Go lacks the field.
func shutdownFlag(server *http.Server, name string) *atomic.Bool {
	flag := reflect.ValueOf(server).Elem().FieldByName(name)
	if !flag.IsValid() || flag.Type() != reflect.TypeFor[atomic.Bool]() {
		return nil
	}
	return (*atomic.Bool)(flag.Addr().UnsafePointer())
}
