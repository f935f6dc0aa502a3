package daemon

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"math"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"sync/atomic"
	"time"

	"github.com/coordd/coordd/api/coordd/v1/subjects"

	"github.com/hashicorp/go-hclog"
	"github.com/nats-io/nats.go"

	"github.com/coordd/coordd/internal/files"
	"github.com/coordd/coordd/internal/gateway"
	"github.com/coordd/coordd/internal/machine"
	"github.com/coordd/coordd/internal/natsserver"
	"github.com/coordd/coordd/internal/service"
	"github.com/coordd/coordd/pkg/metrics"
	"github.com/coordd/coordd/pkg/raft"
	"github.com/coordd/coordd/pkg/raft/node"
	"github.com/coordd/coordd/pkg/raft/node/failure"
	"github.com/coordd/coordd/pkg/raft/storage"
	"github.com/coordd/coordd/pkg/raft/storage/badgerlog"
	"github.com/coordd/coordd/pkg/raft/storage/snapstore"
	"github.com/coordd/coordd/pkg/transport"
	"github.com/coordd/coordd/pkg/transport/credentials"
	"github.com/coordd/coordd/pkg/transport/tcp"
)

const (
	// stopTimeout bounds a whole orderly stop; past it the process ends as it is, which loses nothing.
	stopTimeout = 10 * time.Second
	// dialTimeout is how long a start waits for an outside NATS before it goes on without.
	dialTimeout = 5 * time.Second
	// leaveTimeout bounds what --leave-on-stop waits for the cluster's consent.
	leaveTimeout = 5 * time.Second
)

// Daemon is one node.
type Daemon struct {
	cfg     Config
	log     hclog.Logger
	metrics *metrics.Metrics
	started time.Time
	manager managerState
	fatal   chan error // the first failure of a part that has no other way to say so

	apiTimeout time.Duration // gateway.Config.Timeout; only tests set it

	// What is running, in the order of its start; nil: not yet.
	store        *badgerlog.Log
	snaps        *snapstore.Store
	peers        peerTransport
	node         *node.Node
	nats         *natsserver.Server
	conn         *nats.Conn
	sm           *service.StateMachine
	svc          *service.Service
	httpServer   *http.Server
	httpListener net.Listener
	pages        atomic.Pointer[http.Handler] // what it serves now
	httpDone     chan struct{}                // closed: the server has ended
	httpConns    *connLimiter
	api          atomic.Pointer[gateway.Gateway] // nil: not yet
	state        stateSource

	service    atomic.Pointer[service.Service] // svc, for whoever asks before it is there
	phi        atomic.Uint64                   // the φ threshold's bits
	stopRoutes func()                          // ends what follows the members; nil: nothing does

	creds         atomic.Pointer[credentials.Credentials] // nil: no TLS
	stopCertWatch func()                                  // ends the look at their files; nil: there are none
	listed        atomic.Pointer[node.Node]               // node, for whoever asks who is a member before it is there
}

// New makes a daemon from a configuration that Complete accepted. It logs to out.
func New(cfg Config, out io.Writer) *Daemon {
	log := hclog.New(&hclog.LoggerOptions{Name: "coordd", Level: hclog.LevelFromString(cfg.LogLevel), Output: out,
		JSONFormat: cfg.LogFormat == "json", TimeFormat: "2006-01-02T15:04:05.000Z07:00"}).With("node", cfg.Name)
	d := &Daemon{cfg: cfg, log: log, started: time.Now(), fatal: make(chan error, 1),
		metrics: metrics.New(metrics.Build{Version: Version, Revision: Revision(), GoVersion: runtime.Version()})}
	d.phi.Store(math.Float64bits(cfg.PhiThreshold))
	d.findManager()
	return d
}

// Logger returns the daemon's logger.
func (d *Daemon) Logger() hclog.Logger { return d.log }

