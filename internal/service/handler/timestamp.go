package handler

import (
	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/protocol/verb"
)

func init() {
	bindCheck(verb.TSWindow, checkTimestamps)
}

// checkTimestamps validates a request that the leader's timestamp oracle serves.
func checkTimestamps(m *coorddv1.TimestampRequest) *coorddv1.Error {
	if m.Count > verb.MaxTimestamps {
		return Errorf(coorddv1.CodeCountTooLarge, "count %d exceeds the limit of %d timestamps per request",
			m.Count, verb.MaxTimestamps)
	}
	return nil
}
