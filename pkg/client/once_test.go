package client

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"
	"google.golang.org/protobuf/proto"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/protocol/callopt"
)

// withOnceLeader returns a client whose lock.once requests go to respond.
func withOnceLeader(t *testing.T, respond func(*coorddv1.LockOnceRequest) (key string, err *coorddv1.Error)) *Client {
	srv := startNATS(t, &server.Options{})
	nc := dialNATS(t, srv)
	_, err := nc.Subscribe("coord.v1.default.lock.once.job", func(m *nats.Msg) {
		var req coorddv1.LockOnceRequest
		_ = unmarshal(m.Data, &req)
		key, rejection := respond(&req)
		reply := nats.NewMsg(m.Reply)
		if reply.Data, _ = proto.Marshal(&coorddv1.LockOnceReply{Key: key}); rejection != nil {
			reply.Data, _ = proto.Marshal(&coorddv1.ErrorReply{Error: rejection})
			reply.Header = nats.Header{coorddv1.ErrorHeader: {rejection.Message}, coorddv1.ErrorCodeHeader: {fmt.Sprint(rejection.Number)}}
		}
		_ = m.RespondMsg(reply)
	})
	check(t, err)
	check(t, nc.Flush())
	return connectTo(t, srv)
}

func TestJobKeysAtAnOldLeader(t *testing.T) {
	bubble(t, func(t *testing.T) {
		c := withOnceLeader(t, func(r *coorddv1.LockOnceRequest) (string, *coorddv1.Error) {
			if r.Time != nil || r.Cron != "" {
				return "", coorddv1.NewError(coorddv1.CodeBadRequest, "unknown field number 8 in coordd.v1.LockOnceRequest")
			}
			return "period", nil
		})
		if key, err := c.PeriodKey(t.Context(), "job", time.Hour); key != "period" || err != nil {
			t.Errorf("PeriodKey: %q, %v", key, err)
		}
		if key, err := c.CronKey(t.Context(), "job", "@daily", "", 0); key != "" || err == nil || !strings.Contains(err.Error(), "upgrade all nodes") {
			t.Errorf("CronKey: %q, %v", key, err)
		}
	})
}

func TestJobCronKeyResendsStaleTimeWithSameStart(t *testing.T) {
	bubble(t, func(t *testing.T) {
		began := time.Now()
		c := withOnceLeader(t, func(r *coorddv1.LockOnceRequest) (string, *coorddv1.Error) {
			switch sent := r.Time.AsTime(); {
			case time.Since(began) < 3*time.Second:
				return "", coorddv1.NewError(coorddv1.CodeNotLeader, "")
			case time.Since(sent) > 2*time.Second:
				return "", coorddv1.NewError(coorddv1.CodeTimeOverflow, "")
			default:
				return sent.Add(-r.Elapsed.AsDuration()).String(), nil
			}
		})
		start := time.Now().Add(-time.Hour).Truncate(time.Millisecond)
		if key, err := c.CronKey(t.Context(), "job", "@daily", "", time.Hour); key != start.UTC().String() || err != nil {
			t.Errorf("got %q, %v; want the start %v", key, err, start)
		}
	})
}

func TestJobPeriodKeyReportsWarning(t *testing.T) {
	bubble(t, func(t *testing.T) {
		const want = "any text"
		reply, err := proto.Marshal(&coorddv1.LockOnceReply{Key: "period", Warning: want})
		check(t, err)
		srv := startNATS(t, &server.Options{})
		nc := dialNATS(t, srv)
		_, err = nc.Subscribe("coord.v1.default.lock.once.job", func(m *nats.Msg) { _ = m.Respond(reply) })
		check(t, err)
		check(t, nc.Flush())

		var got string
		ctx := callopt.With(t.Context(), func(o *callopt.Options) {
			o.OnWarning = func(warning string) { got = warning }
		})
		_, err = connectTo(t, srv).PeriodKey(ctx, "job", time.Hour)
		check(t, err)
		if got != want {
			t.Errorf("PeriodKey reported the warning %q, want %q", got, want)
		}
	})
}
