package service

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/coordd/coordd/internal/protocol/verb"
	"github.com/coordd/coordd/pkg/idgen"
	"github.com/coordd/coordd/pkg/raft"
)

// Service serves NATS requests for one node.
type Service struct {
	cfg          Config
	node         Node
	sm           *StateMachine
	nc           *conn
	internalConn *conn // for traffic other than client requests
	conns        connections
	link         natsLink
	started      time.Time

	queues                       map[*verb.Spec]chan *nats.Msg // see newRequestQueues
	undecoded, undecodedRenewals sharedPool                    // bytes in the intakes
	readGate                     readGate
	responder                    *responder
	awaited                      awaitedSessions
	shardCache                   shardCache
	followerReads                *followerReader
	watches                      *watcher
	prober                       *prober
	foreign                      *foreignDetector
	statusProxy                  *statusProxy
	replicas                     *replicaChecker
	healthCache                  healthCache
	linkProbes                   linkProbes
	clients                      *clientLimiter
	rate                         *rateLimiter // per-namespace request limit
	admission                    sessionAdmission
	defaults                     userDefaults
	saver                        *snapshotSaver
	admins                       atomic.Int64 // admin requests in flight

	leadership atomic.Pointer[leadership] // nil unless this node is the leader
	cluster    atomic.Pointer[string]
	clockBase  atomic.Pointer[idgen.Clock] // wall clock time when this node became leader, or nil

	ctx    context.Context // cancelled when Stop is called
	cancel context.CancelFunc
	wg     sync.WaitGroup

	watching sync.WaitGroup // tracks the watcher goroutine

	subs       []*subscription
	stopReader func() // nil before Start
	stopOnce   sync.Once

	oldBackupHosts atomic.Bool // upgrade.finish returns backupHostsWarning

	earlierEnded   atomic.Bool // no request from before the cluster secret remains
	earlierChecked time.Time   // when earlierEnded was computed; owned by the applier goroutine
}

// New validates the configuration and returns a Service. Call Start to run it.
func New(cfg Config) (*Service, error) {
	cfg, err := cfg.withDefaults()
	if err != nil {
		return nil, err
	}
	yieldedTo, err := os.ReadFile(cfg.YieldFile)
	if err != nil && !os.IsNotExist(err) {
		return nil, fmt.Errorf("service: %w", err)
	}
	s := &Service{
		cfg:     cfg,
		node:    cfg.Node,
		sm:      cfg.StateMachine,
		nc:      new(conn),
		link:    natsLink{denied: make(map[string]time.Time)},
		started: time.Now(),
	}
	s.clients = newClientLimiter(&cfg.Limits)
	if err := s.openConns(); err != nil {
		return nil, err
	}
	s.link.muted.Store(cfg.ExternalNATS)
	s.ctx, s.cancel = context.WithCancel(context.Background())
	s.queues = newRequestQueues()
	s.undecoded.pool.Capacity = undecodedBytes
	s.undecodedRenewals.pool.Capacity = undecodedBytes
	s.readGate.s = s
	s.defaults.file = new(usersFile)
	s.UsersReloaded()
	s.responder = newResponder(s)
	s.followerReads = newFollowerReader(s)
	s.watches = newWatcher(s)
	s.prober = newProber(s)
	for _, c := range slices.Compact(slices.Clone(s.conns[:])) {
		s.watchErrors(c.Load())
	}
	s.foreign = &foreignDetector{s: s, inbox: cfg.Conn.NewInbox(), yieldedTo: string(yieldedTo)}
	s.statusProxy = newStatusProxy(s)
	s.replicas = newReplicaChecker(s)
	s.rate = newRateLimiter(cfg.Limits.RequestsPerSecond)
	s.saver = &snapshotSaver{write: cfg.SaveSnapshot, open: cfg.Scratch}
	s.sm.leader.Store(new(func() (uint64, string) {
		st := s.node.Status()
		return st.Term, st.LeaderName
	}))
	return s, nil
}

