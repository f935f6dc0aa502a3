package client

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/protocol/retry"
	"github.com/coordd/coordd/internal/protocol/shard/worker"
	"github.com/coordd/coordd/internal/protocol/verb"
)

var (
	errNoShardRecords = errors.New("the cluster does not support shard reports " + verb.UntilFinished)
	errCountReserved  = errors.New("the count is reserved for workers that crashed")
)

// request runs send in a goroutine, and passes the result to the worker. If send succeeds and
// register is not nil, the driver's goroutine calls register first.
func (d *shardDriver) request(id worker.ID, send func(context.Context, *worker.Result) error, register func()) {
	ctx, cancel := context.WithCancel(context.WithoutCancel(d.ctx))
	d.requests[id] = cancel
	go func() {
		defer cancel()
		result := worker.Result{ID: id}
		result.Err = send(ctx, &result)
		result.Code = workerCode(result.Err)
		d.post(func() {
			delete(d.requests, id)
			if result.Err == nil && register != nil {
				register()
			}
			d.step(result)
		})
	}()
}

func (d *shardDriver) retryThroughOutages(ctx context.Context, f func(context.Context) error) error {
	wait := d.waits.newWaiter(d.c)
	err := wait.retryThroughOutages(ctx, f)
	if err == nil {
		d.waits.recordSuccess()
	}
	return err
}

func workerCode(err error) worker.Code {
	code := codeOf(err)
	switch class := retry.ClassOf(err); {
	case err == nil:
		return worker.OK
	case class == retry.OtherCluster, errors.Is(err, ErrDenied) && !retry.Continues(err):
		return worker.Denied
	case errors.Is(err, ErrSessionExpired), sessionGone(err):
		return worker.Expired
	case retry.Continues(err), isUnknown(err), errors.Is(err, context.Canceled):
		return worker.Transient
	case class == retry.Quota:
		return worker.Quota
	case code == coorddv1.CodeLocked:
		return worker.Locked
	case code == coorddv1.CodeLimitMismatch:
		return worker.Mismatch
	case errors.Is(err, errCountReserved):
		return worker.Reserved
	}
	return worker.Failed
}

var rejectionCodes = map[worker.Code]string{
	worker.Locked:   coorddv1.CodeLocked,
	worker.Mismatch: coorddv1.CodeLimitMismatch,
	worker.Full:     coorddv1.CodeQuota,
}

// workerError converts a worker's rejection to an *Error.
func workerError(err error) error {
	if r, ok := err.(*worker.Rejection); ok {
		return localError(rejectionCodes[r.Code], "%s", r.Message)
	}
	return err
}

func (d *shardDriver) open(a worker.Open) {
	opts := []Option{WithOwner(d.worker)}
	if a.TTL > 0 {
		opts = append(opts, WithTTL(a.TTL))
	}
	var s *Session
	send := func(ctx context.Context, result *worker.Result) error {
		return d.retryThroughOutages(ctx, func(ctx context.Context) (err error) {
			s, err = d.c.NewSession(ctx, opts...)
			if err == nil {
				result.Session = s.id
			}
			return err
		})
	}
	d.request(a.ID, send, func() {
		d.sessions[a.ID] = s
		context.AfterFunc(s.ctx, func() {
			d.post(func() { d.step(worker.Lost{ID: a.ID, Err: s.Err()}) })
		})
	})
}

func (d *shardDriver) endSession(id, session worker.ID, end func(context.Context, *Session) error) {
	s := d.sessions[session]
	maps.DeleteFunc(d.holds, func(_ worker.ID, h shardHold) bool { return h.session == session })
	send := func(ctx context.Context, _ *worker.Result) error { return end(ctx, s) }
	d.request(id, send, func() { delete(d.sessions, session) })
}

func (d *shardDriver) closeSession(ctx context.Context, s *Session) error {
	if s.Err() == nil {
		return s.Close(ctx)
	}
	err := d.retryThroughOutages(d.ctx, s.closeExpired)
	if d.ctx.Err() != nil {
		return nil // the client closes a lost session in the background
	}
	return err
}

// detachSession renews s, and then ends s only locally, so that its locks last for a full TTL.
func detachSession(ctx context.Context, s *Session) error {
	if err := s.Err(); err != nil {
		return err
	}
	body, _, err := s.keepalive()
	s.end(fmt.Errorf("session is %w", ErrClosed), true)
	if err != nil {
		return err
	}
	options := requestOptions{subject: s.cfg.subject(verb.SessionKeepalive, ""), body: body, limit: s.cfg.timeout}
	_, err = s.c.roundTrip(ctx, options, nil, &coorddv1.SessionReply{})
	return err
}

