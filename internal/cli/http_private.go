package cli

import "strings"

// isNotHTTP reports whether the server sent something other than HTTP, or sent data first, as NATS
// does. net/http has no error types for these cases.
func isNotHTTP(err error) bool {
	return strings.Contains(err.Error(), "malformed HTTP") || strings.Contains(err.Error(), "readLoopPeekFail")
}
