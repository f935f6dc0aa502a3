package service

import (
	"context"

	"google.golang.org/protobuf/proto"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/protocol/verb"
	"github.com/coordd/coordd/internal/service/handler"
)

func init() {
	bindAdmin(verb.QuotaList, changeTimeout, func(*Config) bool { return true }, runQuotaList)
}

// runQuotaList reads one page on the applier goroutine, because only the live state has the usage.
func runQuotaList(ctx context.Context, r *leadership, in *coorddv1.QuotaListRequest) (proto.Message, *coorddv1.Error) {
	s := r.s
	var page proto.Message
	var failed *coorddv1.Error
	err := s.afterBarrier(ctx, func() { page, failed = handler.ListQuotas(s.handlerNode(), s.sm.machine.Live(), in) })
	switch {
	case err == nil:
		return page, failed
	case ctx.Err() != nil:
		return nil, nil
	}
	return nil, s.adminError("list quotas", err)
}
