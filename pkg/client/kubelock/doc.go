// Package kubelock runs the leader election of k8s.io/client-go and controller-runtime on a coordd
// election, so that the candidates may be in different Kubernetes clusters, or in none.
//
// Pass a [Lock] as LeaderElectionConfig.Lock, or as controller-runtime's
// LeaderElectionResourceLockInterface.
//
// # Use the lock's context
//
// client-go cancels its own context only after renewals have failed for RenewDeadline. A leader
// that resumes after a pause keeps that context, and IsLeader may return true, while another
// candidate already leads. Do the leader's work under [Lock.Context], which ends with the lock and
// carries the fencing token. To stop work that does not use this context, such as the controllers
// of other libraries, exit the process in [Lock.OnLoss].
//
// # Timing
//
// Each term has its own coordd session. Its TTL is LeaseDuration, rounded down to whole seconds,
// and at least one second. If the session expires, the election stays unavailable for another third
// of the TTL, so that a successor waits about LeaseDuration from the last renewal, as with a
// Kubernetes Lease.
//
// Each renewal by client-go is a linearizable read. If coordd is unavailable, the term ends after
// RenewDeadline or when the session expires, whichever comes first.
//
// With ReleaseOnCancel, the lock is released when Run ends. Otherwise the work gets time to stop:
// the lock is released LeaseDuration plus one second after the last renewal, or when the coordd
// client is closed. After a loss, Run does not wait for the release.
//
// Coordinated leader election is not supported, and no Kubernetes events are recorded.
package kubelock
