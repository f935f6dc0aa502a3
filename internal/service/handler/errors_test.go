package handler

import (
	"testing"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/machine"
	"github.com/coordd/coordd/internal/protocol/verb"
)

// Every code that the machine can return is defined in the API.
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
		{"id.alloc", "orders", coorddv1.CodeSeqExhausted, "sequence is exhausted: 1 remaining", `sequence "orders" is exhausted: 1 remaining`},
		{"id.alloc", "orders", coorddv1.CodeRestored, "sequence was restored from a backup", `sequence "orders" was restored from a backup`},
		{"id.alloc", "orders", coorddv1.CodeSeqNotFound, "sequence not found", `sequence "orders" not found`},
		{"id.advance", "orders", coorddv1.CodeSeqBackward, "sequences cannot move backward", `sequence "orders": sequences cannot move backward`},
		{"id.confirm", "orders", coorddv1.CodeNotHeld, "number 7 is not reserved", `sequence "orders": number 7 is not reserved`},
		{"id.confirm", "orders", coorddv1.CodeSessionExpired, "session 3 has expired", "session 3 has expired"},
		{"worker.acquire", "eu", coorddv1.CodePoolFull, "pool is full", `pool "eu" is full`},
		{"worker.confirm", "eu", coorddv1.CodeNotFound, "pool not found", `pool "eu" not found`},
		{"worker.accept-clock", "", coorddv1.CodeBadRequest, "clocks differ", "clocks differ"},
		{"lock.release", "orders", coorddv1.CodeNotHeld, "sequence is not a lock", "sequence is not a lock"},
	} {
		if got := withName(tt.verb, tt.name, tt.code, tt.text); got != tt.want {
			t.Errorf("%s of %s, %s: %q, want %q", tt.verb, tt.name, tt.text, got, tt.want)
		}
	}
}

func TestErrorTextNamesResourceAndHolder(t *testing.T) {
	t.Parallel()
	for _, tt := range []struct {
		verb   *verb.Spec
		name   string
		code   machine.Code
		detail machine.Detail
		want   string
	}{
		{verb.IDAlloc, "orders", machine.CodeSeqNotFound, machine.Detail{Text: "sequence not found"},
			`sequence "orders" not found`},
		{verb.LockAcquire, "a", machine.CodeLocked, machine.Detail{Text: "the lock is held", Holder: "w1", Fence: 4},
			`lock "a" is held by "w1" (fence 4, 0.0 s left)`},
		{verb.LockAcquireAll, "", machine.CodeLocked, machine.Detail{Text: `the lock is held: "b"`, Holder: "w1", Fence: 4},
			`lock "b" is held by "w1" (fence 4, 0.0 s left)`},
		{verb.LockAcquire, "a", machine.CodeLocked, machine.Detail{Text: "other requests are already queued for the lock", HolderID: 2, Fence: 4},
			`lock "a" is held by session 2 (fence 4, 0.0 s left); other requests are already queued for the lock`},
		{verb.LockAcquireAll, "", machine.CodeLocked, machine.Detail{Text: `other requests are already queued for the lock: "b: \"c\""`},
			`other requests are already queued for the lock: "b: \"c\""`},
		// A reply that an earlier release cached keeps its text.
		{verb.IDAlloc, "orders", machine.CodeSeqNotFound, machine.Detail{Text: "no such sequence"},
			`sequence "orders": no such sequence`},
		{verb.LockAcquire, "a", machine.CodeInternal, machine.Detail{Text: "100% unknown"}, "100% unknown"},
	} {
		if got := errorText(tt.verb, tt.name, &machine.Reply{Code: tt.code, Detail: &tt.detail}); got != tt.want {
			t.Errorf("errorText(%q) = %q, want %q", tt.detail.Text, got, tt.want)
		}
	}
}
