// Embedded is a service that needs no separate coordd cluster. Each copy runs a coordd node, the
// copies form a cluster, and one of them is elected to do the scheduled work.
//
// Run each of these commands in its own terminal:
//
//	go run . -name a -listen 127.0.0.1:8081
//	go run . -name b -listen 127.0.0.1:8082
//	go run . -name c -listen 127.0.0.1:8083
//
// docs/embedding.md walks through the code.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"net"
	"net/http"
	"os"
	"os/signal"
	"strings"
	"syscall"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promhttp"

	"github.com/coordd/coordd/pkg/client"
	"github.com/coordd/coordd/pkg/server"
)

var (
	name   = flag.String("name", "a", "name of this copy; must be in -peers")
	listen = flag.String("listen", "127.0.0.1:8081", "HTTP address")
	peers  = flag.String("peers", "a=127.0.0.1:8510,b=127.0.0.1:8520,c=127.0.0.1:8530",
		"all copies, with their peer addresses")
	settings = make(map[string]string)

	log = hclog.Default()
)

func main() {
	flag.Func("set", "a setting of coordd serve, as `key=value`; may be repeated", func(text string) error {
		key, value, _ := strings.Cut(text, "=")
		settings[key] = value
		return nil
	})
	flag.Parse()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	if err := run(ctx); err != nil && !errors.Is(err, context.Canceled) {
		log.Error("exiting", "error", err)
		os.Exit(1)
	}
}

func run(ctx context.Context) (err error) {
	node, err := server.Start(ctx, server.Config{
		Name:       *name,
		DataDir:    *name + ".coordd",
		Peers:      strings.Split(*peers, ","),
		Settings:   settings,
		Logger:     log.Named("coordd"),
		Registerer: prometheus.DefaultRegisterer,
	})
	if err != nil {
		return err
	}
	defer func() {
		if stopErr := node.Stop(context.Background()); stopErr != nil {
			err = stopErr // includes the cause if the node has failed
		}
	}()

	c, err := node.Client(ctx, client.WithOwner(*name), client.WithTTL(5*time.Second))
	if err != nil {
		return err
	}
	listener, err := net.Listen("tcp", *listen)
	if err != nil {
		return err
	}
	web := &http.Server{Handler: routes(node, c), ReadHeaderTimeout: 5 * time.Second}
	defer func() { // before Stop, which releases the locks of the requests in flight
		ctx, cancel := context.WithTimeout(context.Background(), 10*time.Second)
		defer cancel()
		if err := web.Shutdown(ctx); err != nil {
			log.Warn("failed to drain HTTP requests", "error", err)
		}
	}()
	go web.Serve(listener)

	log.Info("waiting for the other copies")
	if err := node.Ready(ctx); err != nil {
		return err
	}
	return campaign(ctx, c)
}

// campaign competes for the leadership of the service until ctx is canceled or the node fails. The
// elected copy need not be the one whose node is the Raft leader.
func campaign(ctx context.Context, c *client.Client) error {
	for ctx.Err() == nil {
		leadership, err := c.Election("scheduler").Campaign(ctx, []byte(*name))
		if errors.Is(err, client.ErrSessionExpired) {
			continue // the cluster was unavailable for longer than the TTL
		} else if err != nil {
			return err
		}
		log.Info("elected", "fence", leadership.Fence())
		select { // scheduled work would run here, under leadership.Context()
		case <-leadership.Context().Done():
			log.Warn("lost the leadership")
		case <-ctx.Done():
		}
	}
	return nil
}

func routes(node *server.Server, c *client.Client) http.Handler {
	mux := http.NewServeMux()
	mux.Handle("/coordd/", http.StripPrefix("/coordd", node.Handler()))
	mux.Handle("GET /metrics", promhttp.Handler())
	mux.HandleFunc("GET /leader", func(w http.ResponseWriter, r *http.Request) {
		switch leader, err := c.Election("scheduler").Leader(r.Context()); {
		case err != nil:
			http.Error(w, err.Error(), http.StatusServiceUnavailable)
		case leader.Fence == 0:
			http.Error(w, "no leader is elected", http.StatusServiceUnavailable)
		default:
			fmt.Fprintf(w, "%s\n", leader.Value)
		}
	})
	mux.HandleFunc("POST /orders/{id}", func(w http.ResponseWriter, r *http.Request) {
		err := c.Do(r.Context(), "orders/"+r.PathValue("id"), func(_ context.Context, l *client.Lock) error {
			_, err := fmt.Fprintln(w, "fencing token", l.Fence())
			return err
		})
		if err != nil {
			http.Error(w, err.Error(), http.StatusServiceUnavailable)
		}
	})
	return mux
}
