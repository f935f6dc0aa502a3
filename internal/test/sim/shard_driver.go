package sim

import (
	"errors"
	"time"

	replicated "github.com/coordd/coordd/internal/machine"
	"github.com/coordd/coordd/internal/protocol/shard"
	"github.com/coordd/coordd/internal/protocol/shard/worker"
)

var (
	errRequestFailed = errors.New("request failed")
	errLeaseLost     = errors.New("session or lock was lost")
	errTerminated    = errors.New("terminated")
)

// shardDriver performs the actions of the real step function, as the driver in pkg/client does.
type shardDriver struct {
	p        *shardProcess
	core     *worker.Worker
	sessions map[worker.ID]*shardSession
	locks    map[worker.ID]*shardLock
	tickAt   time.Duration
	muted    bool
}

func newShardDriver(p *shardProcess) *shardDriver {
	cfg := worker.Config{Group: p.w.group, Count: p.count, Name: p.name, Cap: p.limit, Drain: p.drain, Linger: p.linger}
	return &shardDriver{
		p:        p,
		core:     worker.New(cfg),
		sessions: map[worker.ID]*shardSession{},
		locks:    map[worker.ID]*shardLock{},
	}
}

func (d *shardDriver) start()    { d.step(worker.Tick{}) }
func (d *shardDriver) shutDown() { d.step(worker.Shutdown{Cause: errTerminated}) }

func (d *shardDriver) signal() {
	if !d.muted {
		d.p.signals++
		d.step(worker.Signaled{})
	}
}

func (d *shardDriver) step(in worker.Input) []worker.Action {
	w := d.p.w
	actions := d.core.Step(w.now, in)
	if w.opt.Trace != nil && in != (worker.Tick{}) {
		w.show("%v receives %T%+[2]v", d.p, in)
	}
	for _, a := range actions {
		if w.opt.Trace != nil {
			w.show("%v performs %T%+[2]v", d.p, a)
		}
		d.perform(a)
	}
	if at, ok := d.core.Deadline(); ok && at != d.tickAt {
		d.tickAt = at
		d.p.after(at-w.now, func() {
			if d.tickAt == at {
				d.step(worker.Tick{})
			}
		})
	}
	return actions
}

func (d *shardDriver) respond(r worker.Result) {
	if r.Code != worker.OK && r.Err == nil {
		r.Err = errRequestFailed
	}
	d.step(r)
}

func (d *shardDriver) responder(id worker.ID) func(worker.Code) {
	return func(code worker.Code) { d.respond(worker.Result{ID: id, Code: code}) }
}

func (d *shardDriver) perform(action worker.Action) {
	switch a := action.(type) {
	case worker.Open:
		d.open(a)
	case worker.Close:
		d.sessions[a.Session].finish(replicated.KindSessionClose, d.responder(a.ID))
	case worker.Detach:
		d.sessions[a.Session].finish(replicated.KindSessionKeepalive, d.responder(a.ID))
	case worker.Acquire:
		if a.Try {
			d.p.requests++
		}
		d.acquire(a)
	case worker.Release:
		d.locks[a.Lock].release(d.responder(a.ID))
		delete(d.locks, a.Lock)
	case worker.List:
		d.p.requests++
		d.p.list(a.Prefix, func(holders []worker.Holder, code worker.Code) {
			d.respond(worker.Result{ID: a.ID, Code: code, Holders: holders})
		})
	case worker.ReadTTL:
		d.p.readTTL(a.Holder.Session, func(ttl time.Duration, code worker.Code) {
			d.respond(worker.Result{ID: a.ID, Code: code, TTL: ttl})
		})
	case worker.Report:
		d.report(a)
	case worker.Cancel:
		if l := d.locks[a.Request]; l != nil { // the other requests have a timeout
			l.cancel()
		}
	case worker.Mute:
		d.muted = a.Muted
	case worker.Start:
		d.call(a)
	case worker.Stop:
		d.locks[a.Lock].call.cancel()
	case worker.Warn:
	case worker.Exit:
		d.p.w.checkExit(d.p, a.Err)
		d.p.end(a.Err.Error())
	default:
		d.p.w.fail("Step returned %T, want an action that the simulator implements", a)
	}
}