func (d *shardDriver) acquire(a worker.Acquire) {
	s := d.sessions[a.Session]
	acquire := s.Lock
	if a.Try {
		acquire = s.TryLock
	} else if a.Shared {
		acquire = s.RLock
	}
	var l *Lock
	requested := time.Now()
	send := func(ctx context.Context, result *worker.Result) (err error) {
		l, err = acquire(ctx, a.Name, Meta(a.Metadata), ignoreWaitTimeout, unreported, d.waits.option)
		if err == nil {
			result.Fence = l.Fence()
		}
		return err
	}
	d.request(a.ID, send, func() {
		stop := context.AfterFunc(l.Context(), func() {
			d.post(func() { d.checkHold(a.ID) })
		})
		d.holds[a.ID] = shardHold{Lock: l, session: a.Session, stopWatching: stop, requested: requested}
	})
}

func (d *shardDriver) release(a worker.Release) {
	h := d.holds[a.Lock]
	delete(d.holds, a.Lock)
	h.stopWatching()
	d.request(a.ID, func(ctx context.Context, _ *worker.Result) error {
		err := h.Unlock(ctx)
		if h.Valid() != ErrReleased {
			return nil // the lock was lost, which the session has logged
		}
		return err
	}, nil)
}

func (d *shardDriver) readTTL(a worker.ReadTTL) {
	d.request(a.ID, func(ctx context.Context, result *worker.Result) error {
		for s, err := range d.c.ListSessions(ctx, a.Holder.Owner) {
			if err != nil || s.Session == idText(a.Holder.Session) {
				result.TTL = s.TTL
				return err
			}
		}
		return nil
	}, nil)
}

func (d *shardDriver) report(a worker.Report) {
	s := d.sessions[a.Session]
	d.request(a.ID, func(ctx context.Context, result *worker.Result) error {
		if err := d.checkRecording(s); err != nil {
			return err
		}
		var rep coorddv1.ShardReportReply
		if err := s.execute(ctx, verb.ShardReport, "", d.reportRequest(a.Status), &rep); err != nil {
			return err
		}
		switch rep.GetResult() {
		case coorddv1.ShardReportReply_MISMATCH:
			return d.countMismatch(rep.GetDecidedBy(), int(rep.GetCount()))
		case coorddv1.ShardReportReply_WAIT:
			return fmt.Errorf("the group has %d shards, not %d: %w; wait %v, or forget the group",
				rep.GetCount(), d.count, errCountReserved, rep.GetRetryAfter().AsDuration().Round(time.Second))
		}
		result.Entries = workerEntries(&rep)
		return nil
	}, nil)
}

// checkRecording fails unless the cluster supports reports, to which an older leader never responds.
func (d *shardDriver) checkRecording(s *Session) (err error) {
	if err := s.Err(); err != nil || d.recording {
		return err
	}
	d.recording, err = d.c.supportsShardRecords(d.ctx, d.group)
	if err == nil && !d.recording {
		return errNoShardRecords
	}
	return err
}

func (d *shardDriver) reportRequest(status worker.Status) *coorddv1.ShardReportRequest {
	if status.Phase == worker.Exited {
		return &coorddv1.ShardReportRequest{Group: string(d.group), Exit: true}
	}
	req := &coorddv1.ShardReportRequest{
		Group:   string(d.group),
		Count:   uint32(d.count),
		Worker:  d.worker,
		Origin:  worker.Origin(d.worker),
		Phase:   coorddv1.ShardEntry_Phase(status.Phase),
		Drain:   durationpb.New(d.drain),
		Broken:  status.Broken,
		Failing: uint32(status.Failing),
	}
	for _, f := range status.Examples {
		req.Failures = append(req.Failures, &coorddv1.ShardFailure{Shard: uint32(f.Shard), Error: f.Error})
	}
	return req
}

func workerEntries(rep *coorddv1.ShardReportReply) (entries []worker.Entry) {
	for _, e := range rep.GetEntries() {
		entries = append(entries, worker.Entry{
			Session:  e.GetSession(),
			Name:     e.GetWorker(),
			Origin:   e.GetOrigin(),
			Phase:    worker.Phase(e.GetPhase()),
			PhaseAge: time.Duration(rep.GetNow() - e.GetSince()),
			Broken:   e.GetBroken(),
			Crashed:  e.GetCrashed(),
			CrashAge: time.Duration(rep.GetNow() - e.GetCrashedAt()),
		})
	}
	return entries
}
