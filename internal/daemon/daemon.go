package daemon

import (
	"context"
	"errors"
	"fmt"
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
	"github.com/coordd/coordd/internal/raft/remedy"

	"github.com/hashicorp/go-hclog"
	"github.com/nats-io/nats.go"

	"github.com/coordd/coordd/internal/audit"
	"github.com/coordd/coordd/internal/base/files"
	"github.com/coordd/coordd/internal/daemon/config"
	"github.com/coordd/coordd/internal/daemon/datadir"
	"github.com/coordd/coordd/internal/daemon/usage"
	"github.com/coordd/coordd/internal/gateway"
	"github.com/coordd/coordd/internal/machine"
	"github.com/coordd/coordd/internal/natsserver"
	"github.com/coordd/coordd/internal/protocol/health"
	"github.com/coordd/coordd/internal/service"
	"github.com/coordd/coordd/pkg/metrics"
	"github.com/coordd/coordd/pkg/raft"
	"github.com/coordd/coordd/pkg/raft/node"
	"github.com/coordd/coordd/pkg/raft/storage"
	"github.com/coordd/coordd/pkg/raft/storage/badgerlog"
	"github.com/coordd/coordd/pkg/raft/storage/snapstore"
	"github.com/coordd/coordd/pkg/transport/credentials"
)

const (
	// stopTimeout limits a graceful shutdown, apart from the waits for open connections. After the
	// timeout the process exits anyway, which loses no data.
	stopTimeout = 10 * time.Second
	// dialTimeout is how long startup waits for an external NATS server before continuing.
	dialTimeout = 5 * time.Second
	// drainTimeout is the time allowed for a leader's last requests before it transfers leadership.
	drainTimeout = 3 * time.Second
	// leaveTimeout is how long --leave-on-stop waits for the removal to commit.
	leaveTimeout = 5 * time.Second
)

// Daemon runs one node.
type Daemon struct {
	// ReadConfig, if set before the start, returns the completed configuration of the next start.
	ReadConfig func() (*config.Config, error)

	cfg     config.Config
	log     hclog.Logger
	metrics *metrics.Metrics
	audit   *audit.Log
	usage   *usage.Namespaces
	started time.Time
	manager managerState
	fatal   chan error            // first failure of a background component
	failure atomic.Pointer[error] // the same failure, which remains after Wait has received it

	apiTimeout time.Duration // gateway.Config.Timeout; only tests set it

	// Components in start order. Each is nil until it has started.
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
	pages        atomic.Pointer[http.Handler] // current HTTP handler
	plainPages   atomic.Pointer[http.Handler] // pages without the checks of the node's own listener
	httpDone     chan struct{}                // closed when the server has stopped
	httpConns    *connLimiter
	api          atomic.Pointer[gateway.Gateway] // nil until the API has started
	state        stateSource

	service    atomic.Pointer[service.Service] // svc, for goroutines that run during startup
	phi        atomic.Uint64                   // float64 bits of the φ threshold
	stopRoutes func()                          // stops keepRoutes; may be nil

	stopClockWatch func() // nil until the node has started
	stopPeerWait   func() // stops awaitPeers; nil until the node has started

	peersChecked atomic.Bool
	callerLost   atomic.Int64 // when an HTTP caller last had no NATS connection, in Unix nanoseconds
	stopping     atomic.Bool

	restart         restartChecks
	access          accessWatch
	stopAccessWatch func() // stops watchAccess; may be nil

	users *usage.Users // nil without --metrics-names or a users file

	identifying atomic.Bool // set until the embedded NATS server reloads with the cluster ID

	creds          atomic.Pointer[credentials.Credentials] // nil without TLS
	stopCertWatch  func()                                  // stops watching the files; may be nil
	membershipNode atomic.Pointer[node.Node]               // node, for membership checks during startup
	external       externalTLS
	trial          atomic.Pointer[loginTrial]
	httpUsed       atomic.Bool // NATS has accepted the credentials of an HTTP caller
	trust          clientTrust
}

