package service

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/coordd/coordd/internal/machine"
	"github.com/coordd/coordd/pkg/idgen"
	"github.com/coordd/coordd/pkg/raft"
)

// Service answers NATS requests for one node.
type Service struct {
	cfg     Config
	node    Node
	sm      *StateMachine
	nc      *nats.Conn
	own     *nats.Conn // for what is no client's request
	conns   connections
	started time.Time

	responder     *responder
	followerReads *followerReader
	watches       *watcher
	prober        *prober
	foreign       *foreignDetector
	statusProxy   *statusProxy
	clients       *clientLimiter
	rate          *rateLimiter // of each namespace's requests
	keepaliveRate *rateLimiter // of each namespace's keepalives
	saver         *snapshotSaver
	admins        atomic.Int64 // operators' requests under way

	leadership atomic.Pointer[leadership] // nil while this node doesn't lead
	cluster    atomic.Pointer[string]
	clockBase  atomic.Pointer[idgen.Clock] // the wall clock at the start of this leadership; nil: none

	ctx    context.Context // ends when Stop begins
	cancel context.CancelFunc
	wg     sync.WaitGroup

	watching sync.WaitGroup // the watcher's

	subs       []*nats.Subscription
	stopReader func() // nil before Start
	stopOnce   sync.Once
}

// New checks the configuration. Nothing runs before Start.
func New(cfg Config) (*Service, error) {
	cfg, err := cfg.withDefaults()
	if err != nil {
		return nil, err
	}
	s := &Service{cfg: cfg, node: cfg.Node, sm: cfg.StateMachine, nc: cfg.Conn, own: cfg.Conn, started: time.Now()}
	s.clients = newClientLimiter(&cfg.Limits)
	if err := s.conns.open(cfg.Conn, cfg.Connect, s.clients.shouldDrop); err != nil {
		return nil, err
	}
	s.own = s.conns[connInternal]
	s.ctx, s.cancel = context.WithCancel(context.Background())
	s.responder = newResponder(s)
	s.followerReads = newFollowerReader(s)
	s.watches = newWatcher(s)
	s.prober = newProber(s)
	s.foreign = &foreignDetector{s: s}
	s.statusProxy = newStatusProxy(s)
	s.rate = newRateLimiter(cfg.Limits.RequestsPerSecond)
	s.keepaliveRate = newRateLimiter(cfg.Limits.RequestsPerSecond)
	s.saver = &snapshotSaver{write: cfg.SaveSnapshot, open: cfg.Scratch}
	return s, nil
}

// Start subscribes to what every node answers and begins to follow the leadership. It returns at once; a
// leader takes commands as soon as it leads and is reachable.
func (s *Service) Start() error {
	if err := s.subscribeNode(); err != nil {
		s.cancel()
		s.unsubscribeNode()
		return err
	}
	s.responder.start()
	s.stopReader = s.followerReads.start()
	s.watching.Go(s.watches.run)
	s.wg.Go(s.prober.run)
	s.wg.Go(s.statusProxy.run)
	if s.cfg.ExternalNATS {
		s.wg.Go(s.foreign.run)
	}
	s.wg.Go(s.followLeadership)
	return nil
}

// Stop takes the node out of NATS: no new commands, answers to those under way, then silence. It returns when
// no goroutine of the service is left. Stop the node after it. A second call does nothing.
func (s *Service) Stop(ctx context.Context) error {
	var err error
	s.stopOnce.Do(func() {
		drained := make(chan struct{})
		go func() {
			defer close(drained)
			s.cancel()
			s.wg.Wait()
		}()
		select {
		case <-drained:
		case <-ctx.Done():
			err = fmt.Errorf("service: stop: %w", ctx.Err())
			if r := s.leadership.Load(); r != nil {
				r.abandon()
			}
			<-drained
		}
		s.unsubscribeNode()
		if s.stopReader != nil {
			s.stopReader()
		}
		s.saver.stop()
		s.responder.stop(s.cfg.Timing.Drain)
		s.watches.close()
		s.watching.Wait()
		// Whoever asked last shall have the answer; a dead connection is no reason to wait.
		if s.nc.IsConnected() {
			_ = s.nc.FlushTimeout(time.Second)
		}
		s.conns.close(s.nc)
	})
	return err
}

// Serving reports whether this node leads, takes commands and lets time end things.
func (s *Service) Serving() bool {
	r := s.leadership.Load()
	return r != nil && r.serving.Load()
}

// NATSHealthy reports whether NATS carries messages from and to this node: through a majority of the
// members' servers, through its own one where it is alone, or through the outside server.
func (s *Service) NATSHealthy() bool { return s.prober.healthy() }

// CutOff reports whether a majority has been silent over NATS for seconds. A node that starts is not healthy yet, and not cut off.
func (s *Service) CutOff() bool { return s.prober.lost() }

// notify signals a channel of capacity one without blocking.
func notify(signal chan struct{}) {
	select {
	case signal <- struct{}{}:
	default:
	}
}

// now is cluster time as well as this node knows it: at least the state's own time.
func (s *Service) now(stateTime int64) int64 {
	if t, ok := s.node.ClusterTime(); ok {
		return max(t, stateTime)
	}
	return stateTime
}

// Cluster returns the cluster's ID, which is empty while unknown, and whether all members run a release later than 0.2.0.
func (s *Service) Cluster() (id string, upgraded bool) {
	return s.clusterID(), s.lowestVersion() >= machine.OnceVersion
}

// Applied returns the index of the last entry that this node has applied.
func (s *Service) Applied() uint64 { return s.sm.index.Load() }

// clusterID is the cluster's ID in hexadecimal; empty while it is not known.
func (s *Service) clusterID() string {
	if id := s.cluster.Load(); id != nil {
		return *id
	}
	var none raft.ClusterID
	id := s.node.Status().ClusterID
	if id == none {
		return ""
	}
	text := id.String()
	s.cluster.Store(&text)
	return text
}

// maxResponseBytes is the largest answer that NATS takes here.
func (s *Service) maxResponseBytes() int {
	if n := s.nc.MaxPayload(); n > 0 {
		return int(n)
	}
	return s.cfg.Limits.BodyBytes
}
