package peers

import (
	"context"
	"errors"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/coordd/coordd/internal/natsserver"
)

// The longest delays between attempts to repair a fault. Each attempt can add to the server's log.
const repairDelay, optionalRepairDelay = 15 * time.Second, 10 * time.Minute

// natsRecovery repairs the losses that nats.go leaves to its caller or notices too late.
type natsRecovery struct {
	m *Monitor

	retried    time.Time // last retry of the denied subscriptions
	lostAt     time.Time // zero unless another server might help
	moveAt     time.Time // earliest time for the next change of server
	payload    int64     // highest max_payload so far
	payloadSet time.Time // when the node last had that limit
	redialed   time.Time
}

// run repairs faults after each round of probes.
func (r *natsRecovery) run() {
	for {
		select {
		case <-r.m.ctx.Done():
			return
		case <-r.m.probed:
		}
		if err := errors.Join(r.redial(), r.resubscribe(), r.changeServer()); err != nil {
			r.m.cfg.Logger.Warn("failed to restore the use of NATS; retrying", "error", err)
			Sleep(r.m.ctx, r.m.cfg.ProbeInterval)
		}
	}
}

// due reports whether to repeat the last attempt. The delay grows with the age of the fault.
func (r *natsRecovery) due(last, began time.Time, longest time.Duration) bool {
	return time.Since(last) > max(2*r.m.cfg.ProbeInterval, min(time.Since(began)/8, longest))
}

// redial replaces the connections that nats.go has closed for good, as it does after a violation of
// max_payload. A server announces that limit only to new connections, so the node also dials to
// learn whether a lowered limit was restored.
func (r *natsRecovery) redial() error {
	m := r.m
	if limit := m.Conn().MaxPayload(); limit >= r.payload {
		r.payload = limit
		r.payloadSet = time.Now()
	}
	for _, c := range m.cfg.Conns {
		old := c.Load()
		closed := old.IsClosed() && r.due(r.redialed, r.payloadSet, 0)
		lowered := old.IsConnected() && old.MaxPayload() < r.payload && r.due(r.redialed, r.payloadSet, repairDelay)
		if !closed && !lowered {
			continue
		}
		r.redialed = time.Now()
		next, err := old.Opts.Connect()
		if err != nil {
			return err
		}
		if lowered && (!next.IsConnected() || next.MaxPayload() <= old.MaxPayload()) {
			next.Close()
			continue
		}
		m.cfg.Logger.Warn("replacing the connection to NATS", "error", old.LastError(), "max_payload", next.MaxPayload())
		c.Store(next)
		old.Close()
		return m.Link.renew(func(sub *Subscription) bool { return sub.Conn == c })
	}
	return nil
}

// resubscribe retries the denied subscriptions. It keeps the connection, which may serve clients.
func (r *natsRecovery) resubscribe() error {
	m := r.m
	denied, since := m.Link.denials()
	longest := optionalRepairDelay
	if !m.NATSHealthy() {
		longest = 0
	} else if len(m.DeniedSubjects()) > 0 {
		longest = repairDelay
	}
	if len(denied) == 0 || !r.due(r.retried, since, longest) {
		return nil
	}
	r.retried = time.Now()
	err := m.Link.retry(denied, m.cfg.Conn)
	if err == nil && m.Link.Flush(m.cfg.NATSLost) {
		Sleep(m.ctx, m.cfg.ProbeInterval/2) // nats.go reports rejections on another goroutine
		m.Link.forget(r.retried)
	}
	return err
}

// DeniedSubjects describes the subjects that NATS rejects, apart from the optional ones.
func (m *Monitor) DeniedSubjects() []string {
	denied, _ := m.Link.denials()
	if at := m.responseDenied.Load(); at != nil && time.Since(*at) < repairDelay {
		denied = append(denied, "the subjects of some responses or events (see its log)")
	}
	return slices.DeleteFunc(denied, natsserver.IsOptional)
}

// changeServer leaves an external server through which the node cannot serve.
func (r *natsRecovery) changeServer() error {
	m, now := r.m, time.Now()
	if !m.cfg.ExternalNATS || m.Link.muted.Load() {
		return nil
	}
	m.checkIsolation()
	fault := m.errorDespiteDelay()
	peersMissing := errors.Is(fault, errNoNATSQuorum)
	// Overload delays responses on any server. Without a leader, the other members are probably down.
	if fault == nil || !m.CutOff() || peersMissing && !m.HasLeader() || !m.Conn().IsConnected() {
		r.lostAt = time.Time{}
		return nil
	}
	if r.lostAt.IsZero() {
		r.lostAt = now
		r.moveAt = now.Add(m.cfg.ProbeInterval) // a leader first tries to hand over
		// The other members may be the ones that must move.
		if peersMissing {
			r.moveAt = r.moveAt.Add(m.cfg.ProbeInterval + rand.N(m.cfg.ProbeInterval))
		}
	}
	if now.Before(r.moveAt) {
		return nil
	}
	// A connection attempt blocks all calls to nats.go, which a handover needs. The wait is bounded,
	// because a new leader's transition waits for the silent server.
	ctx, cancel := context.WithTimeout(m.ctx, m.cfg.ProbeInterval)
	defer cancel()
	m.cfg.AwaitHandover(ctx)
	m.cfg.Logger.Warn("reconnecting to NATS", "server", m.Conn().ConnectedServerName(), "error", fault)
	r.moveAt = now.Add(m.cfg.ProbeInterval + rand.N(min(now.Sub(r.lostAt), repairDelay)))
	r.payload = 0 // redial must not return to this server for its limit
	err := m.Conn().ForceReconnect()
	Sleep(m.ctx, m.cfg.ProbeInterval) // a prompt reconnect does not reset the backoff
	return err
}

// watchErrors passes the errors of a connection, and of its replacements, to the Monitor.
func (m *Monitor) watchErrors(nc *nats.Conn) {
	log := nc.ErrorHandler()
	nc.SetErrorHandler(func(nc *nats.Conn, sub *nats.Subscription, err error) {
		m.Link.noteError(err)
		m.noteError(err)
		log(nc, sub, err)
	})
}