func newDaemon(cfg config.Config, log hclog.Logger) *Daemon {
	log = remedy.DaemonLogger(log)
	d := &Daemon{cfg: cfg, log: log.With("node", cfg.Name), started: time.Now(), fatal: make(chan error, 1),
		metrics:   metrics.New(metrics.Build{Version: Version, Revision: Revision(), GoVersion: runtime.Version()}),
		httpConns: newConnLimiter(httpConnections(descriptorLimit()), memoryLimit())}
	d.audit = audit.New(d.log.Named("audit"), d.metrics.AuditDropped)
	d.trial.Store(&loginTrial{warnings: []string{health.LoginsUntested}})
	d.phi.Store(math.Float64bits(cfg.PhiThreshold))
	d.usage = usage.NewNamespaces(d.scanNamespaces)
	d.usage.Logger = d.log.Named("usage")
	d.usage.NamesAllowed = cfg.MetricsNames
	d.metrics.MustRegister(d.usage, usage.Memory{})
	if cfg.MetricsNames && cfg.NATSUsers != "" {
		d.users = usage.NewUsers(d.userNames)
		d.metrics.MustRegister(d.users)
	}
	return d
}

// Logger returns the daemon's logger.
func (d *Daemon) Logger() hclog.Logger { return d.log }

// Start starts the node and changes nothing process-wide. ctx applies only to the startup. If Start
// succeeds, the caller must call Stop.
func (d *Daemon) Start(ctx context.Context) error {
	if err := d.start(ctx); err != nil {
		_ = d.stop(context.Background(), false) // the startup error is the relevant one
		return remedy.DaemonError(err)
	}
	d.log.Info("serving", "cluster", d.cfg.Cluster, "version", Version, "pid", os.Getpid(), "data_dir", d.cfg.DataDir,
		"peer", d.peers.Addr(), "nats", d.natsURL(), "http", d.httpURL())
	warnAboutSystem(d.log, runtime.GOOS, d.peers.Addr())
	d.stopClockWatch = watchClock(d.metrics.ClockJumped, d.log)
	d.stopPeerWait = inBackground(d.awaitPeers)
	return nil
}

// warnAboutSystem warns if a node that other hosts can reach runs on a development system.
func warnAboutSystem(log hclog.Logger, system, peerAddress string) {
	if system != "linux" && !config.IsLoopback(peerAddress) {
		log.Warn("this system is for development and evaluation only; use Linux in production", "system", system)
	}
}

// Wait returns nil when ctx is canceled, or the cause when a component fails.
func (d *Daemon) Wait(ctx context.Context) error {
	select {
	case <-ctx.Done():
		return nil
	case <-d.node.Done():
		return fmt.Errorf("node stopped: %w", remedy.DaemonError(d.node.Err()))
	case err := <-d.fatal:
		return err
	}
}

// Stop stops a started node, gracefully if cause, the result of Wait, is nil. Canceling ctx skips
// the remaining waits. An error means that the shutdown was not graceful, which costs time but no
// data, because acknowledged writes are durable.
func (d *Daemon) Stop(ctx context.Context, cause error) error {
	defer d.stopClockWatch()
	d.stopping.Store(true)
	d.stopPeerWait()
	if cause != nil {
		d.log.Error("stopping after fatal error", "error", cause)
		return d.stop(ctx, false)
	}
	if err := d.delayShutdown(ctx); err != nil {
		d.log.Error("stopping after fatal error", "error", err)
		return errors.Join(err, d.stop(ctx, false))
	}
	d.transferLeadership(ctx)
	err := d.stop(ctx, d.cfg.LeaveOnStop)
	if err != nil {
		d.log.Warn("graceful shutdown failed", "error", err)
	}
	d.log.Info("stopped")
	return err
}

// delayShutdown keeps the node serving while load balancers stop sending requests to it. The error
// is that of a component that failed meanwhile.
func (d *Daemon) delayShutdown(ctx context.Context) error {
	if d.cfg.ShutdownDelay == 0 || d.node.Status().Removed {
		return nil
	}
	d.log.Info("serving until the shutdown delay ends", "delay", d.cfg.ShutdownDelay)
	delay, cancel := context.WithTimeout(ctx, d.cfg.ShutdownDelay)
	defer cancel()
	// A supervisor may kill the process before the delay ends.
	d.transferLeadership(ctx)
	return d.Wait(delay)
}

// Fail reports the failure of a background component. Only the first failure is kept.
func (d *Daemon) Fail(err error) {
	d.failure.CompareAndSwap(nil, &err)
	select {
	case d.fatal <- err:
	default:
	}
}

