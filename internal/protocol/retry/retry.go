package retry

import coorddv1 "github.com/coordd/coordd/api/coordd/v1"

// IsCached reports whether the cluster stores a rejection with this code under the command's seq,
// so that all attempts get the same rejection. Other codes apply only to a single attempt.
func IsCached(code string) bool {
	switch code {
	case coorddv1.CodeSessionExpired, coorddv1.CodeSessionUnknown, coorddv1.CodeWrongCluster,
		coorddv1.CodeRequestStale, coorddv1.CodeWindowFull, coorddv1.CodeBusy, coorddv1.CodeNotLeader:
		return false
	}
	return true
}

// NotExecuted reports whether an error response proves that the corresponding attempt was not
// executed.
func NotExecuted(code string) bool {
	return code != coorddv1.CodeTimeout && code != coorddv1.CodeOutcomeUnknown
}
