package sim

import (
	"encoding/binary"
	"time"

	replicated "github.com/coordd/coordd/internal/machine"
)

// FirstQuotaSeed is the first of a million seeds in which an operator changes quotas and advances
// the fencing counter at random.
const FirstQuotaSeed = 12_000_000

func isQuotaSeed(seed uint64) bool { return seed/1_000_000 == FirstQuotaSeed/1_000_000 }

// quotaOps lists the events that must occur in a few such seeds.
var quotaOps = []string{
	"quota set", "quota reset", "quota below the usage", "request rejected by a quota",
	"cleanup session opened in a full namespace", "key canceled in a full namespace",
	"fence advanced", "fence advance without effect", "fence advance rejected",
}

var simulatedResources = []replicated.Resource{
	replicated.ResourceSessions, replicated.ResourceHolds, replicated.ResourceWaiters, replicated.ResourceTakes,
	replicated.ResourceBytes, replicated.ResourceBytes,
}

// startQuotaChanges starts an operator with a separate random stream.
func (w *world) startQuotaChanges() {
	rnd := newStream(w.opt.Seed, "quotas", 0)
	reserves := newStream(w.opt.Seed, "reserves", 0)
	var next func()
	next = func() {
		if w.idle || w.silent {
			return
		}
		w.after(rnd.between(w.opt.Pace.Operate/4, 2*w.opt.Pace.Operate), next)
		if l := w.leader(); l != nil {
			w.changeQuota(&rnd, l.machine.service.Live())
			w.useReserves(&reserves, l.machine.service.Live())
		}
	}
	w.after(time.Second, next)
}

// useReserves finishes the upgrade in every second seed, and then sends the requests for which a full
// namespace has reserves. The other seeds keep the rules of release 0.4.0.
func (w *world) useReserves(rnd *stream, v replicated.Reader) {
	if w.opt.Seed%2 == 0 || w.now >= w.opt.For {
		return
	}
	c := w.clients[rnd.intn(len(w.clients))]
	if v.Secret() == nil {
		secret := &replicated.SetSecret{Secret: make([]byte, replicated.ClusterSecretBytes)}
		w.sendFrom(c, "finish the upgrade", replicated.Command{Kind: replicated.KindSetSecret, Body: secret})
		return
	}
	nonce := binary.BigEndian.AppendUint64([]byte("reserve"), rnd.next())
	open := &replicated.Open{TTL: replicated.MinTTL, Owner: "janitor", Nonce: nonce,
		Metadata: map[string]string{replicated.CleanupMetadata: "true"}}
	w.sendFrom(c, "open a cleanup session", replicated.Command{Kind: replicated.KindSessionOpen,
		Namespace: namespace, Secret: replicated.SecretHash{1}, Body: open})
	cancel := &replicated.Take{TTL: replicated.MinTTL, Nonce: nonce, Remember: int64(time.Second), Abandon: true,
		Acquire: replicated.Acquire{Mode: replicated.Exclusive}}
	w.sendFrom(c, "cancel a key", replicated.Command{Kind: replicated.KindLockTake,
		Namespace: namespace, Name: lockName(0), Secret: replicated.SecretHash{1}, Body: cancel})
}

// checkReserves follows the commands that use a reserve. It reports whether the command needs no
// other check.
func (o *observer) checkReserves(v replicated.Reader, c *replicated.Command, r *replicated.Reply) bool {
	if c.Kind == replicated.KindSetSecret {
		o.finished = true
	}
	opens := c.Kind == replicated.KindSessionOpen
	if !opens && c.Kind != replicated.KindLockTake || c.AddsState() {
		return false
	}
	if r.Code != replicated.OK {
		o.w.fail("entry %d: command kind %d returned %s, want OK from its reserve", o.index, c.Kind, r.Code)
	}
	q := v.Quota(namespace)
	exceeds := func(r replicated.Resource) bool { return q.Usage[r] > q.Quota[r] }
	switch {
	case opens && (exceeds(replicated.ResourceSessions) || exceeds(replicated.ResourceBytes)):
		o.w.operated("cleanup session opened in a full namespace")
	case !opens && (exceeds(replicated.ResourceTakes) || exceeds(replicated.ResourceBytes)):
		o.w.operated("key canceled in a full namespace")
	}
	return !opens
}

