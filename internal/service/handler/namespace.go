package handler

import (
	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/machine"
	"github.com/coordd/coordd/internal/verb"
)

func init() {
	bindRead(verb.NamespaceTotals, func(op operation, v *machine.View, _ *coorddv1.TotalsRequest) (*coorddv1.TotalsReply, *coorddv1.Error) {
		return Totals(v, op.ns), nil
	})
}

// Totals returns a namespace's totals. v must be the live view.
func Totals(v *machine.View, ns string) *coorddv1.TotalsReply {
	t := v.Totals(ns)
	return &coorddv1.TotalsReply{Index: v.Index(), Locks: t.Locks, Holders: t.Holds, Waiters: t.Waiters, Sessions: t.Sessions}
}