// Run runs the node until ctx ends, then stops it in order and returns nil. If any part of it fails, Run
// stops what is left and returns the cause.
func (d *Daemon) Run(ctx context.Context) error {
	boundMemory()
	relaxTimers()
	if err := d.start(ctx); err != nil {
		d.stop()
		return err
	}
	d.log.Info("serving", "cluster", d.cfg.Cluster, "version", Version, "pid", os.Getpid(), "data_dir", d.cfg.DataDir,
		"peer", d.peers.Addr(), "nats", d.natsURL(), "http", d.httpURL())
	clock := watchClock(d.metrics.ClockJumped, d.log)
	defer clock()
	defer releaseMemory()()
	defer d.startNotifying()()
	var err error
	select {
	case <-ctx.Done():
		d.notifyStopping()
		d.transferLeadership()
	case <-d.node.Done():
		err = fmt.Errorf("the node stopped: %w", d.node.Err())
	case err = <-d.fatal:
	}
	if err != nil {
		d.notifyStopping()
		d.log.Error("stopping because of a failure", "error", err)
	}
	stopErr := d.stop()
	if err == nil && stopErr != nil {
		// What was acknowledged is durable: a stop that was not orderly costs time, not data.
		d.log.Warn("the stop was not orderly", "error", stopErr)
	}
	if err == nil {
		d.log.Info("stopped")
	}
	return err
}

// Fail reports the failure of a background part; the first one counts.
func (d *Daemon) Fail(err error) {
	select {
	case d.fatal <- err:
	default:
	}
}

// start brings the parts up from the disk outwards. What was started is in d even if it fails.
func (d *Daemon) start(ctx context.Context) error {
	if err := CheckFinished(d.cfg.DataDir); err != nil {
		return err
	}
	if _, err := badgerlog.Identify(d.cfg.DataDir); errors.Is(err, badgerlog.ErrNoDirectory) {
		if err := d.rejectEmptySettings(); err != nil { // before anything is made
			return err
		}
	}
	if err := d.startTLS(); err != nil {
		return err
	}
	id := MemberID(d.cfg.Cluster, d.cfg.Name)
	var err error
	d.store, err = badgerlog.Open(badgerlog.Options{Dir: d.cfg.DataDir, ClusterName: d.cfg.Cluster, Member: id, MemberName: d.cfg.Name,
		Logger: d.log.Named("log"), Observer: d.metrics.Storage(), Fatal: func(err error) { d.Fail(fmt.Errorf("log: %w", err)) }})
	if err != nil {
		return d.explainOpenError(ctx, err)
	}
	if err := d.openSnapshots(); err != nil {
		return err
	}
	if err := d.checkMemberSettings(); err != nil {
		return err
	}
	if d.httpListener, err = listenOn("http-listen", d.cfg.HTTPListen); err != nil {
		return err
	}
	if err := checkListen("peer-listen", d.cfg.PeerListen); err != nil { // before what follows from it: the one for routes is at the same host
		return err
	}
	d.startHTTP()
	if err := d.startNATS(ctx); err != nil {
		return err
	}
	if err := d.startNode(); err != nil {
		return err
	}
	if err := d.startService(); err != nil {
		return err
	}
	if err := d.startAPI(); err != nil {
		return err
	}
	d.serveAll()
	return nil
}

// rejectEmptySettings refuses what was given empty.
func (d *Daemon) rejectEmptySettings() error {
	if len(d.cfg.GivenEmpty) == 0 {
		return nil
	}
	return fmt.Errorf("%s: %w", strings.Join(d.cfg.GivenEmpty, ", "), ErrGivenEmpty)
}

// checkMemberSettings says what a start without --peers and --join comes to. A directory that knows its members needs neither.
func (d *Daemon) checkMemberSettings() error {
	_, known := d.storedConfig()
	for _, doubt := range d.cfg.Warnings {
		d.log.Warn(doubt)
	}
	if d.cfg.AdoptedOnHost != "" {
		d.log.Info("no --name was given: going on as the member whose directory this is", "host", d.cfg.AdoptedOnHost, "data_dir", d.cfg.DataDir)
	}
	switch {
	case known && len(d.cfg.GivenEmpty) > 0:
		d.log.Warn("settings are given but empty, and taken for left out; a new member would not start with them", "settings", strings.Join(d.cfg.GivenEmpty, ", "))
	case known:
	case len(d.cfg.GivenEmpty) > 0:
		return d.rejectEmptySettings()
	case len(d.cfg.Peers) <= 1 && len(d.cfg.Join) == 0: // the one is this node
		d.log.Info("alone: this is a new cluster of one member; others come to it with --join")
	}
	return nil
}

