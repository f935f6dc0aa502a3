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
)

// Base is what all routes begin with.
const Base = "/api/v1"

// Config says what a gateway runs on. Connect is required.
type Config struct {
	// Connect connects to NATS as somebody, with the options given. The gateway closes the connection.
	Connect func(who Login, opts ...nats.Option) (*nats.Conn, error)
	Node    string // the name of this one
	// SubjectPrefix is the cluster's --subject-prefix.
	SubjectPrefix string
	// Home returns the namespace that a user means who names none, "" for the usual one. nil: always that.
	Home func(user string) string
	// CutOff reports whether NATS is known to carry nothing between this node and a majority. nil: never.
	CutOff func() bool
	// NoQuorum reports whether this node has known no leader for clearly longer than an election
	// takes. Every request calls it. nil: never.
	NoQuorum func() bool
	// Cluster returns the cluster's ID, which is empty while unknown, and whether all members run a release later than 0.2.0.
	// nil: unknown, and not upgraded.
	Cluster func() (id string, upgraded bool)
	// CheckSession reports whether a live session of a namespace has the given ID and secret. It
	// exempts holders from the login limits. nil: no request is exempt.
	CheckSession func(ctx context.Context, ns string, id uint64, secret []byte) (bool, error)
	// Applied returns the index of the last entry that this node has applied. nil: 0, which costs acquires a retry.
	Applied func() uint64
	// SessionEvents reads the events of a session from this node's replica. nil: a session's stream
	// has only the events that NATS delivers.
	SessionEvents func(ctx context.Context, namespace string, session uint64) (SessionEvents, error)
	// Origins are the web pages that may use the API besides the node's own, as https://host:port.
	Origins []string
	// MaxLong bounds the requests that wait or stream; 0: 4,096. Callers that have few of them
	// may exceed it by an eighth.
	MaxLong int
	// KeepCaller is how long a caller's connection to NATS stays that nobody uses; 0: a minute.
	KeepCaller time.Duration
	// Timeout bounds one request to the cluster, retries included; 0: the client's default.
	Timeout time.Duration
	// Version is that of the program, for the description.
	Version string

	Logger   hclog.Logger // nil: none
	Observer Observer     // nil: none
}

// Observer is told what was answered, for metrics: by which route (its pattern, or none), with which code (OK, CANCELED, or that of the
// error), and whether it is one that may wait or stream. It must be quick.
type Observer interface {
	HTTPDone(route, code string, took time.Duration, long bool)
}

// Gateway answers HTTP requests. Call Close in the end.
type Gateway struct {
	cfg     Config
	prefix  string // of all subjects, with its dot
	callers callers
	tokens  atomic.Pointer[Tokens]
	bearers bearers
	long    atomic.Int64 // requests under way that wait or stream

	ctx    context.Context // ends with Close
	cancel context.CancelCauseFunc

	drain    context.Context // of short requests; ends when Close stops waiting for them
	endDrain context.CancelCauseFunc

	mu     sync.Mutex
	closed bool
	wg     sync.WaitGroup // requests, and what goes on after them
}

// New returns a gateway. Nothing connects before the first request.
func New(cfg Config) *Gateway {
	if cfg.Logger == nil {
		cfg.Logger = hclog.NewNullLogger()
	}
	if cfg.Applied == nil {
		cfg.Applied = func() uint64 { return 0 }
	}
	if cfg.Cluster == nil {
		cfg.Cluster = func() (string, bool) { return "", false }
	}
	cfg.MaxLong, cfg.KeepCaller = cmp.Or(cfg.MaxLong, 4096), cmp.Or(cfg.KeepCaller, time.Minute)
	g := &Gateway{cfg: cfg, prefix: subjects.Begin(cfg.SubjectPrefix)}
	g.ctx, g.cancel = context.WithCancelCause(context.Background())
	g.drain, g.endDrain = context.WithCancelCause(g.failFast(context.Background()))
	g.callers.init(g)
	return g
}

// Routes lists the routes as an Observer is told them.
func Routes() (list []string) {
	for _, r := range routes {
		list = append(list, r.String())
	}
	return list
}

// Loading answers in the place of a gateway that is not there yet.
func Loading(w http.ResponseWriter, r *http.Request, origins []string) {
	g := &Gateway{cfg: Config{Origins: origins}}
	g.unavailable(w, r, reject(coorddv1.CodeNotLeader, "this node is still loading its state"))
}

// Misdirected answers a request for a host that this node is not.
func Misdirected(w http.ResponseWriter, text string) {
	e := reject(coorddv1.CodeDenied, "%s", text)
	e.status = http.StatusMisdirectedRequest
	writeError(w, e)
}
