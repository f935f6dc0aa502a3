package cli

import (
	"net/http"
	"testing"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/protocol/verb"
)

func TestDiagnosisUsesFieldsWithoutText(t *testing.T) {
	t.Parallel()
	for _, want := range []bool{false, true} {
		link := &coorddv1.PeerLink{Name: "n2", Error: "reworded", HandshakeFailed: &want, BootstrapRejected: &want}
		if got := handshakeFailed(link); got != want {
			t.Errorf("handshakeFailed(%v) = %t, want %t", link, got, want)
		}
		node := &coorddv1.NodeStatus{FirstStart: "reworded", Links: []*coorddv1.PeerLink{link}}
		if got := bootstrapRejected(node, "n2"); got != want {
			t.Errorf("bootstrapRejected(%v) = %t, want %t", node, got, want)
		}
	}
	response := &http.Response{Header: http.Header{verb.HeaderReason: {"tls_required"}}}
	if !requiresTLS(response, []byte("reworded")) {
		t.Errorf("requiresTLS with header %v = false, want true", response.Header)
	}
}
