package service

import (
	"crypto/rand"
	"encoding/json"
	"regexp"
	"sync"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/micro"

	"github.com/coordd/coordd/api/coordd/v1/subjects"
	"github.com/coordd/coordd/internal/service/peers"
)

// discovery registers the node as a micro service named coordd, so that `nats micro ls` finds it,
// with its role and term in the stats. It implements NATS ADR-32 with the types of package micro.
// It does not use that package's service, which responds to any reply subject and would therefore
// let a requester forge events.
type discovery struct {
	s        *Service
	identity micro.ServiceIdentity
	started  time.Time

	mu        sync.Mutex
	endpoints []*micro.EndpointStats // Data is unset
}

var semver = regexp.MustCompile(`^v?((0|[1-9]\d*)\.(0|[1-9]\d*)\.(0|[1-9]\d*)(-[0-9A-Za-z.-]+)?(\+[0-9A-Za-z.-]+)?)$`)

func newDiscovery(s *Service) *discovery {
	version := "0.0.0"
	if m := semver.FindStringSubmatch(s.cfg.Version); m != nil {
		version = m[1]
	}
	return &discovery{
		s:       s,
		started: time.Now().UTC(),
		identity: micro.ServiceIdentity{Name: "coordd", ID: rand.Text(), Version: version,
			Metadata: map[string]string{"node": s.cfg.Name, "cluster": s.cfg.ClusterName}},
	}
}

// subscriptions returns those for this node's status and for service discovery. Only subjects that
// every node serves are listed as endpoints, because the leader's subscriptions are transient.
func (d *discovery) subscriptions() (subs []*peers.Subscription) {
	for name, subject := range map[string]string{
		"node-status":    d.s.addPrefix(subjects.Node(d.s.cfg.Name, "status")),
		"cluster-status": d.s.addPrefix(subjects.ClusterStatus),
	} {
		e := &micro.EndpointStats{Name: name, Subject: subject}
		d.endpoints = append(d.endpoints, e)
		subs = append(subs, d.s.On(subject, func(msg *nats.Msg) { d.handleStatus(e, msg) }))
	}
	for verb, build := range map[micro.Verb]func() any{
		micro.PingVerb:  d.ping,
		micro.InfoVerb:  d.info,
		micro.StatsVerb: d.stats,
	} {
		all := micro.APIPrefix + "." + verb.String()
		byName := all + "." + d.identity.Name
		for _, subject := range []string{all, byName, byName + "." + d.identity.ID} {
			subs = append(subs, d.s.On(subject, func(msg *nats.Msg) { d.respond(msg, build) }))
		}
	}
	return subs
}

// respond replies to a service discovery request.
func (d *discovery) respond(msg *nats.Msg, with func() any) {
	if !d.s.validReplySubject(msg.Reply) {
		return
	}
	body, err := json.Marshal(with())
	if err != nil {
		d.s.cfg.Logger.Error("failed to encode service discovery response", "subject", msg.Subject, "error", err)
		return
	}
	_ = msg.Respond(body) // fails only on a closed connection
}

// handleStatus serves a status request and updates the endpoint's statistics.
func (d *discovery) handleStatus(e *micro.EndpointStats, msg *nats.Msg) {
	begin := time.Now()
	bad := d.s.respondStatus(msg)
	if bad == nil && d.s.cfg.RequestPeer != nil && msg.Subject == d.s.addPrefix(subjects.ClusterStatus) {
		d.s.ProxyStatus(msg)
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	e.NumRequests++
	e.ProcessingTime += time.Since(begin)
	e.AverageProcessingTime = e.ProcessingTime / time.Duration(e.NumRequests)
	if bad != nil {
		e.NumErrors++
		e.LastError = bad.Code + ": " + bad.Message
	}
}

func (d *discovery) ping() any {
	return micro.Ping{ServiceIdentity: d.identity, Type: micro.PingResponseType}
}

func (d *discovery) info() any {
	info := micro.Info{
		ServiceIdentity: d.identity,
		Type:            micro.InfoResponseType,
		Description:     "coordd node " + d.s.cfg.Name,
	}
	for _, e := range d.endpoints {
		info.Endpoints = append(info.Endpoints, micro.EndpointInfo{Name: e.Name, Subject: e.Subject})
	}
	return info
}

func (d *discovery) stats() any {
	st := d.s.node.Status()
	// A string and a number cannot fail to encode.
	data, _ := json.Marshal(map[string]any{"role": st.Role.String(), "term": st.Term})
	stats := micro.Stats{ServiceIdentity: d.identity, Type: micro.StatsResponseType, Started: d.started}
	d.mu.Lock()
	defer d.mu.Unlock()
	for _, e := range d.endpoints {
		shown := *e
		shown.Data = data
		stats.Endpoints = append(stats.Endpoints, &shown)
	}
	return stats
}
