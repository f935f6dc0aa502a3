package handler

import (
	"testing"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/machine"
)

// Every code that the machine can give is one of the contract.
func TestErrorCodesOfMachineAreInContract(t *testing.T) {
	t.Parallel()
	n := 0
	for c := machine.Code(1); c != 0; c++ { // up to 255
		name := c.String()
		if _, ok := coorddv1.LookupCode(name); !ok {
			t.Errorf("code %d, %s, is not in the contract", c, name)
		}
		if name != "INTERNAL" {
			n++
		}
	}
	if n < 19 {
		t.Errorf("only %d codes of the machine were seen", n)
	}
}

func TestRejectionsNameTheirResource(t *testing.T) {
	t.Parallel()
	for _, tt := range []struct{ verb, name, code, text, want string }{
		{"id.alloc", "orders", coorddv1.CodeSeqExhausted, "sequence is exhausted: 1 left", `sequence "orders" is exhausted: 1 left`},
		{"id.alloc", "orders", coorddv1.CodeRestored, "the sequence is restored from a backup", `sequence "orders" is restored from a backup`},
		{"id.alloc", "orders", coorddv1.CodeSeqNotFound, "no such sequence", `there is no sequence "orders"`},
		{"id.advance", "orders", coorddv1.CodeSeqBackward, "sequences only move forward", `sequence "orders": sequences only move forward`},
		{"id.confirm", "orders", coorddv1.CodeNotHeld, "number is not reserved so", `sequence "orders": number is not reserved so`},
		{"id.confirm", "orders", coorddv1.CodeSessionExpired, "session 3 has ended", "session 3 has ended"},
		{"worker.acquire", "eu", coorddv1.CodePoolFull, "pool is full", `pool "eu" is full`},
		{"worker.confirm", "eu", coorddv1.CodeNotFound, "no such pool", `there is no pool "eu"`},
		{"worker.accept-clock", "", coorddv1.CodeBadRequest, "clocks differ", "clocks differ"},
		{"lock.release", "orders", coorddv1.CodeNotHeld, "the sequence is not this", "the sequence is not this"},
	} {
		if got := withName(tt.verb, tt.name, tt.code, tt.text); got != tt.want {
			t.Errorf("%s of %s, %s: %q, want %q", tt.verb, tt.name, tt.text, got, tt.want)
		}
	}
}
