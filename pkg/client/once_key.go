package client

import (
	"context"
	"errors"
	"log/slog"
	"strings"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"
	"google.golang.org/protobuf/types/known/timestamppb"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/protocol/callopt"
	"github.com/coordd/coordd/internal/protocol/verb"
	"github.com/coordd/coordd/pkg/client/internal/clock"
)

// PeriodKey returns a job key for the current period on the cluster's clock, such as
// 2026-12-22T00:00:00Z/24h, for use with the named lock. Periods are whole seconds and aligned in
// UTC. Each period starts 150 seconds early, or half its length early if it is short, so that hosts
// that start a job on the boundary get the same key despite clock skew.
//
// PeriodKey fails with code TIME_OVERFLOW if the leader's clock has jumped, and logs a warning near
// a period boundary. For a job that a scheduler starts, prefer [Client.CronKey].
//
// If ctx has a deadline, PeriodKey waits through outages until then. Otherwise it fails after the
// client timeout.
func (p *primitives) PeriodKey(ctx context.Context, name string, period time.Duration) (string, error) {
	return p.newJobReader(name, jobOptions{period: &period}).awaitKey(ctx)
}

// CronKey returns a job key for the scheduled run that started the caller, such as
// 2026-12-22T01:00:00Z/cron/24h, for use with the named lock. The run is the latest scheduled time
// at or before the caller's start. The start may be early by a tenth of the interval, up to 5
// seconds.
//
// expr has five fields, or six with seconds first. timezone is an IANA name, or "" for UTC. elapsed
// is how long ago the scheduler started the caller; 0 means now.
//
// The local clock selects the run. CronKey fails with code TIME_OVERFLOW if it differs from the
// leader's clock by more than 2 minutes. CronKey logs a warning if the start does not fit the
// schedule.
//
// If ctx has a deadline, CronKey waits through outages until then. Otherwise it fails after the
// client timeout. Prefer the [Cron] option, which also records the schedule.
func (p *primitives) CronKey(ctx context.Context, name, expr, timezone string, elapsed time.Duration) (string, error) {
	return p.newJobReader(name, jobOptions{cron: &cronSchedule{expr, timezone}, startedAgo: elapsed}).awaitKey(ctx)
}

// jobReader sends the lock.once requests of one call, and reports each warning once.
type jobReader struct {
	jobOptions
	p        *primitives
	name     string
	clock    clock.Clock
	began    time.Duration // monotonic start time
	warnings string        // all reported warnings
}

func (p *primitives) newJobReader(name string, o jobOptions) *jobReader {
	c, _ := p.provider.clientConfig()
	return &jobReader{jobOptions: o, p: p, name: name, clock: c.clock, began: c.clock.Now().Mono}
}

// waited returns how long ago the call began.
func (q *jobReader) waited() time.Duration {
	return (q.clock.Now().Mono - q.began).Truncate(time.Millisecond)
}

// awaitKey is resolveKey for a caller that may wait. Released programs rely on the client timeout
// if they set no deadline.
func (q *jobReader) awaitKey(ctx context.Context) (key string, err error) {
	if _, bounded := ctx.Deadline(); !bounded {
		return q.resolveKey(ctx)
	}
	c, _ := q.p.provider.clientConfig()
	w := c.newCompatWaiter(0)
	err = w.retryThroughOutages(ctx, func(ctx context.Context) (err error) {
		key, err = q.resolveKey(ctx)
		return err
	})
	return key, err
}

// resolveKey returns the key of the period or scheduled run.
func (q *jobReader) resolveKey(ctx context.Context) (string, error) {
	if q.period != nil {
		req := &coorddv1.LockOnceRequest{Per: durationpb.New(*q.period)}
		r, err := q.readWithTime(ctx, req)
		if leaderLacksField(err) {
			req.Time = nil
			r, err = q.read(ctx, req)
		}
		return r.GetKey(), err
	}
	if q.cron.expr == "" {
		return "", localError(coorddv1.CodeBadRequest, "cron expression must not be empty")
	}
	r, err := q.readWithTime(ctx, &coorddv1.LockOnceRequest{Cron: q.cron.expr, Timezone: q.cron.timezone})
	if leaderLacksField(err) {
		return "", localError(coorddv1.CodeBadRequest,
			"the leader's release does not support cron schedules; upgrade all nodes first")
	}
	return r.GetKey(), err
}

// readWithTime sends req with the local time. That time becomes stale while a request waits for a
// leader, so a slow request whose time is rejected is retried once.
func (q *jobReader) readWithTime(ctx context.Context, req *coorddv1.LockOnceRequest) (*coorddv1.LockOnceReply, error) {
	const slow = time.Second
	now := func() time.Time { return time.UnixMilli(clock.UnixMilli(q.clock)) }
	sent := now()
	req.Time = timestamppb.New(sent)
	if req.Cron != "" {
		req.Elapsed = durationpb.New(q.startedAgo + q.waited())
	}
	r, err := q.read(ctx, req)
	took := now().Sub(sent)
	if codeOf(err) != coorddv1.CodeTimeOverflow || took < slow {
		return r, err
	}
	req.Time = timestamppb.New(sent.Add(took))
	if req.Elapsed != nil {
		req.Elapsed = durationpb.New(req.Elapsed.AsDuration() + took)
	}
	return q.read(ctx, req)
}

// read sends req with the ByTime option, or without it if the leader is too old.
func (q *jobReader) read(ctx context.Context, req *coorddv1.LockOnceRequest) (*coorddv1.LockOnceReply, error) {
	req.ByTime = q.byTime
	r, err := q.p.requestOnce(ctx, q.name, req)
	if q.byTime != nil && leaderLacksField(err) {
		req.ByTime = nil
		r, err = q.p.requestOnce(ctx, q.name, req)
		if err == nil && *q.byTime {
			q.warn(ctx, r.GetKey(), "the leader's release cannot identify runs by time; "+
				"upgrade all nodes before you edit the schedule")
		}
	}
	q.warn(ctx, r.GetKey(), r.GetWarning())
	return r, err
}

func (q *jobReader) warn(ctx context.Context, key, warning string) {
	if strings.Contains(q.warnings, warning) {
		return
	}
	q.warnings += warning + "\n"
	_, cfg := q.p.provider.clientConfig()
	cfg.warnAboutJob(ctx, q.name, key, warning)
}

// warnAboutJob logs a warning even if the program has set no logger, because a skipped run returns
// no error.
func (c *config) warnAboutJob(ctx context.Context, name, key, warning string) {
	c.log.Warn(warning, "lock", name, "key", key)
	if handle := callopt.Of(ctx).OnWarning; handle != nil {
		handle(warning)
	} else {
		c.logFallback(ctx, slog.LevelWarn, warning, "lock", name, "key", key)
	}
}

// leaderLacksField reports whether an older leader rejected a field of the request.
func leaderLacksField(err error) bool {
	e, ok := errors.AsType[*Error](err)
	return ok && verb.IsUnknownField(e.Code, e.Message, e.Details)
}