// openSnapshots opens the snapshots beside the log, and says which of them can't be used.
func (d *Daemon) openSnapshots() (err error) {
	d.snaps, err = snapstore.Open(snapstore.Options{Dir: filepath.Join(d.cfg.DataDir, SnapshotsDir), Logger: d.log.Named("snapshots")})
	if err != nil {
		return err
	}
	list := d.snaps.List()
	lost := d.store.State().Base.Last > 0 && (len(list) == 0 || list[0].Meta.Index < d.store.State().Base.Last)
	for _, damage := range d.snaps.Damaged() {
		if lost && errors.Is(damage, storage.ErrSnapshotVersion) { // all is there, for a program that knows it
			return damage
		}
		d.log.Warn("a snapshot can't be used", "error", damage)
	}
	if lost {
		return files.NotMounted(filepath.Join(d.cfg.DataDir, SnapshotsDir))
	}
	if len(list) > 0 {
		d.metrics.FoundSnapshot(list[0].Size)
	}
	return nil
}

// maxPeerFrameBytes is four times what a core puts into one message (raft.DefaultMaxMessageBytes).
const maxPeerFrameBytes = 4 * raft.DefaultMaxMessageBytes

func (d *Daemon) startNode() error {
	listener, err := listenOn("peer-listen", d.cfg.PeerListen)
	if err != nil {
		return err
	}
	if len(d.cfg.Peers) == 0 && d.cfg.PeerAdvertise == d.cfg.PeerListen {
		d.cfg.PeerAdvertise = listener.Addr().String() // port 0 became a real one
	}
	peers, err := d.newPeers(tcp.Config{Listener: listener, Advertise: d.cfg.PeerAdvertise,
		ConnectTimeout: d.cfg.ConnectTimeout, RequestTimeout: d.cfg.RequestTimeout, IdleTimeout: 10 * d.cfg.ElectionTimeoutMin,
		Linger: d.cfg.TCPLinger, BlockSize: d.cfg.TCPBlockSize, Backlog: d.cfg.PeerBacklog, IPTTL: d.cfg.PeerIPTTL,
		JournalBytes: int(d.cfg.JournalMemory), JournalExpiry: d.cfg.JournalExpiry, MaxFrameBytes: maxPeerFrameBytes,
		Credentials: d.creds.Load(), Plaintext: d.cfg.Insecure,
		Observer: d.metrics.Transport(), Logger: d.log.Named("peers")})
	if err != nil {
		return errors.Join(err, listener.Close())
	}
	d.peers = peers
	d.sm = service.NewStateMachine(machine.New())
	d.state.found = d.store.State().Last
	d.sm.SetObserver(d.metrics.Apply(), d.state.found)
	static := StaticMembers(&d.cfg, d.cfg.PeerAdvertise)
	d.warnOfOtherMembers(static)
	compaction, err := CompactionMode(d.cfg.Compaction)
	if err != nil {
		return err
	}
	started, err := node.Start(node.Config{
		ID: MemberID(d.cfg.Cluster, d.cfg.Name), Name: d.cfg.Name, Members: static, Standby: d.cfg.Standby,
		Join: d.cfg.Join, Address: d.cfg.PeerAdvertise, Version: machine.CommandVersion, Metadata: d.cfg.Metadata,
		WallClock: wallClock, Log: d.store, Snapshots: d.snaps, Transport: d.peers, StateMachine: d.sm, Compaction: compaction,
		WarmupRounds: d.cfg.WarmupRounds, FailureDetector: d.failureDetector(), OnRequest: d.handlePeerRequest,
		ElectionTimeoutMin: d.cfg.ElectionTimeoutMin, ElectionTimeoutMax: d.cfg.ElectionTimeoutMax,
		HeartbeatThreshold: d.cfg.HeartbeatThreshold, CheckQuorum: d.cfg.CheckQuorum, DriftBound: d.cfg.ClockDriftBound,
		ClusterHash: ClusterHash(&d.cfg), NameHash: transport.NameHash(d.cfg.Cluster), Logger: d.log.Named("raft"), Observer: d.metrics.Node()})
	if err != nil {
		return fmt.Errorf("starting the member of data directory %s: %w", d.cfg.DataDir, err)
	}
	d.node = started
	d.listed.Store(started)
	return nil
}