// start starts the components, storage first. On error, the caller must stop the components that
// have already started.
func (d *Daemon) start(ctx context.Context) error {
	err := checkStart(&d.cfg, func(*config.Config) error { return d.openData(ctx) }, nil)
	if err != nil {
		return err
	}
	if d.cfg.HTTPListen != "" {
		if d.httpListener, err = listenOn("http-listen", d.cfg.HTTPListen); err != nil {
			return err
		}
		d.startHTTP()
	}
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
	if d.nats == nil {
		d.external.stop = inBackground(d.watchExternalTLS, d.watchLogins)
	}
	if d.cfg.NATSUsers != "" || d.cfg.HasTokens() {
		d.stopAccessWatch = inBackground(d.watchAccess, d.sweepUsers)
	}
	return nil
}

// openData loads the certificates, and opens the log and the snapshots.
func (d *Daemon) openData(ctx context.Context) error {
	if _, err := badgerlog.Identify(d.cfg.DataDir); errors.Is(err, badgerlog.ErrNoDirectory) {
		if err := d.rejectEmptySettings(); err != nil { // before creating any files
			return err
		}
	}
	if err := d.startTLS(); err != nil {
		return err
	}
	id := config.MemberID(d.cfg.Cluster, d.cfg.Name)
	var err error
	d.store, err = badgerlog.Open(badgerlog.Options{
		Deferrable:  machine.OnlyRenews,
		Dir:         d.cfg.DataDir,
		ClusterName: d.cfg.Cluster,
		Member:      id,
		MemberName:  d.cfg.Name,
		Logger:      d.log.Named("log"),
		Observer:    d.metrics.Storage(),
		Fatal:       func(err error) { d.Fail(fmt.Errorf("log: %w", remedy.DaemonError(err))) },
	})
	if err != nil {
		return datadir.ExplainOpenError(ctx, &d.cfg, err)
	}
	if err := d.openSnapshots(); err != nil {
		return err
	}
	return d.checkMemberSettings()
}

// rejectEmptySettings returns an error if any setting has an empty value.
func (d *Daemon) rejectEmptySettings() error {
	if len(d.cfg.GivenEmpty) == 0 {
		return nil
	}
	return fmt.Errorf("%s: %w", strings.Join(d.cfg.GivenEmpty, ", "), config.ErrGivenEmpty)
}

func (d *Daemon) logWarnings(warnings []string) {
	for _, warning := range warnings {
		d.log.Warn(warning)
	}
}

// checkMemberSettings logs warnings about the settings, and rejects empty settings at bootstrap.
// --peers and --join are optional if the data directory already lists the members.
func (d *Daemon) checkMemberSettings() error {
	_, known := d.storedConfig()
	d.logWarnings(d.cfg.Warnings)
	if d.cfg.AdoptedOnHost != "" {
		d.log.Info("--name not set; using the member name from the data directory",
			"host", d.cfg.AdoptedOnHost, "data_dir", d.cfg.DataDir)
	}
	switch {
	case known && len(d.cfg.GivenEmpty) > 0:
		d.log.Warn("ignoring empty settings; a new member would reject them",
			"settings", strings.Join(d.cfg.GivenEmpty, ", "))
	case known:
	case len(d.cfg.GivenEmpty) > 0:
		return d.rejectEmptySettings()
	case len(d.cfg.Peers) <= 1 && len(d.cfg.Join) == 0: // the only peer is this node
		d.log.Info("bootstrapping a single-member cluster; add members with --join")
	}
	return nil
}

// openSnapshots opens the snapshot store and logs any unusable snapshots.
func (d *Daemon) openSnapshots() (err error) {
	d.snaps, err = snapstore.Open(snapstore.Options{
		Dir:    filepath.Join(d.cfg.DataDir, datadir.SnapshotsDir),
		Logger: d.log.Named("snapshots"),
	})
	if err != nil {
		return err
	}
	list := d.snaps.List()
	lost := d.store.State().Base.Last > 0 && (len(list) == 0 || list[0].Meta.Index < d.store.State().Base.Last)
	for _, damage := range d.snaps.Damaged() {
		// The snapshot may be intact, but written by another version.
		if lost && errors.Is(damage, storage.ErrSnapshotVersion) {
			return damage
		}
		d.log.Warn("ignoring unusable snapshot", "error", damage)
	}
	if lost {
		return files.NotMounted(filepath.Join(d.cfg.DataDir, datadir.SnapshotsDir))
	}
	if len(list) > 0 {
		d.metrics.FoundSnapshot(list[0].Size)
	}
	return nil
}