func (d *shardDriver) open(a worker.Open) {
	if a.TTL == 0 {
		a.TTL = d.p.w.ttl
	}
	d.p.open(a.TTL, func(s *shardSession) {
		if s == nil {
			d.respond(worker.Result{ID: a.ID, Code: worker.Transient})
			return
		}
		d.sessions[a.ID] = s
		s.onLost = func() { d.step(worker.Lost{ID: a.ID, Err: errLeaseLost}) }
		d.respond(worker.Result{ID: a.ID, Session: s.id})
	})
}

func (d *shardDriver) acquire(a worker.Acquire) {
	d.locks[a.ID] = d.sessions[a.Session].acquire(a, func(l *shardLock, code worker.Code) {
		l.onLost = func() { d.step(worker.Lost{ID: a.ID, Err: errLeaseLost, Forced: l.forced}) }
		d.respond(worker.Result{ID: a.ID, Code: code, Fence: l.fence})
	})
}

func (d *shardDriver) call(a worker.Start) {
	l := d.locks[a.Lock]
	d.p.call(a.Shard, l, func(err error) {
		actions := d.step(worker.Returned{Lock: a.Lock, Canceled: l.call.canceled, Err: err})
		if err != nil {
			d.p.w.checkLogged(d.p, err, actions)
		}
	})
}

func (d *shardDriver) report(a worker.Report) {
	p := d.p
	result := worker.Result{ID: a.ID}
	finish := p.bounded(func(code worker.Code) {
		result.Code = code
		d.respond(result)
	})
	if !p.w.cluster.reports {
		p.w.report.Ops["shards: report unsupported"]++
		p.after(time.Millisecond, func() { finish(worker.Failed) })
		return
	}
	command := replicated.Command{Kind: replicated.KindShardReport, Body: d.reportBody(a.Status)}
	request := d.sessions[a.Session].send(command, func(r replicated.Reply, code worker.Code) {
		switch {
		case code != worker.OK:
		case r.Shard.Result == replicated.ShardMismatch:
			code = worker.Mismatch
			result.Err = worker.CountMismatch(r.Shard.DecidedBy, r.Shard.Count, p.count)
		case r.Shard.Result == replicated.ShardWait:
			code = worker.Reserved
		}
		finish(code)
	})
	request.timeout = func() { finish(worker.Transient) }
	apply := request.serve
	request.serve = func() func() {
		respond := apply()
		entries := d.entries()
		return func() {
			result.Entries = entries
			respond()
		}
	}
}

func (d *shardDriver) reportBody(status worker.Status) *replicated.ShardReport {
	p := d.p
	body := &replicated.ShardReport{Group: string(p.w.group), Exit: status.Phase == worker.Exited}
	if body.Exit {
		return body
	}
	body.Report = shard.Report{
		Count:   p.count,
		Worker:  p.name,
		Origin:  worker.Origin(p.name),
		Phase:   shard.Phase(status.Phase),
		Drain:   p.drain,
		Broken:  status.Broken,
		Failing: status.Failing,
	}
	for _, f := range status.Examples {
		body.Failures = append(body.Failures, shard.Failure(f))
	}
	return body
}

// entries returns the entries that the leader adds to the response to a report.
func (d *shardDriver) entries() (entries []worker.Entry) {
	w := d.p.w
	record, _ := w.cluster.machine.Live().ShardRecord(shardNamespace, w.group)
	for _, e := range record.RelevantTo(d.p.name, worker.Origin(d.p.name)) {
		entries = append(entries, worker.Entry{
			Session:  e.Session,
			Name:     e.Worker,
			Origin:   e.Origin,
			Phase:    worker.Phase(e.Phase),
			PhaseAge: time.Duration(w.cluster.now() - e.Since),
			Broken:   e.Broken,
			Crashed:  e.Crashed,
			CrashAge: time.Duration(w.cluster.now() - e.CrashedAt),
		})
	}
	return entries
}