// failureDetector is the factory that the settings ask for; nil: nobody is removed.
func (d *Daemon) failureDetector() node.FailureDetectorFactory {
	if d.cfg.FailureDetector != "phi" {
		return nil
	}
	return func(_ raft.MemberID, heartbeat time.Duration) failure.Detector {
		return &tunedPhi{failure.NewPhi(failure.PhiConfig{Expected: heartbeat}), &d.phi}
	}
}

// tunedPhi is a φ detector whose threshold can be changed while it runs.
type tunedPhi struct {
	*failure.Phi
	threshold *atomic.Uint64 // bits of a float64
}

// Failed implements failure.Detector. A member that was never heard has level 0.
func (p *tunedPhi) Failed(now time.Duration) bool {
	return p.Level(now) >= math.Float64frombits(p.threshold.Load())
}

// handlePeerRequest answers a request of another member.
func (d *Daemon) handlePeerRequest(ctx context.Context, from raft.MemberID, body []byte) ([]byte, error) {
	svc := d.service.Load()
	if svc == nil {
		return nil, errors.New("still starting")
	}
	return svc.AnswerPeer(ctx, from, body)
}

func (d *Daemon) startNATS(ctx context.Context) error {
	opts := natsserver.ConnOptions{Name: "coordd " + d.cfg.Name, Logger: d.log.Named("nats"), Observer: d.metrics.Service()}
	var err error
	if d.cfg.NATSExternal != "" {
		ctx, cancel := context.WithTimeout(ctx, dialTimeout)
		defer cancel()
		if opts.Options, err = d.cfg.NATSLogin.Options(); err != nil {
			return err
		}
		if d.cfg.HasTLS() { // for a server that asks for one
			opts.Options = append(opts.Options, func(o *nats.Options) error {
				o.Secure, o.TLSCertCB = true, d.certificate
				return nil
			})
		}
		d.conn, err = natsserver.Dial(ctx, d.cfg.NATSExternal, opts)
		return err
	}
	if stored, ok := d.storedConfig(); ok && d.cfg.RoutesFollowMembers {
		// The members that this directory knows, not those of another cluster that the settings may name.
		if d.cfg.NATSRoutes, err = routesOf(stored.Members, MemberID(d.cfg.Cluster, d.cfg.Name)); err != nil {
			return err
		}
	}
	if d.cfg.RoutesOptional {
		if err := checkListen("nats-cluster-listen", d.cfg.NATSClusterListen); err != nil {
			d.log.Warn("the NATS servers of members that join later won't find this one's; give --nats-cluster-listen", "error", err)
			d.cfg.NATSClusterListen = ""
		}
	}
	for setting, addr := range map[string]string{"nats-listen": d.cfg.NATSListen, "nats-cluster-listen": d.cfg.NATSClusterListen} {
		if err := checkListen(setting, addr); err != nil {
			return err
		}
	}
	access, err := d.cfg.LoadAccess()
	if err != nil {
		return err
	}
	cfg := natsserver.Config{Name: d.cfg.Name, ClusterName: d.cfg.Cluster, Listen: d.cfg.NATSListen, Advertise: d.cfg.NATSAdvertise,
		Access: access, MaxClients: clientConnections(descriptorLimit() - uint64(d.httpConns.limit)),
		RouteListen: d.cfg.NATSClusterListen, Routes: d.cfg.NATSRoutes, Identified: true, Founder: len(d.cfg.Peers) == 0 && len(d.cfg.Join) == 0, Logger: d.log.Named("nats")}
	if creds := d.creds.Load(); creds != nil {
		cfg.ClientTLS, cfg.ClientPlaintext = creds.Clients(false), d.cfg.Insecure
	}
	if d.cfg.OnlyTLS() {
		cfg.RouteTLS = d.routeTLS()
	}
	d.nats, err = natsserver.Start(cfg)
	if err != nil {
		return err
	}
	d.conn, err = d.nats.Connect(opts)
	return err
}

// certificate reads the node's certificate, as it is by then.
func (d *Daemon) certificate() (tls.Certificate, error) {
	cert, err := files.Read(d.cfg.NodeTLSCert)
	if err != nil {
		return tls.Certificate{}, err
	}
	key, err := files.Read(d.cfg.NodeTLSKey)
	if err != nil {
		return tls.Certificate{}, err
	}
	return files.KeyPair(cert, key)
}

