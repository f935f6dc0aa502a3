package tcp

import (
	"cmp"
	"fmt"
	"net"
	"time"

	"github.com/coordd/coordd/pkg/transport"
)

// rejectDuplicate rejects a connecting peer while another process is connected as the same member.
// If the incarnations match, one process is running on a copy of the data directory, such as a
// cloned disk. If the incarnations differ and the configuration has not recorded an incarnation
// yet, a machine was given the wrong name. Without this check, the two processes would silently
// keep replacing each other's connections, and both could vote. The process at the configured
// address is treated as the real member.
func (t *Transport) rejectDuplicate(caller transport.Identity, remote string) *transport.Refusal {
	r := (*t.routes.Load())[caller.Member]
	if r == nil || !r.isDuplicate(caller) {
		return nil
	}
	// A process that has just exited may have left a stale connection, which must not block its
	// successor. Reject the connecting peer only if the connected process responds to a ping.
	r.responded.Store(false)
	poll, limit := time.NewTicker(t.cfg.PingInterval/8+1), time.NewTimer(t.cfg.IdleTimeout/2)
	defer poll.Stop()
	defer limit.Stop()
	for !r.responded.Load() {
		select {
		case <-poll.C:
		case <-limit.C:
			return nil
		case <-t.closingCtx.Done():
			return nil
		}
		if !r.isDuplicate(caller) {
			return nil
		}
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if from := net.ParseIP(remote); (caller.Address == "" || caller.Address == r.address) &&
		from != nil && !from.IsLoopback() {
		caller.Address = remote // the advertised address does not distinguish the two processes
	}
	running := transport.Peer{Incarnation: r.incarnation, Answers: r.address}
	if other := transport.SameDirectory(caller, running); other != nil {
		return &transport.Refusal{Kind: transport.RejectMember, Text: other.Text}
	}
	return &transport.Refusal{
		Kind: transport.RejectMember,
		Text: fmt.Sprintf("%s is running twice, on copies of the same data directory: at %s and at %s. "+
			"Stop the copy; to add that machine as a new member, give it an empty data directory and a unique name",
			caller.Name, r.address, cmp.Or(caller.Address, remote)),
	}
}

// isDuplicate reports whether the connected peer and connecting peer are different processes.
func (r *route) isDuplicate(caller transport.Identity) bool {
	if !r.links[transport.Control].connected.Load() {
		return false
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.process != 0 && caller.Process != 0 && r.process != caller.Process
}
