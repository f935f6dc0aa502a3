package daemon

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/prometheus/client_golang/prometheus/promhttp"

	"github.com/coordd/coordd/internal/daemon/config"
	"github.com/coordd/coordd/internal/daemon/console"
	"github.com/coordd/coordd/internal/protocol/natsconn"
)

// startHTTP starts serving on the bound HTTP listener before the node loads its state, so that
// liveness probes do not restart a process that is slow to load.
func (d *Daemon) startHTTP() {
	loading := func(context.Context) error { return errors.New("loading") }
	d.servePages(&console.Config{Live: console.Check{Name: "process", Run: func(context.Context) error { return nil }},
		Ready: []console.Check{{Name: "state", Run: loading}},
		Metrics: http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			http.Error(w, "loading", http.StatusServiceUnavailable)
		})})
	serve := func(w http.ResponseWriter, r *http.Request) { (*d.pages.Load()).ServeHTTP(w, r) }
	d.httpServer = &http.Server{
		Handler:           http.HandlerFunc(serve),
		ReadHeaderTimeout: 5 * time.Second,
		ReadTimeout:       10 * time.Second,
		IdleTimeout:       2 * time.Minute,
		MaxHeaderBytes:    16 << 10,
		ErrorLog:          d.log.Named("http").StandardLogger(&hclog.StandardLoggerOptions{ForceLevel: hclog.Debug}),
	}
	d.httpServer.ConnState = d.onConnState
	d.httpServer.ConnContext = withConn
	listener := d.httpListener
	if d.cfg.HasTLS() {
		listener = d.withOptionalTLS(listener)
	}
	d.httpDone = make(chan struct{})
	go func() {
		defer close(d.httpDone)
		if err := d.httpServer.Serve(listener); !errors.Is(err, http.ErrServerClosed) {
			d.Fail(fmt.Errorf("http: %w", err))
		}
	}()
}

// serveAll installs the real health checks and metrics once the state is loaded.
func (d *Daemon) serveAll() {
	d.servePages(&console.Config{Live: console.Check{Name: "process", Run: d.alive}, Ready: d.checks(),
		Metrics: promhttp.HandlerFor(d.metrics.Gatherer(), promhttp.HandlerOpts{
			EnableOpenMetrics:   true,
			MaxRequestsInFlight: 4,
			Timeout:             10 * time.Second,
		})})
}

// alive is the check of /livez. The process can outlive a failure of its node.
func (d *Daemon) alive(ctx context.Context) error {
	if failure := d.failure.Load(); failure != nil {
		return *failure
	}
	return d.node.Alive(ctx)
}

func (d *Daemon) servePages(cfg *console.Config) {
	cfg.Pprof = d.cfg.Pprof
	plain := d.withAPI(d.protectForwardedMetrics(console.Handler(*cfg)))
	d.plainPages.Store(&plain)
	handler := plain
	// Only on loopback: a public listener may be reached by any host name.
	if config.IsLoopback(d.cfg.HTTPListen) {
		handler = checkHost(handler, d.cfg.HTTPListen, d.cfg.HTTPAdvertise)
	}
	if d.cfg.OnlyTLS() {
		handler = &httpAccess{next: handler, log: d.log.Named("http"), trustLocal: !d.cfg.HTTPDistrustLocal,
			requiresLogin: d.cfg.RequiresLogin(), metricsByToken: d.requireToken(handler),
			origins: d.cfg.HTTPOrigins, stillValid: d.isClusterCertificate}
	}
	d.pages.Store(&handler)
}

// stopHTTP stops the HTTP server. Requests in flight get GracefulStopTimeout to finish.
func (d *Daemon) stopHTTP(ctx context.Context) error {
	if d.httpServer == nil {
		if d.httpListener == nil {
			return nil
		}
		return d.httpListener.Close()
	}
	ctx, cancel := context.WithTimeout(ctx, d.cfg.GracefulStopTimeout)
	defer cancel()
	err := d.httpServer.Shutdown(ctx)
	if errors.Is(err, context.DeadlineExceeded) {
		err = d.httpServer.Close() // do not wait for clients that keep a connection open
	}
	<-d.httpDone
	return err
}

// httpURL returns the advertised HTTP URL, or "" if an embedded node has none.
func (d *Daemon) httpURL() string {
	scheme := "http://"
	if d.cfg.OnlyTLS() {
		scheme = "https://"
	}
	if d.cfg.HTTPAdvertise != "" {
		return scheme + d.cfg.HTTPAdvertise
	}
	if d.httpListener == nil {
		return ""
	}
	return scheme + d.httpListener.Addr().String()
}

// natsURL returns the NATS URL for clients.
func (d *Daemon) natsURL() string {
	if d.nats == nil {
		return natsconn.WithoutUsers(d.cfg.NATSExternal)
	}
	if d.cfg.NATSAdvertise == "" {
		return d.nats.ClientURL()
	}
	scheme, _, _ := strings.Cut(d.nats.ClientURL(), "://")
	return scheme + "://" + d.cfg.NATSAdvertise
}