func (d *Daemon) startService() error {
	var interest func(subject string) bool // an outside NATS does not tell
	var connect func(string, func([]byte) bool) (*nats.Conn, error)
	if d.nats != nil {
		interest, connect = d.nats.Interest, func(what string, unwanted func([]byte) bool) (*nats.Conn, error) {
			return d.nats.Connect(natsserver.ConnOptions{Name: "coordd " + d.cfg.Name + " " + what, Logger: d.log.Named("nats"), Unwanted: unwanted})
		}
	}
	var err error
	d.svc, err = service.New(service.Config{Node: d.node, StateMachine: d.sm, Conn: d.conn, Connect: connect, Name: d.cfg.Name, ClusterName: d.cfg.Cluster,
		ExternalNATS: d.cfg.NATSExternal != "", SubjectPrefix: subjects.Begin(d.cfg.SubjectPrefix), ElectionTimeoutMax: d.cfg.ElectionTimeoutMax, Version: Version,
		Members: d.node, MemberID: func(name string) raft.MemberID { return MemberID(d.cfg.Cluster, name) },
		SaveSnapshot: d.saveSnapshot, Scratch: d.scratch, AskPeer: d.node.Request,
		Logger: d.log.Named("service"), Observer: d.metrics.Service(), Describe: d.describe, Limits: service.Limits{ClientRate: d.cfg.ClientRate}, Interest: interest, WallClock: wallClock})
	if err != nil {
		return err
	}
	d.service.Store(d.svc)
	d.state.daemon = d
	d.metrics.SetSource(d.state.read)
	if err := d.svc.Start(); err != nil {
		return err
	}
	if d.nats != nil && d.cfg.NATSClusterListen != "" {
		d.stopRoutes = inBackground(d.keepRoutes)
	}
	return nil
}

// transferLeadership gives the leadership away before anything else of an orderly stop, so that clients wait for an
// answer and not for an election.
func (d *Daemon) transferLeadership() {
	st := d.node.Status()
	if len(st.Active.Members) < 2 || d.cfg.LeaveOnStop && d.leave() || !st.Leading {
		return
	}
	ctx, cancel := context.WithTimeout(context.Background(), 2*d.cfg.ElectionTimeoutMax)
	defer cancel()
	if err := d.node.TransferLeadership(ctx, 0); err != nil {
		d.log.Warn("leadership was not handed over; the others will elect a leader", "error", err)
	}
}

// leave takes this member out of the cluster and reports whether it is out. A leader hands over by that.
func (d *Daemon) leave() bool {
	ctx, cancel := context.WithTimeout(context.Background(), leaveTimeout)
	defer cancel()
	if err := d.node.Leave(ctx); err != nil {
		d.log.Warn("this member did not leave the cluster; `coordd member remove` takes it out", "error", err)
		return false
	}
	d.log.Info("left the cluster")
	return true
}

// stop takes down what runs, from the clients inwards.
func (d *Daemon) stop() error {
	ctx, cancel := context.WithTimeout(context.Background(), stopTimeout)
	defer cancel()
	var errs []error
	note := func(what string, err error) {
		if err != nil {
			errs = append(errs, fmt.Errorf("%s: %w", what, err))
		}
	}
	if d.stopRoutes != nil {
		d.stopRoutes()
	}
	if api := d.api.Load(); api != nil {
		api.Close() // what waits is answered before the service goes
	}
	if d.svc != nil {
		note("service", d.svc.Stop(ctx))
	}
	note("http", d.stopHTTP(ctx))
	if d.conn != nil {
		d.conn.Close()
	}
	if d.nats != nil {
		note("nats", d.nats.Stop(ctx))
	}
	switch {
	case d.node != nil: // closes log and transport
		note("node", d.node.Stop(ctx))
	default:
		if d.peers != nil {
			note("peers", d.peers.Close(ctx))
		}
		if d.store != nil {
			note("log", d.store.Close())
		}
	}
	if d.snaps != nil {
		note("snapshots", d.snaps.Close())
	}
	if d.stopCertWatch != nil {
		d.stopCertWatch()
	}
	return errors.Join(errs...)
}
