package gateway

import (
	"net/http/httptest"
	"testing"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
)

func TestRetryOnAnotherNodeClosesConnection(t *testing.T) {
	t.Parallel()
	for code, want := range map[string]string{coorddv1.CodeNotLeader: "close", coorddv1.CodeBusy: "", coorddv1.CodeLocked: ""} {
		w := httptest.NewRecorder()
		writeError(w, reject(code, "rejected"))
		if got := w.Header().Get("Connection"); got != want {
			t.Errorf("the response for %s has the Connection header %q, want %q", code, got, want)
		}
	}
}
