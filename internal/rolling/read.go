// Package rolling explains the reads that fail during a rolling upgrade because the leader still
// runs an older release.
package rolling

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"

	"google.golang.org/protobuf/proto"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/retry"
	"github.com/coordd/coordd/internal/verb"
	"github.com/coordd/coordd/pkg/client"
)

// newReads are the reads that releases 0.1.0 and 0.2.0 do not subscribe to.
var newReads = []*verb.Spec{verb.JobList, verb.ShardList, verb.ShardGet, verb.SessionGet, verb.NamespaceTotals, verb.NamespaceFeed}

// Ask is like [client.Operator.Ask], but fails immediately and with a clear error if the leader is
// too old for the request.
func Ask(ctx context.Context, op *client.Operator, v *verb.Spec, name string, in, out proto.Message) error {
	if slices.Contains(newReads, v) {
		return askNew(ctx, op, v, name, in, out)
	}
	err := op.Ask(ctx, v.Name, name, in, out)
	if err == nil {
		return nil
	}
	var e *client.Error
	search, ok := in.(interface{ GetContains() string })
	if ok && search.GetContains() != "" && errors.As(err, &e) && strings.HasPrefix(e.Message, "unknown field number") {
		return tooOld("substring search")
	}
	return err
}

// askNew distinguishes an old leader from no leader. NATS reports "no responders" for both, but an
// old leader serves id.list.
func askNew(ctx context.Context, op *client.Operator, v *verb.Spec, name string, in, out proto.Message) error {
	var noResponders atomic.Bool
	once := retry.WithFutile(ctx, func() bool { noResponders.Store(true); return true })
	ask := func() (served bool, err error) {
		noResponders.Store(false)
		err = op.Ask(once, v.Name, name, in, out)
		return !noResponders.Load() || !errors.Is(err, client.ErrNoLeader), err
	}
	for range 2 { // the second round rules out a leader that had only just been elected
		if served, err := ask(); served {
			return err
		}
		err := op.Ask(ctx, verb.IDList.Name, "", &coorddv1.SequenceListRequest{PageSize: 1}, new(coorddv1.SequenceListReply))
		if errors.Is(err, client.ErrDenied) {
			return op.Ask(ctx, v.Name, name, in, out)
		} else if err != nil {
			return err
		}
	}
	if served, err := ask(); served {
		return err
	}
	return tooOld(v.Name)
}

func tooOld(feature string) error {
	e := coorddv1.NewError(coorddv1.CodeBadRequest, fmt.Sprintf("the leader does not support %s: finish upgrading the cluster", feature))
	return &client.Error{Code: e.Code, Number: int(e.Number), Message: e.Message}
}
