package peers

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"google.golang.org/protobuf/proto"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/api/coordd/v1/subjects"
	"github.com/coordd/coordd/internal/protocol/health"
	"github.com/coordd/coordd/pkg/raft"
	"github.com/coordd/coordd/pkg/transport"
)

const (
	// surveyTimeout limits a survey for Health, if a member that the leader still hears from is silent.
	surveyTimeout = time.Second
	// surveyInterval is how often a survey requests each status. Health waits this long for a survey.
	surveyInterval = 100 * time.Millisecond
	// healthMaxAge outlasts a long scrape interval.
	healthMaxAge = 2 * time.Minute
)

type surveyResult struct {
	at      time.Time
	cluster *health.Cluster
}

// Health surveys the members, and returns the cluster's health. A scrape must not wait for a silent
// member, so a slow survey yields the previous result if there is one. The result is nil without a
// leader.
func (m *Monitor) Health() *health.Cluster {
	if !m.HasLeader() {
		return nil
	}
	wait := surveyInterval
	if m.previousHealth() == nil {
		wait = 2 * surveyTimeout // the survey ends first
	}
	select {
	case <-m.surveys.DoChan("", m.refreshHealth):
	case <-time.After(wait):
	}
	return m.previousHealth()
}

func (m *Monitor) previousHealth() *health.Cluster {
	latest := m.lastSurvey.Load()
	if latest == nil || time.Since(latest.at) > healthMaxAge {
		return nil
	}
	return latest.cluster
}

// refreshHealth runs a survey for Health. Scrapes also arrive after the service has stopped, so no
// WaitGroup tracks the survey; it ends with m.ctx.
func (m *Monitor) refreshHealth() (any, error) {
	ctx, cancel := context.WithTimeout(m.ctx, surveyTimeout)
	defer cancel()
	cluster := m.Survey(ctx, IsComplete)
	m.lastSurvey.Store(&surveyResult{at: time.Now(), cluster: cluster})
	return cluster, nil
}

// IsComplete reports whether the leader, and each member that it hears from, has responded.
func IsComplete(c *health.Cluster) bool {
	return c.LeaderStatus() != nil &&
		!slices.ContainsFunc(c.Members, func(member *health.Member) bool { return member.Has(health.NoStatus) })
}

// Survey polls the status of all members, until their health satisfies enough or ctx ends.
func (m *Monitor) Survey(ctx context.Context, enough func(*health.Cluster) bool) *health.Cluster {
	var polls sync.WaitGroup
	defer polls.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()

	st := m.cfg.Node.Status()
	members := append([]raft.Member{{ID: st.ID}}, EffectiveConfig(&st).Members...)
	nodes := make([]*coorddv1.NodeStatus, len(members)) // nil until the member responds
	nodes[0] = m.cfg.Status()
	type response struct {
		from   int
		status *coorddv1.NodeStatus
	}
	responses := make(chan response)
	for i, member := range members {
		if i > 0 && member.ID == st.ID {
			continue
		}
		polls.Go(func() {
			for ; ctx.Err() == nil; Sleep(ctx, surveyInterval) {
				status, err := m.memberStatus(ctx, &member)
				if ctx.Err() != nil {
					return
				}
				if err != nil {
					m.cfg.Logger.Debug("failed to request a member's status", "member", member.Name, "error", err)
				}
				select {
				case responses <- response{i, status}:
				case <-ctx.Done():
				}
			}
		})
	}
	for {
		st = m.cfg.Node.Status() // another change may have been proposed meanwhile
		nodes[0].Members = m.cfg.Members(&st)
		c := health.Assess(nodes)
		if enough(c) {
			return c
		}
		select {
		case r := <-responses:
			nodes[r.from] = r.status
		case <-ctx.Done():
			return c
		}
	}
}

// memberStatus requests all fields of a member's status that its release can deliver. It prefers the
// Raft transport, which also reaches a member without NATS.
func (m *Monitor) memberStatus(ctx context.Context, member *raft.Member) (*coorddv1.NodeStatus, error) {
	if member.ID == m.cfg.Node.Status().ID {
		return m.cfg.Status(), nil
	}
	body, err := m.requestStatus(ctx, member)
	if err != nil {
		return nil, err
	}
	status := new(coorddv1.NodeStatus)
	if err := proto.Unmarshal(body, status); err != nil {
		return nil, err
	}
	return status, nil
}

func (m *Monitor) requestStatus(ctx context.Context, member *raft.Member) ([]byte, error) {
	for _, request := range [][]byte{FullStatusRequest, StatusRequest} {
		body, err := m.cfg.RequestPeer(ctx, member.ID, request)
		if _, rejected := errors.AsType[*transport.RemoteError](err); !rejected {
			return body, err
		}
	}
	// Release 0.1.0 rejects both requests.
	ctx, cancel := context.WithTimeout(ctx, RequestTimeout)
	defer cancel()
	subject := m.addPrefix(subjects.Node(member.Name, "status"))
	response, err := m.cfg.InternalConn.Load().RequestWithContext(ctx, subject, nil)
	if err != nil {
		return nil, err
	}
	return response.Data, nil
}
