package natsconn

import (
	"net"
	"testing"

	"github.com/nats-io/nats.go"
)

func TestProbeTimeoutKeepsRejectedLogin(t *testing.T) {
	t.Parallel()
	var d Diagnoser
	for range 2 {
		silent, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			t.Fatalf("Listen returned %v, want no error", err)
		}
		t.Cleanup(func() { silent.Close() })
		d.URLs = append(d.URLs, "nats://"+silent.Addr().String())
	}
	if cause := d.PermanentCause(t.Context(), nats.ErrAuthorization); cause == nil || cause.Kind() != Denied {
		t.Errorf("PermanentCause returned %v, want the rejected login", cause)
	}
}
