package rolling

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"
	"google.golang.org/protobuf/proto"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/protocol/verb"
	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/pkg/client"
)

func TestReadDistinguishesAnOldLeaderFromNone(t *testing.T) {
	s, err := server.NewServer(&server.Options{DontListen: true, NoSigs: true})
	testenv.Must(t, err)
	s.Start()
	defer s.Shutdown()
	nc, err := nats.Connect("", nats.InProcessServer(s))
	testenv.Must(t, err)
	defer nc.Close()
	names := map[*verb.Spec]string{verb.JobGet: "x", verb.LockOnce: "x"}
	read := func(timeout time.Duration, v *verb.Spec, in proto.Message) error {
		c, err := client.New(nc, client.WithTimeout(timeout))
		testenv.Must(t, err)
		defer c.Close()
		return Read(t.Context(), c.Operator(), v, names[v], in, v.NewReply())
	}
	serve := func(v *verb.Spec, response *nats.Msg) {
		_, err := nc.Subscribe(v.Subject("default", names[v]), func(m *nats.Msg) { _ = m.RespondMsg(response) })
		testenv.Must(t, err)
	}

	err = read(200*time.Millisecond, verb.NamespaceTotals, new(coorddv1.TotalsRequest))
	if !errors.Is(err, client.ErrNoLeader) && !errors.Is(err, client.ErrTimeout) {
		t.Errorf("without a leader: %v", err)
	}

	serve(verb.IDList, new(nats.Msg))
	rejection, err := proto.Marshal(&coorddv1.ErrorReply{Error: coorddv1.NewError(coorddv1.CodeBadRequest, "unknown field number 8 in coordd.v1.LockListRequest")})
	testenv.Must(t, err)
	for _, v := range []*verb.Spec{verb.LockList, verb.JobList, verb.ShardList, verb.LockOnce, verb.StaleNamespaceTotals,
		verb.StaleLockList} {
		header := nats.Header{"Nats-Service-Error-Code": {"400"}, "Nats-Service-Error": {"BAD_REQUEST"}}
		serve(v, &nats.Msg{Data: rejection, Header: header})
	}
	for v, in := range map[*verb.Spec]proto.Message{
		verb.NamespaceTotals: new(coorddv1.TotalsRequest),
		verb.LockList:        &coorddv1.LockListRequest{Contains: "x"},
		verb.JobList:         &coorddv1.JobListRequest{Unhealthy: true},
		verb.ShardList:       &coorddv1.ShardListRequest{Unhealthy: true},
		verb.JobGet:          new(coorddv1.JobGetRequest),
		verb.LockOnce:        &coorddv1.LockOnceRequest{ByTime: proto.Bool(false)},

		verb.StaleNamespaceTotals: &coorddv1.TotalsRequest{Health: true},
		verb.StaleLockList:        &coorddv1.LockListRequest{CollapseShards: true},
	} {
		err := read(testenv.Timeout, v, in)
		e, ok := errors.AsType[*client.Error](err)
		if !ok || e.Code != coorddv1.CodeBadRequest || e.Details.GetReason() != "leader_too_old" {
			t.Errorf("%v with an old leader: got %#v, want BAD_REQUEST with reason leader_too_old", v, err)
		}
	}

	_, err = nc.Subscribe(verb.LockList.Subject("old", ""), func(m *nats.Msg) { _ = m.Respond(nil) })
	testenv.Must(t, err)
	c, err := client.New(nc, client.WithNamespace("old"), client.WithTimeout(testenv.Timeout))
	testenv.Must(t, err)
	defer c.Close()
	err = Require(t.Context(), c.Operator(), verb.ShardForget, "")
	if e, ok := errors.AsType[*client.Error](err); !ok || e.Details.GetReason() != "leader_too_old" {
		t.Errorf("Require of shard.forget with an old leader returned %v, want reason leader_too_old", err)
	}

	op, err := c.Operator().In("default")
	testenv.Must(t, err)
	for feature, test := range map[string]struct {
		err         error
		needsFormat bool
	}{
		"quota.set":   {Require(t.Context(), op, verb.QuotaSet, ""), true},
		"quota.list":  {Require(t.Context(), op, verb.QuotaList, ""), false},
		"job.forget":  {Require(t.Context(), op, verb.JobForget, "x"), true},
		"job.get":     {read(testenv.Timeout, verb.JobGet, new(coorddv1.JobGetRequest)), false},
		"lock.unmark": {RequireUnmarkByTime(t.Context(), op, "x"), true},
	} {
		if test.err == nil || strings.Contains(test.err.Error(), "finish") != test.needsFormat {
			t.Errorf("the check of %s with an old leader returned %v, want an error that names `upgrade finish`: %t",
				feature, test.err, test.needsFormat)
		}
	}

	serve(verb.NamespaceTotals, new(nats.Msg))
	if err := read(testenv.Timeout, verb.NamespaceTotals, new(coorddv1.TotalsRequest)); err != nil {
		t.Errorf("with a new leader: %v", err)
	}
}
