package gateway

import (
	"cmp"
	"context"
	"net/http"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/nats-io/nats.go"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/api/coordd/v1/subjects"
	"github.com/coordd/coordd/internal/admit"
	"github.com/coordd/coordd/internal/audit"
)

// Base is the path prefix of all routes.
const Base = "/api/v1"

// Config configures a Gateway. Connect is required.
type Config struct {
	// Connect connects to NATS with the given login and options. The gateway closes the connection.
	Connect func(login Login, opts ...nats.Option) (*nats.Conn, error)
	Node    string // this node's name
	// SubjectPrefix is the cluster's --subject-prefix.
	SubjectPrefix string
	// CertificateLogin returns the user that a request's client certificate currently identifies. The
	// error is ErrStaleCertificate, or the reason for rejecting the certificate. May be nil.
	CertificateLogin func(*http.Request) (CertificateLogin, error)
	// DefaultNamespace returns a user's default namespace, which is a guess unless known. May be nil.
	DefaultNamespace func(user string) (ns string, known bool)
	// ReadAccess returns the namespaces that an authenticated user may read, and false if only NATS
	// knows them. If ReadAccess or Replica is nil, a request lists only its own namespace.
	ReadAccess func(user string) (ReadAccess, bool)
	// WithholdsReads reports whether Replica and SessionEvents must not be used, because this node's
	// state differs from the majority's. May be nil.
	WithholdsReads func() bool
	Replica        Replica
	// CutOff reports whether this node has detected that it cannot reach a quorum over NATS. May be
	// nil.
	CutOff func() bool
	// NoQuorum reports whether this node has had no leader for much longer than an election takes.
	// Every request calls it. May be nil.
	NoQuorum func() bool
	// Health supplies GET /health. If it is nil, the node has a leader and no users.
	Health func() NodeHealth
	// LastSeen returns when a member was last seen running, or the zero time if that is unknown. If
	// exact is false, the member has been down since at least that time. May be nil.
	LastSeen func(member string) (at time.Time, exact bool)
	// Cluster returns the cluster ID, which is empty while unknown. May be nil.
	Cluster func() string
	// VersionLimit returns the cluster's version limit, which is 0 while unknown. May be nil.
	VersionLimit func() uint32
	// Secrets protects the idempotency keys of logins without a password. If it is nil, the gateway
	// behaves as before the upgrade is finished.
	Secrets SecretSource
	// CheckSession reports whether a live session in a namespace has the given ID and secret. It
	// exempts holders from the login limits. If it is nil, no request is exempt.
	CheckSession func(ctx context.Context, ns string, id uint64, secret []byte) (bool, error)
	// Applied returns the index of the last entry that this node has applied. If it is nil, the
	// index is 0, and every acquire needs one extra attempt.
	Applied func() uint64
	// SessionEvents reads a session's events from this node's replica. If it is nil, a session's
	// stream has only the events that NATS delivers.
	SessionEvents func(ctx context.Context, namespace string, session uint64) (SessionEvents, error)
	// Origins lists the web origins (https://host:port) that may use the API, in addition to the
	// node's own.
	Origins []string
	// MaxLong limits the number of waiting and streaming requests. The default is 4,096. Tenants
	// within their share, and callers with few such requests, may exceed the limit by one eighth.
	MaxLong int
	// AffordableLong lowers MaxLong while memory is short, given the number in use. May be nil.
	AffordableLong func(used int) int
	// AdmitConnection assigns a request's connection to a tenant. It returns false if the tenant
	// exceeds its share of the connections. May be nil.
	AdmitConnection func(r *http.Request, tenant string) bool
	// Overloaded receives the namespace, or "" if there is none, of each request that a full pool
	// rejects. May be nil.
	Overloaded func(namespace string)
	// CountRequest receives 1 when a request has logged in, and -1 when it ends. May be nil.
	CountRequest func(user string, delta int)
	// MemoryLimit is the memory limit of the process in bytes, or 0 if there is none.
	MemoryLimit uint64
	// KeepCaller is the idle timeout of a caller's NATS connection. The default is one minute.
	KeepCaller time.Duration
	// Timeout limits one request to the cluster, including retries. Zero selects the client's
	// default.
	Timeout time.Duration
	// Version is the program version for the OpenAPI description.
	Version string

	Logger   hclog.Logger // optional
	Audit    *audit.Log   // optional
	Observer Observer     // optional
}

