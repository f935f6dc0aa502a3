package service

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

// healthCache makes concurrent scrapes share one survey.
type healthCache struct {
	mu      sync.Mutex
	running chan struct{} // closed when the survey ends; nil without a survey
	at      time.Time
	result  *health.Cluster
}

// Health surveys the members, and returns the cluster's health. A scrape must not wait for a silent
// member, so a slow survey yields the previous result if there is one. The result is nil without a
// leader.
func (s *Service) Health() *health.Cluster {
	if !s.HasLeader() {
		return nil
	}
	wait := surveyInterval
	if s.previousHealth() == nil {
		wait = 2 * surveyTimeout // the survey ends first
	}
	limit := time.NewTimer(wait)
	defer limit.Stop()
	select {
	case <-s.startSurvey():
	case <-limit.C:
	}
	return s.previousHealth()
}

func (s *Service) previousHealth() *health.Cluster {
	cache := &s.healthCache
	cache.mu.Lock()
	defer cache.mu.Unlock()
	if time.Since(cache.at) > healthMaxAge {
		return nil
	}
	return cache.result
}

// startSurvey starts a survey for Health unless one is running, and returns a channel that signals
// its end.
func (s *Service) startSurvey() <-chan struct{} {
	cache := &s.healthCache
	cache.mu.Lock()
	defer cache.mu.Unlock()
	if cache.running != nil {
		return cache.running
	}
	done := make(chan struct{})
	cache.running = done
	go func() { // ends with s.ctx; scrapes also arrive after Stop, so s.wg cannot track it
		defer close(done)
		ctx, cancel := context.WithTimeout(s.ctx, surveyTimeout)
		defer cancel()
		result := s.survey(ctx, isComplete)
		cache.mu.Lock()
		defer cache.mu.Unlock()
		cache.running = nil
		cache.at = time.Now()
		cache.result = result
	}()
	return done
}

// isComplete reports whether the leader, and each member that it hears from, has responded.
func isComplete(c *health.Cluster) bool {
	return c.LeaderStatus() != nil &&
		!slices.ContainsFunc(c.Members, func(m *health.Member) bool { return m.Has(health.NoStatus) })
}

// survey polls the status of all members, until their health satisfies enough or ctx ends.
func (s *Service) survey(ctx context.Context, enough func(*health.Cluster) bool) *health.Cluster {
	var polls sync.WaitGroup
	defer polls.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()

	st := s.node.Status()
	members := append([]raft.Member{{ID: st.ID}}, effectiveConfig(&st).Members...)
	nodes := make([]*coorddv1.NodeStatus, len(members)) // nil until the member responds
	nodes[0] = s.basicStatus()
	type response struct {
		from   int
		status *coorddv1.NodeStatus
	}
	responses := make(chan response)
	for i, m := range members {
		if i > 0 && m.ID == st.ID {
			continue
		}
		polls.Go(func() {
			for {
				status, err := s.memberStatus(ctx, &m)
				if err != nil && ctx.Err() == nil {
					s.cfg.Logger.Debug("failed to request a member's status", "member", m.Name, "error", err)
				}
				if ctx.Err() != nil {
					return
				}
				select {
				case responses <- response{i, status}:
				case <-ctx.Done():
				}
				select {
				case <-time.After(surveyInterval):
				case <-ctx.Done():
					return
				}
			}
		})
	}
	for {
		st = s.node.Status() // another change may have been proposed meanwhile
		nodes[0].Members = s.members(&st)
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
func (s *Service) memberStatus(ctx context.Context, m *raft.Member) (*coorddv1.NodeStatus, error) {
	if m.ID == s.node.Status().ID {
		return s.basicStatus(), nil
	}
	body, err := s.requestStatus(ctx, m)
	if err != nil {
		return nil, err
	}
	status := new(coorddv1.NodeStatus)
	if err := proto.Unmarshal(body, status); err != nil {
		return nil, err
	}
	return status, nil
}

func (s *Service) requestStatus(ctx context.Context, m *raft.Member) ([]byte, error) {
	if s.cfg.RequestPeer != nil {
		for _, request := range [][]byte{fullStatusRequest, statusRequest} {
			body, err := s.cfg.RequestPeer(ctx, m.ID, request)
			if _, rejected := errors.AsType[*transport.RemoteError](err); !rejected {
				return body, err
			}
		}
	}
	// Release 0.1.0 rejects both requests.
	ctx, cancel := context.WithTimeout(ctx, peerRequestTimeout)
	defer cancel()
	response, err := s.internalConn.Load().RequestWithContext(ctx, s.addPrefix(subjects.Node(m.Name, "status")), nil)
	if err != nil {
		return nil, err
	}
	return response.Data, nil
}