func (d *Daemon) startService() error {
	var interest func(subject string) bool // unavailable with an external NATS server
	var connect func(string, func([]byte) bool) (*nats.Conn, error)
	var keepLocal func(string) (func() error, error)
	var access func() *natsserver.Access
	if d.nats != nil {
		access = d.nats.Access
		keepLocal = d.nats.KeepLocal
		interest, connect = d.nats.Interest, func(purpose string, shouldDrop func([]byte) bool) (*nats.Conn, error) {
			return d.nats.Connect(natsserver.ConnOptions{
				Name:       "coordd " + d.cfg.Name + " " + purpose,
				Logger:     d.log.Named("nats"),
				ShouldDrop: shouldDrop,
			})
		}
	}
	d.loadLastBackup()
	var err error
	d.svc, err = service.New(service.Config{
		Node:               d.node,
		StateMachine:       d.sm,
		Conn:               d.conn,
		Connect:            connect,
		Name:               d.cfg.Name,
		ClusterName:        d.cfg.Cluster,
		ExternalNATS:       d.cfg.NATSExternal != "",
		YieldFile:          filepath.Join(d.cfg.DataDir, "yielded-to"),
		SubjectPrefix:      subjects.Begin(d.cfg.SubjectPrefix),
		ElectionTimeoutMax: d.cfg.ElectionTimeoutMax,
		Version:            Version,
		CheckPeerAddress:   d.checkPeerAddress,
		HasIncoming:        func(id raft.MemberID) bool { return d.peers.Stats()[id].Incoming },
		Members:            d.node,
		MemberID:           func(name string) raft.MemberID { return config.MemberID(d.cfg.Cluster, name) },
		SaveSnapshot:       d.saveSnapshot,
		Scratch:            d.scratch,
		BackupStored:       d.recordBackup,
		Compact:            d.node.Compact,
		LeaseRead:          d.leaseRead(),
		RequestPeer:        d.node.Request,
		Logger:             d.log.Named("service"),
		Observer:           d.metrics.Service(),
		Audit:              d.audit,
		UserSubjects:       d.userSubjects(),
		Describe:           d.describe,
		DescribeRestart:    d.describeRestart,
		Limits:             service.Limits{ClientRate: d.cfg.ClientRate, RequestsPerSecond: d.cfg.NamespaceRate},
		Interest:           interest,
		Access:             access,
		KeepLocal:          keepLocal,
		WallClock:          wallClock,
	})
	if err != nil {
		return err
	}
	routed := d.nats != nil && d.cfg.NATSClusterListen != ""
	d.identifying.Store(routed)
	d.service.Store(d.svc)
	d.state.daemon = d
	d.metrics.SetSource(d.state.read)
	if err := d.svc.Start(); err != nil {
		return err
	}
	if routed {
		d.stopRoutes = inBackground(d.keepRoutes)
	}
	return nil
}

// stop stops the running components, client-facing ones first. If leave is set, it also removes
// this member from the cluster.
func (d *Daemon) stop(ctx context.Context, leave bool) error {
	defer d.audit.Close(auditFlushTimeout)
	timeout := stopTimeout + 3*min(d.cfg.GracefulStopTimeout, time.Hour) // HTTP, NATS and peers
	if leave {
		timeout += leaveTimeout
	}
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	var errs []error
	note := func(what string, err error) {
		if err != nil {
			errs = append(errs, fmt.Errorf("%s: %w", what, err))
		}
	}
	for _, stop := range []func(){d.external.stop, d.stopAccessWatch, d.stopRoutes} {
		if stop != nil {
			stop()
		}
	}
	if api := d.api.Load(); api != nil {
		api.Close() // respond to waiting requests before the service stops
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
	// Leave only after the clients have moved, because the other members close their NATS routes
	// to a removed member.
	if leave {
		d.leave(ctx)
	}
	switch {
	case d.node != nil: // also closes the log, the snapshots and the transport
		note("node", d.node.Stop(ctx))
	default:
		if d.peers != nil {
			note("peers", d.peers.Close(ctx))
		}
		if d.store != nil {
			note("log", d.store.Close())
		}
		if d.snaps != nil {
			note("snapshots", d.snaps.Close())
		}
	}
	if d.stopCertWatch != nil {
		d.stopCertWatch()
	}
	return errors.Join(errs...)
}
