package handler

import (
	"testing"

	"github.com/coordd/coordd/internal/protocol/verb"
)

func TestTotalsScanOnlyForHealth(t *testing.T) {
	t.Parallel()
	for _, v := range []*verb.Spec{verb.NamespaceTotals, verb.StaleNamespaceTotals} {
		for body, want := range map[string]bool{`{}`: false, `{"health":true}`: true} {
			r := &Request{Verb: v, Namespace: "ns"}
			if bad := r.Decode(fakeNode{}, []byte(body)); bad != nil {
				t.Fatalf("%s %s: Decode returned %v, want success", v.Name, body, bad)
			}
			if got := r.Class() == Scan; got != want {
				t.Errorf("%s %s: Class is Scan: %t, want %t", v.Name, body, got, want)
			}
		}
	}
}
