package client

import (
	"cmp"
	"context"
	"errors"
	"time"

	"google.golang.org/protobuf/proto"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/api/coordd/v1/subjects"
	"github.com/coordd/coordd/internal/protocol/natsconn"
	"github.com/coordd/coordd/internal/protocol/verb"
)

// errNoResponders ends a request that has a fallback. No attempt was executed.
var errNoResponders = errors.New("no responders")

// adminRoute holds the subjects of an administrative request.
type adminRoute struct {
	verified  string // includes the user's name, for the audit log; may be empty
	anonymous string
}

// route returns the subjects of an administrative verb. name is "" for a cluster-wide verb.
func (o *Operator) route(v *verb.Spec, name string) *adminRoute {
	subject := subjects.Operator(v.Name, o.cfg.namespace, name)
	route := &adminRoute{anonymous: o.cfg.prefix + subject}
	if !v.Audit && v.Access == verb.Read { // a newer cluster audits the writes that the table lacks
		return route
	}
	if user := userOf(&o.c.conn.nc().Opts); user != "" && len(user) <= maxUserBytes {
		route.verified = o.cfg.prefix + verb.UserSubject(subjects.EncodeName(user), subject)
	}
	return route
}

// sendAdmin sends an administrative request on the verified subject. Older leaders and NATS
// permissions lack that subject, so sendAdmin falls back to the anonymous one, but only if no attempt
// can have had an effect. After a successful fallback, route has only the anonymous subject.
func (o *Operator) sendAdmin(ctx context.Context, route *adminRoute, q requestOptions, req, reply proto.Message) error {
	deadline := o.c.clock.Now().Mono + cmp.Or(q.limit, o.cfg.timeout)
	remaining := func() time.Duration { return max(deadline-o.c.clock.Now().Mono, time.Nanosecond) }
	send := func(subject string, hasFallback bool) error {
		q.subject = subject
		q.hasFallback = hasFallback
		q.limit = remaining()
		err := o.roundTrip(ctx, q, req, reply)
		if err == nil && subject == route.anonymous {
			route.verified = ""
		}
		return err
	}
	if route.verified == "" {
		return send(route.anonymous, false)
	}
	err := send(route.verified, true)
	for round := 0; round < leaderRounds && errors.Is(err, errNoResponders); round++ {
		err = send(route.anonymous, true)
		if !subjectUnusable(err) {
			return err
		}
		// The cluster may have no leader, and the next leader may serve the verified subject.
		if err := o.awaitLeader(ctx, remaining()); err != nil {
			return err
		}
		err = send(route.verified, true)
	}
	if subjectUnusable(err) {
		return send(route.anonymous, false)
	}
	return err
}

// leaderRounds is how often sendAdmin waits for a leader. A leader that has just responded may step
// down before the request arrives, which must not look like a denial to an audited user.
const leaderRounds = 3

func subjectUnusable(err error) bool {
	return errors.Is(err, errNoResponders) || codeOf(err) == coorddv1.CodeDenied
}

// awaitLeader waits until a leader responds, unless the user may not list the members.
func (o *Operator) awaitLeader(ctx context.Context, limit time.Duration) error {
	q := requestOptions{subject: o.route(verb.MemberList, "").anonymous, limit: limit}
	_, err := o.c.roundTrip(ctx, q, &coorddv1.MemberListRequest{}, &coorddv1.MemberListReply{})
	if codeOf(err) == coorddv1.CodeDenied {
		return nil
	}
	return err
}

// denialTimeout limits the wait for NATS to accept or deny a message.
const denialTimeout = time.Second

// publish sends an attempt. A caller's connection may not pass permission errors to the client, and
// a request with a fallback cannot afford to detect a denial after a timeout. For such a request,
// publish waits for the server and returns the denial.
func (a *pendingRequest) publish(ctx context.Context, body []byte) error {
	cn := a.conn
	if !a.r.hasFallback || cn.owned || a.out.pending > 0 {
		return cn.publish(ctx, &a.x, body)
	}
	bounded, cancel := context.WithTimeout(ctx, denialTimeout)
	defer cancel()
	select {
	case cn.denialSem <- struct{}{}:
		defer func() { <-cn.denialSem }()
	case <-bounded.Done():
	}
	if err := cn.publish(ctx, &a.x, body); err != nil {
		return err
	}
	// After a failure, handleTimeout checks again.
	_ = interruptible(bounded, func() error { return cn.nc().FlushWithContext(bounded) })
	if natsconn.DeniesPublish(cn.errorSince(ctx, a.x.priorErr), a.r.subject) {
		return cn.deniedError(verb.Publish, a.r.subject)
	}
	return nil
}
