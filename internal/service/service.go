package service

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/coordd/coordd/internal/admit"
	"github.com/coordd/coordd/internal/protocol/verb"
	"github.com/coordd/coordd/internal/service/peers"
	"github.com/coordd/coordd/pkg/idgen"
)

// Service serves NATS requests for one node.
type Service struct {
	*peers.Monitor

	cfg          Config
	node         Node
	sm           *StateMachine
	nc           *peers.Conn
	internalConn *peers.Conn // for traffic other than client requests
	conns        connections
	started      time.Time

	verbs         map[string]*verb.Spec       // by the subject of a subscription
	queues        map[queueKey]chan *nats.Msg // see newRequestQueues
	admission     *admit.Controller
	reads         readQueue
	responder     *responder
	awaited       awaitedSessions
	shardCache    shardCache
	followerReads *followerReader
	watches       *watcher
	defaults      userDefaults
	saver         *snapshotSaver

	leadership atomic.Pointer[leadership]  // nil unless this node is the leader
	clockBase  atomic.Pointer[idgen.Clock] // wall clock time when this node became leader, or nil

	ctx    context.Context // cancelled when Stop is called
	cancel context.CancelFunc
	wg     sync.WaitGroup

	watching sync.WaitGroup // tracks the watcher goroutine

	subs       []*peers.Subscription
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
	s := &Service{
		cfg:     cfg,
		node:    cfg.Node,
		sm:      cfg.StateMachine,
		nc:      new(peers.Conn),
		started: time.Now(),
	}
	s.admission = s.newAdmission()
	if err := s.openConns(); err != nil {
		return nil, err
	}
	s.ctx, s.cancel = context.WithCancel(context.Background())
	s.Monitor, err = peers.New(s.ctx, s.monitorConfig())
	if err != nil {
		s.cancel()
		s.conns.close(cfg.Conn)
		return nil, err
	}
	s.newRequestQueues()
	s.reads.s = s
	s.defaults.file = new(usersFile)
	s.UsersReloaded()
	s.responder = newResponder(s)
	s.followerReads = newFollowerReader(s)
	s.watches = newWatcher(s)
	s.saver = &snapshotSaver{write: cfg.SaveSnapshot, open: cfg.Scratch}
	s.sm.leader.Store(new(func() (uint64, string) {
		st := s.node.Status()
		return st.Term, st.LeaderName
	}))
	return s, nil
}

func (s *Service) monitorConfig() peers.Config {
	return peers.Config{
		Node:              s.node,
		Name:              s.cfg.Name,
		ClusterName:       s.cfg.ClusterName,
		SubjectPrefix:     s.cfg.SubjectPrefix,
		ExternalNATS:      s.cfg.ExternalNATS,
		YieldFile:         s.cfg.YieldFile,
		RequestPeer:       s.cfg.RequestPeer,
		Logger:            s.cfg.Logger,
		ProbeInterval:     s.cfg.Timing.ProbeInterval,
		NATSLost:          s.cfg.Timing.NATSLost,
		Conns:             s.conns[:],
		Conn:              s.nc,
		InternalConn:      s.internalConn,
		Serving:           s.Serving,
		Status:            s.basicStatus,
		Members:           s.members,
		Hashes:            s.sm.hasher.hashes,
		ReportCommits:     s.sm.activity.report,
		RecordCommits:     s.sm.activity.recordRemote,
		ValidReplySubject: s.validReplySubject,
		AfterProbes: func() {
			if r := s.leadership.Load(); r != nil {
				r.progress.sample(time.Now(), s.node.Status().Commit)
			}
		},
		OnMute: func() {
			if r := s.leadership.Load(); r != nil {
				r.cancel()
			}
		},
		AwaitHandover: func(ctx context.Context) {
			if r := s.leadership.Load(); r != nil && r.beginTransition(ctx) == nil {
				r.endTransition()
			}
		},
	}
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
	s.StartProbes(&s.wg)
	s.wg.Go(s.restoreActivity)
	s.wg.Go(func() { s.sm.hasher.run(s.ctx, s.cfg.Logger) })
	s.wg.Go(s.watchReplicas)
	s.wg.Go(s.syncDefaults)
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
			s.admission.AwaitIdle(ctx, verb.AnyNode, s.cfg.Timing.Drain)
		}
		s.saver.stop()
		s.responder.stop(s.cfg.Timing.Drain)
		s.watches.close()
		s.watching.Wait()
		s.Link.Flush(time.Second) // the final responses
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

// Applied returns the index of the last entry that this node has applied.
func (s *Service) Applied() uint64 { return s.sm.index.Load() }

// maxResponseBytes returns the size of the largest response that the NATS server accepts.
func (s *Service) maxResponseBytes() int {
	if n := s.Conn().MaxPayload(); n > 0 {
		return int(n)
	}
	return s.cfg.Limits.BodyBytes
}
