package explorer

import "github.com/coordd/coordd/pkg/raft"

func (w *world) transferLeadership(h *host) {
	if err := h.core.TransferLeadership(w.anyHost().id, h.now); err == nil {
		w.count(h, "transfer")
	}
	w.output(h)
}

func (w *world) stepDown(h *host) {
	h.core.StepDown(h.now)
	w.output(h)
}

func (w *world) setStandby(h *host) {
	h.core.SetStandby(w.oneIn(3), h.now)
	w.output(h)
}

// changeMembership adds, replaces or removes a random host, without regard for the quorum.
func (w *world) changeMembership(h *host) {
	if !h.leads() {
		return
	}
	target := w.anyHost()
	m, listed := h.conf().Member(target.id)
	var next raft.Configuration
	var err error
	switch {
	case !listed:
		next, err = h.conf().WithMember(raft.Member{ID: target.id})
	case w.wiped(m):
		next, err = h.conf().Replaced(target.id, "")
	case len(h.conf().Voters()) >= 3 || w.oneIn(4): // small clusters have few schedules
		next, err = h.conf().Without(target.id)
	default:
		return
	}
	if err == nil {
		_ = w.proposeConfiguration(h, next) // a rejection changes nothing
	}
}

func (w *world) proposeConfiguration(h *host, next raft.Configuration) error {
	_, err := h.core.ProposeConfChange(next, h.now)
	if err == nil {
		w.count(h, "membership change")
	}
	w.output(h)
	return err
}
