package cli

import (
	"syscall"
	"testing"
)

func TestDrillDetectsRejectionByCode(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		code, refusedCode int
		want              string
	}{{0, 0, drillAccepted}, {1, 0, drillRejected}, {123, 0, drillRejected}, {124, 0, drillFailed}, {127, 0, drillFailed}, {137, 0, drillFailed},
		{0, 3, drillAccepted}, {1, 3, drillFailed}, {3, 3, drillRejected}, {255, 255, drillRejected}} {
		r := drillResource{RefusedCode: c.refusedCode}
		if got := r.outcome(syscall.WaitStatus(c.code << 8)); got.Outcome != c.want {
			t.Errorf("%+v: %v", c, got)
		}
	}
}
