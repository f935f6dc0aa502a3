package cli

import (
	"bufio"
	"net/http"
	"strings"
	"testing"

	"github.com/coordd/coordd/internal/test/repo/libsource"
)

func TestHTTPErrorsForOtherProtocolsAreRecognized(t *testing.T) {
	t.Parallel()
	_, err := http.ReadResponse(bufio.NewReader(strings.NewReader("INFO {}\r\n")), nil)
	if err == nil || !isNotHTTP(err) {
		t.Errorf("ReadResponse returned %v, want an error that isNotHTTP recognizes; update http_private.go", err)
	}
	// This error requires a greeting that wins a race with the request.
	libsource.WantPrefixes(t, "net/http", "http_private.go", "readLoopPeekFail")
}
