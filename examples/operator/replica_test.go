//go:build unix

package operator

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"log"
	"os"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"k8s.io/client-go/rest"
	"k8s.io/client-go/util/workqueue"
	"k8s.io/klog/v2"
	"sigs.k8s.io/controller-runtime/pkg/controller"
	managerlog "sigs.k8s.io/controller-runtime/pkg/log"
	"sigs.k8s.io/controller-runtime/pkg/manager"
	"sigs.k8s.io/controller-runtime/pkg/manager/signals"
	"sigs.k8s.io/controller-runtime/pkg/metrics/server"
	"sigs.k8s.io/controller-runtime/pkg/reconcile"
	"sigs.k8s.io/controller-runtime/pkg/source"

	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/internal/test/testenv/natstest"
	"github.com/coordd/coordd/pkg/client"
	"github.com/coordd/coordd/pkg/client/fence"
	"github.com/coordd/coordd/pkg/client/kubelock"
)

const (
	election        = "operator"
	replicaVariable = "OPERATOR_REPLICA"
	workInterval    = 50 * time.Millisecond
	// stepFormat is the output for one step of work: the worker, the Unix time and the token.
	stepFormat = "step %s %d %d\n"
)

// replicaConfig configures the test binary as a replica of an operator.
type replicaConfig struct {
	Profile       *testenv.Profile
	Identity      string
	NATS, API     string
	WithoutOnLoss bool
}

func TestMain(m *testing.M) {
	if text := os.Getenv(replicaVariable); text != "" {
		var cfg replicaConfig
		check(json.Unmarshal([]byte(text), &cfg))
		runReplica(cfg)
		return
	}
	os.Exit(m.Run())
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

// connect never uses an advertised address, which would bypass the test's proxy.
func connect(ctx context.Context, p *testenv.Profile, user testenv.User, url string) (*client.Client, error) {
	options := append(natstest.Options(p, user), nats.IgnoreDiscoveredServers())
	return client.Connect(ctx, url, client.WithNATSOptions(options...))
}

// runReplica uses the manager's default timing. The client is never closed, so only the adapter
// can release the lock.
func runReplica(cfg replicaConfig) {
	managerlog.SetLogger(klog.Background())
	ctx := signals.SetupSignalHandler()
	c, err := connect(ctx, cfg.Profile, cfg.Profile.App, cfg.NATS)
	check(err)
	lock, err := kubelock.New(c, election, cfg.Identity)
	check(err)
	mgr, err := newManager(&rest.Config{Host: cfg.API}, lock, manager.Options{Metrics: server.Options{BindAddress: "0"}})
	check(err)
	if cfg.WithoutOnLoss {
		lock.OnLoss(nil)
	}
	check(mgr.Add(slowServer{}))
	check(mgr.Add(manager.RunnableFunc(libraryWork)))
	own, err := controller.New("own", mgr, controller.Options{Reconciler: fenced(lock, reconcile.Func(reconcileForever))})
	check(err)
	check(own.Watch(source.Func(enqueueOnce)))
	check(mgr.Start(ctx))
}

func enqueueOnce(_ context.Context, queue workqueue.TypedRateLimitingInterface[reconcile.Request]) error {
	queue.Add(reconcile.Request{})
	return nil
}

func reconcileForever(ctx context.Context, _ reconcile.Request) (reconcile.Result, error) {
	fmt.Printf(stepFormat, "reconciler", time.Now().UnixNano(), fence.FromContext(ctx).Fence())
	return reconcile.Result{RequeueAfter: workInterval}, nil
}

// libraryWork represents a controller of another library, which has only the manager's context.
func libraryWork(ctx context.Context) error {
	for ctx.Err() == nil {
		fmt.Printf(stepFormat, "library", time.Now().UnixNano(), 0)
		time.Sleep(workInterval)
	}
	return nil
}

// slowServer runs on every replica, and drains until the test closes standard input. The manager
// stops the leader's runnables only afterwards.
type slowServer struct{}

func (slowServer) NeedLeaderElection() bool { return false }

func (slowServer) Start(ctx context.Context) error {
	fmt.Println("server started")
	<-ctx.Done()
	fmt.Println("server draining")
	_, err := io.Copy(io.Discard, os.Stdin)
	return err
}