// Start subscribes to the subjects that every node serves and starts tracking leadership. It does
// not block. The node accepts commands as soon as it is the leader and reachable.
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
	s.wg.Go((&natsRecovery{s: s}).run)
	s.wg.Go(s.statusProxy.run)
	s.wg.Go(s.restoreActivity)
	s.wg.Go(func() { s.sm.hasher.run(s.ctx, s.cfg.Logger) })
	s.wg.Go(s.replicas.run)
	s.wg.Go(s.syncDefaults)
	if s.cfg.ExternalNATS {
		s.wg.Go(s.foreign.run)
	}
	s.wg.Go(s.followLeadership)
	return nil
}

// Stop stops accepting commands, drains the requests in flight, and unsubscribes from NATS. It
// returns after all of the service's goroutines have exited. Call it before stopping the node.
// Later calls have no effect.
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
			s.responder.await(ctx, s.cfg.Timing.Drain, func() bool { return s.responder.anyNode.total() == 0 })
		}
		s.saver.stop()
		s.responder.stop(s.cfg.Timing.Drain)
		s.watches.close()
		s.watching.Wait()
		s.conns.flush(time.Second) // the final responses
		s.conns.close(s.cfg.Conn)
	})
	return err
}

// Serving reports whether this node is the leader, accepts commands and runs expiry. A leader whose
// expiry is paused still accepts commands.
func (s *Service) Serving() bool {
	r := s.leadership.Load()
	return r != nil && r.serving.Load()
}

// NATSHealthy reports whether this node could serve clients over NATS; see prober.check.
func (s *Service) NATSHealthy() bool { return s.prober.healthy() }

// NATSError returns the reason that this node could not serve clients over NATS, or nil. Unlike
// NATSHealthy, it reports even a brief disconnection.
func (s *Service) NATSError() error {
	err := cmp.Or(s.NATSYielded(), s.prober.errorAfter(0))
	if err == nil && !s.Conn().IsConnected() { // last, because the call blocks during a connection attempt
		return errNotConnected
	}
	return err
}

// CutOff reports whether a quorum has been unreachable over NATS for Timing.NATSLost. A starting
// node is neither healthy nor cut off.
func (s *Service) CutOff() bool { return s.prober.lost() }

// LeaderContact returns the time since this node last heard from a leader. ok is false if the node
// has had no leader since it started.
func (s *Service) LeaderContact() (age time.Duration, ok bool) {
	s.prober.noteLeader()
	s.prober.mu.Lock()
	defer s.prober.mu.Unlock()
	return time.Since(s.prober.leaderSeen), !s.prober.leaderSeen.Equal(s.started)
}

// HasLeader reports whether this node knows a leader.
func (s *Service) HasLeader() bool { return s.node.Status().Leader != 0 }

// AuthRequired reports whether the NATS server requires clients to authenticate.
func (s *Service) AuthRequired() bool { return s.Conn().AuthRequired() }

// notify signals a channel of capacity one without blocking.
func notify(signal chan struct{}) {
	select {
	case signal <- struct{}{}:
	default:
	}
}

// now returns this node's best estimate of cluster time, which is at least stateTime.
func (s *Service) now(stateTime int64) int64 {
	if t, ok := s.node.ClusterTime(); ok {
		return max(t, stateTime)
	}
	return stateTime
}

// Cluster returns the cluster's ID, which is empty while unknown.
func (s *Service) Cluster() string { return s.clusterID() }

// Applied returns the index of the last entry that this node has applied.
func (s *Service) Applied() uint64 { return s.sm.index.Load() }

// clusterID returns the cluster's ID in hexadecimal, or "" while it is unknown.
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

// maxResponseBytes returns the size of the largest response that the NATS server accepts.
func (s *Service) maxResponseBytes() int {
	if n := s.Conn().MaxPayload(); n > 0 {
		return int(n)
	}
	return s.cfg.Limits.BodyBytes
}