// changeQuota sets a limit near the usage, or resets a quota. After the faults, the operator resets
// all quotas, so that the clients can make progress.
func (w *world) changeQuota(rnd *stream, v replicated.Reader) {
	send := func(set *replicated.QuotaSet) {
		c := w.clients[rnd.intn(len(w.clients))]
		w.sendFrom(c, "set a quota", replicated.Command{Kind: replicated.KindQuotaSet, Body: set})
	}
	names := []string{namespace, replicated.DefaultQuota}
	if w.now >= w.opt.For {
		for _, ns := range names {
			if q := v.Quota(ns); q.Explicit() {
				send(&replicated.QuotaSet{Namespace: ns, Limits: replicated.NoQuotas(), Reset: true})
			}
		}
		return
	}
	set := &replicated.QuotaSet{Namespace: names[rnd.intn(2)], Limits: replicated.NoQuotas(), Reset: rnd.chance(2)}
	if !set.Reset {
		r := simulatedResources[rnd.intn(len(simulatedResources))]
		set.Limits[r] = v.Quota(namespace).Usage[r] * int64(70+rnd.intn(80)) / 100
	}
	send(set)
}

// quotaModel holds the limits that the log has set, by namespace.
type quotaModel map[string]map[replicated.Resource]int64

// quotaChanged applies a QuotaSet to the model.
func (o *observer) quotaChanged(v replicated.Reader, set *replicated.QuotaSet, r *replicated.Reply) {
	if r.Code != replicated.OK {
		o.w.fail("entry %d: quota.set returned %s, want OK", o.index, r.Code)
	}
	if o.quotas == nil {
		o.quotas = quotaModel{namespace: {}, replicated.DefaultQuota: {}}
	}
	if set.Reset {
		clear(o.quotas[set.Namespace])
		o.w.operated("quota reset")
	}
	for i, limit := range set.Limits {
		if limit == replicated.NoQuota {
			continue
		}
		o.quotas[set.Namespace][replicated.Resource(i)] = limit
		o.w.operated("quota set")
		if limit < v.Quota(namespace).Usage[i] {
			o.w.operated("quota below the usage")
		}
	}
}

// checkQuotaRejection checks that a quota was set, and that the command could have added state.
func (o *observer) checkQuotaRejection(c *replicated.Command, r *replicated.Reply) {
	cached := r.Index < o.index
	if s := o.sessions[c.Session]; s != nil && !cached {
		_, cached = s.replies[c.Seq] // a duplicate in the same entry
	}
	if !cached && len(o.quotas[namespace])+len(o.quotas[replicated.DefaultQuota]) == 0 {
		o.w.fail("entry %d: command kind %d returned QUOTA, but no quota is set", o.index, c.Kind)
	}
	switch c.Kind {
	case replicated.KindSessionKeepalive, replicated.KindSessionResume, replicated.KindSessionClose,
		replicated.KindLockRelease, replicated.KindLockCancel, replicated.KindLockDone, replicated.KindLockHandOver,
		replicated.KindSeqConfirm, replicated.KindWorkerExtend, replicated.KindWorkerRelease:
		o.w.fail("entry %d: command kind %d returned QUOTA, but only renews or releases", o.index, c.Kind)
	}
	// The simulated clients are too few to exhaust a reserve.
	if o.finished && !cached && !c.AddsState() {
		o.w.fail("entry %d: command kind %d returned QUOTA, but adds no state", o.index, c.Kind)
	}
	if s := o.sessions[c.Session]; s != nil && s.acquires[c.Seq] != nil {
		o.w.fail("entry %d: a retry of acquire %d of session %d returned QUOTA, want its ticket", o.index, c.Seq, s.id)
	}
	o.w.operated("request rejected by a quota")
}

// withQuota adds the usage and the limits to a digest. A snapshot does not store the usage, so the
// state hash would miss a difference.
func (m *machine) withQuota(h fnv) fnv {
	q := m.service.Live().Quota(namespace)
	for r := range replicated.NumResources {
		h = h.word(uint64(q.Usage[r])).word(uint64(q.Quota[r]))
	}
	return h | 1
}

// resetQuotas removes the quotas that the backup contains, so that the client can issue IDs.
func (x *restored) resetQuotas() {
	for _, ns := range []string{namespace, replicated.DefaultQuota} {
		if q := x.service.Live().Quota(ns); q.Explicit() {
			reset := &replicated.QuotaSet{Namespace: ns, Limits: replicated.NoQuotas(), Reset: true}
			x.apply(replicated.Command{Kind: replicated.KindQuotaSet, Body: reset})
		}
	}
}
