package client

import (
	"testing"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
)

func TestGuestSeqPrefersDetailsToMessage(t *testing.T) {
	details := &coorddv1.ErrorDetails{Seq: new(uint64(7))}
	for err, want := range map[*Error]uint64{
		{Code: coorddv1.CodeWindowFull, Message: "the limit is 1024", Details: details}: 7,
		{Code: coorddv1.CodeRequestStale, Details: details}:                             7,
		{Code: coorddv1.CodeWindowFull, Message: "the lowest outstanding one is 9"}:     9,
		{Code: coorddv1.CodeBusy, Message: "the limit is 1024"}:                         0,
	} {
		if got := seqIn(err); got != want {
			t.Errorf("seqIn(%v) = %d, want %d", err, got, want)
		}
	}
}