// Observer receives completed requests, for metrics. route is the route's pattern or "none", code
// is OK, CANCELED or the error code, and long reports whether the request could wait or stream.
// HTTPDone must not block.
type Observer interface {
	HTTPDone(route, code string, took time.Duration, long bool)
}

// Gateway serves the HTTP API. Call Close to release its resources.
type Gateway struct {
	cfg     Config
	prefix  string // subject prefix, including the dot
	callers callers
	tokens  atomic.Pointer[Tokens]
	bearers bearers
	reloads atomic.Uint64 // of the users
	limits  *admit.HTTP
	drivers sync.Pool // of *driver
	waits   sync.Pool // of *waitContext

	description func() ([]byte, error) // of the API; anyone may request it

	certificates certificateCalls
	clusterValue atomic.Pointer[[1]string] // of clusterHeader, shared by all responses

	ctx     context.Context // canceled by Close
	cancel  context.CancelCauseFunc
	onClose cancelGroup  // long requests, which end with ctx
	servers *httpServers // a pointer, so that an HTTP server does not retain a closed gateway

	drain    context.Context // for short requests; canceled when Close stops waiting
	endDrain context.CancelCauseFunc

	mu     sync.Mutex
	closed bool
	wg     sync.WaitGroup // requests and their background cleanup
}

// New returns a gateway. It does not connect to NATS until the first request.
func New(cfg Config) *Gateway {
	if cfg.Logger == nil {
		cfg.Logger = hclog.NewNullLogger()
	}
	if cfg.Applied == nil {
		cfg.Applied = func() uint64 { return 0 }
	}
	if cfg.WithholdsReads == nil {
		cfg.WithholdsReads = func() bool { return false }
	}
	if cfg.Cluster == nil {
		cfg.Cluster = func() string { return "" }
	}
	if cfg.VersionLimit == nil {
		cfg.VersionLimit = func() uint32 { return 0 }
	}
	cfg.MaxLong = cmp.Or(cfg.MaxLong, 4096)
	cfg.KeepCaller = cmp.Or(cfg.KeepCaller, time.Minute)
	g := &Gateway{cfg: cfg, prefix: subjects.Begin(cfg.SubjectPrefix)}
	g.ctx, g.cancel = context.WithCancelCause(context.Background())
	g.drain, g.endDrain = context.WithCancelCause(g.failFast(context.Background()))
	g.servers = newHTTPServers(cfg.Logger, shutdownField)
	g.limits = admit.NewHTTP(cfg.MemoryLimit, cfg.MaxLong, cfg.AffordableLong)
	g.description = sync.OnceValues(func() ([]byte, error) { return description(cfg.Version) })
	g.callers.init(g)
	return g
}

// Routes returns the route names that an Observer receives.
func Routes() (list []string) {
	for _, r := range routes {
		list = append(list, r.String())
	}
	return list
}

// Unavailable rejects an API request that this node cannot pass to its cluster.
func Unavailable(w http.ResponseWriter, r *http.Request, origins []string, reason string) {
	g := &Gateway{cfg: Config{Origins: origins}}
	g.unavailable(w, r, reject(coorddv1.CodeNotLeader, "%s", reason))
}

// Misdirected responds with status 421 to a request for an unrecognized host.
func Misdirected(w http.ResponseWriter, text string) {
	e := reject(coorddv1.CodeDenied, "%s", text)
	e.status = http.StatusMisdirectedRequest
	writeError(w, e)
}
