package service

import (
	"context"

	"github.com/coordd/coordd/internal/machine"
)

// NamespaceObserver counts events by namespace. Its methods are called concurrently and must return
// quickly.
type NamespaceObserver interface {
	Applied(changes []machine.Change) // on every member, except during a replay
	QuotaExceeded(namespace string)
	RateExceeded(namespace string)
	Overloaded(namespace string) // a request got BUSY, because the namespace has used up its share
}

func (noObserver) Applied([]machine.Change) {}
func (noObserver) QuotaExceeded(string)     {}
func (noObserver) RateExceeded(string)      {}
func (noObserver) Overloaded(string)        {}

// SetNamespaceObserver sets the observer of the state machine and of its service. Call it before
// the node starts.
func (sm *StateMachine) SetNamespaceObserver(o NamespaceObserver) { sm.namespaces = o }

// quotaPage is the number of namespaces that EachQuota reads without yielding the applier.
const quotaPage = 2048

// EachQuota visits the usage and the quota of each namespace in this node's replica.
func (s *Service) EachQuota(ctx context.Context, visit func(*machine.QuotaInfo)) error {
	after := ""
	for {
		page, err := inspect(ctx, s, func(v machine.Reader) []machine.QuotaInfo { return v.Quotas(after, quotaPage) })
		if err != nil {
			return err
		}
		for i := range page {
			visit(&page[i])
		}
		if len(page) < quotaPage {
			return nil
		}
		after = page[len(page)-1].Namespace
	}
}
