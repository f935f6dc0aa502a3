// Package operator shows how to run controller-runtime's manager on a coordd election. Copy the two
// functions into an operator; docs/adapters.md explains them.
package operator

import (
	"context"
	"log"

	"k8s.io/client-go/rest"
	"sigs.k8s.io/controller-runtime/pkg/manager"
	"sigs.k8s.io/controller-runtime/pkg/reconcile"

	"github.com/coordd/coordd/pkg/client/kubelock"
)

// newManager returns a manager that campaigns with lock. The process exits if the lock is lost.
func newManager(config *rest.Config, lock *kubelock.Lock, options manager.Options) (manager.Manager, error) {
	lock.OnLoss(func(cause error) { log.Fatal(cause) })
	options.LeaderElection = true
	options.LeaderElectionResourceLockInterface = lock
	options.LeaderElectionReleaseOnCancel = true
	return manager.New(config, options)
}

// fenced calls r only while the lock is held, with a context that carries the fencing token.
func fenced(lock *kubelock.Lock, r reconcile.Reconciler) reconcile.Func {
	return func(ctx context.Context, request reconcile.Request) (reconcile.Result, error) {
		ctx, cancel := lock.Context(ctx)
		defer cancel()
		if ctx.Err() != nil {
			return reconcile.Result{}, context.Cause(ctx)
		}
		return r.Reconcile(ctx, request)
	}
}
