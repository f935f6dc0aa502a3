package hold

import (
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"
	"google.golang.org/protobuf/types/known/timestamppb"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
)

// plainKey is a Key that does not encrypt.
type plainKey struct{}

func (plainKey) Nonce() []byte                     { return []byte("nonce") }
func (plainKey) Seal(plain []byte) []byte          { return plain }
func (plainKey) Open(sealed []byte) ([]byte, bool) { return sealed, true }

func scheduled(now int64) Spec {
	spec := acquire(0)
	spec.Key, spec.Job = plainKey{}, &coorddv1.LockOnceRequest{Cron: "* * * * *", Timezone: "UTC", Time: timestamppb.New(time.Unix(now, 0))}
	return spec
}

func TestJobRetryKeepsScheduledKey(t *testing.T) {
	t.Parallel()
	first := start(t, "upgraded", scheduled(0))
	first.reply(1, "lock.once", &coorddv1.LockOnceReply{Key: "first"})
	take := first.sent[1].request.(*coorddv1.LockTakeRequest)

	retry := start(t, "upgraded", scheduled(60))
	retry.reply(1, "lock.once", &coorddv1.LockOnceReply{Key: "second"})
	if got := retry.sent[1].request.(*coorddv1.LockTakeRequest).Fingerprint; got != take.Fingerprint {
		t.Errorf("the caller's time changes the fingerprint: %#x, %#x", take.Fingerprint, got)
	}
	retry.reply(2, "lock.take", &coorddv1.LockTakeReply{State: coorddv1.LockAcquireReply_GRANTED, Session: 3, Fence: 9, Repeated: true, Sealed: take.Sealed})
	if m := retry.sent[2].request.(*coorddv1.LockOnceRequest); m.Key != "first" || m.Cron != "" || m.Timezone != "" || m.Time != nil {
		t.Errorf("the retry confirms %v", m)
	}
}

func TestJobScheduleFailsClearlyAtOldLeader(t *testing.T) {
	t.Parallel()
	s := start(t, "", scheduled(0))
	s.reply(1, "lock.once", coorddv1.NewError(coorddv1.CodeBadRequest, "unknown field number 6 in coordd.v1.LockOnceRequest"))
	if s.want(coorddv1.CodeBadRequest); !strings.Contains(s.result.Err.Message, "upgrade all nodes") || len(s.sent) != 1 {
		t.Errorf("%v after %v", s.result.Err, s.sent)
	}
}

func TestJobBoundaryWarningReachesCaller(t *testing.T) {
	t.Parallel()
	spec := acquire(0)
	spec.Job = &coorddv1.LockOnceRequest{Per: durationpb.New(time.Minute)}
	s := start(t, "upgraded", spec)
	s.reply(1, "lock.once", &coorddv1.LockOnceReply{Key: "k", Warning: "near"})
	s.reply(2, "lock.take", granted)
	s.reply(3, "lock.once", &coorddv1.LockOnceReply{Key: "k"})
	if s.want(""); s.result.Warning != "near" {
		t.Errorf("%+v", s.result)
	}
}
