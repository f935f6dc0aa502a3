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
	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/internal/verb"
	"github.com/coordd/coordd/pkg/client"
)

func TestAskDistinguishesAnOldLeaderFromNone(t *testing.T) {
	s, err := server.NewServer(&server.Options{DontListen: true, NoSigs: true})
	testenv.Must(t, err)
	s.Start()
	defer s.Shutdown()
	nc, err := nats.Connect("", nats.InProcessServer(s))
	testenv.Must(t, err)
	defer nc.Close()
	ask := func(timeout time.Duration, v *verb.Spec, in proto.Message) error {
		c, err := client.New(nc, client.WithTimeout(timeout))
		testenv.Must(t, err)
		defer c.Close()
		return Ask(t.Context(), c.Operator(), v, "", in, v.NewReply())
	}
	serve := func(v *verb.Spec, response *nats.Msg) {
		_, err := nc.Subscribe(v.Subject("default", ""), func(m *nats.Msg) { _ = m.RespondMsg(response) })
		testenv.Must(t, err)
	}

	err = ask(200*time.Millisecond, verb.NamespaceTotals, new(coorddv1.TotalsRequest))
	if !errors.Is(err, client.ErrNoLeader) && !errors.Is(err, client.ErrTimeout) {
		t.Errorf("without a leader: %v", err)
	}

	serve(verb.IDList, new(nats.Msg))
	rejection, err := proto.Marshal(&coorddv1.ErrorReply{Error: coorddv1.NewError(coorddv1.CodeBadRequest, "unknown field number 8 in coordd.v1.LockListRequest")})
	testenv.Must(t, err)
	serve(verb.LockList, &nats.Msg{Data: rejection, Header: nats.Header{"Nats-Service-Error-Code": {"400"}, "Nats-Service-Error": {"BAD_REQUEST"}}})
	for v, in := range map[*verb.Spec]proto.Message{verb.NamespaceTotals: new(coorddv1.TotalsRequest), verb.LockList: &coorddv1.LockListRequest{Contains: "x"}} {
		if err := ask(testenv.Timeout, v, in); !errors.Is(err, client.ErrBadRequest) || !strings.Contains(err.Error(), "finish upgrading") {
			t.Errorf("%v with an old leader: %v", v, err)
		}
	}

	serve(verb.NamespaceTotals, new(nats.Msg))
	if err := ask(testenv.Timeout, verb.NamespaceTotals, new(coorddv1.TotalsRequest)); err != nil {
		t.Errorf("with a new leader: %v", err)
	}
}
