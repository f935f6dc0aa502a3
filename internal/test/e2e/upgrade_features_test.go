//go:build e2e

package e2e

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"net/http"
	"sync/atomic"
	"time"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/pkg/client"
	"github.com/coordd/coordd/pkg/idgen"
)

// feature is a part of the upgrade load that not every release supports.
type feature interface {
	// operate performs one operation of the load.
	operate(ctx context.Context) error
	// verify checks that c has all the state that the feature created. No load runs at that time.
	verify(ctx context.Context, c *cluster) error
}

// newFeature sets up a feature on a cluster that still runs the release.
type newFeature func(ctx context.Context, u *upgrade) feature

// releaseFeatures lists what each release added to locks and IDs over NATS.
var releaseFeatures = []struct {
	since    string
	features []newFeature
}{
	{"0.2.0", []newFeature{newHTTPRenewals, newHTTPAcquires, newWorkerLease, newMarks}},
	// newQuotas comes first, because it waits until the leader knows that all members run 0.4.0.
	{"0.4.0", []newFeature{
		newQuotas, newFenceAdvances, newKeyReleases, newJobRecords, newShardRecords, newCertificateLogins,
	}},
	{"0.5.0", []newFeature{newFeedCursor, newSecretKeys}},
}

// addFeatures adds all features of the release to the load.
func (u *upgrade) addFeatures(ctx context.Context) {
	for _, row := range releaseFeatures {
		if !u.from.AtLeast(row.since) {
			continue
		}
		for _, newFeature := range row.features {
			f := newFeature(ctx, u)
			u.features = append(u.features, f)
			u.loads = append(u.loads, &featureLoad{operate: f.operate})
		}
	}
}

// connectFeature returns a client that lasts until the test ends.
func (u *upgrade) connectFeature(ctx context.Context, owner string) *client.Client {
	c, err := u.connect(ctx, owner)
	testenv.Must(u.t, err)
	u.t.Cleanup(func() { _ = c.Close() }) // after a failure the cluster may be down
	return c
}

// httpRenewals keeps one hold that the release granted over HTTP.
type httpRenewals struct {
	hold   *httpHold
	issuer *cluster
}

// renewedLock is not under "held/", where NATS clients keep their locks.
const renewedLock = "kept/http"

func newHTTPRenewals(ctx context.Context, u *upgrade) feature {
	transport := newHTTPTransport(u.Profile)
	u.t.Cleanup(transport.CloseIdleConnections)
	web := &httpClient{http: &http.Client{Transport: transport}, nodes: u.Members, retries: new(atomic.Int64)}
	hold, err := web.lock(ctx, renewedLock, "http-holder", time.Hour, 0)
	testenv.Must(u.t, err)
	return &httpRenewals{hold, u.cluster}
}

func (f *httpRenewals) operate(ctx context.Context) error {
	f.hold.c.at = rand.IntN(len(f.hold.c.nodes))
	return f.hold.renew(ctx)
}

// verify checks that the token renews the hold at every node. A restored cluster has a new ID, so
// that cluster must have the hold but reject a token that names the issuer.
func (f *httpRenewals) verify(ctx context.Context, c *cluster) error {
	err := f.hold.renewAtEach(ctx, c.Members)
	if c == f.issuer || tokenForm(f.hold.token) == oldTokenForm {
		return err
	}
	if e := (*httpError)(nil); !errors.As(err, &e) || e.Code != coorddv1.CodeWrongCluster {
		return fmt.Errorf("a renewal with the old cluster's token returned %v, want %s", err, coorddv1.CodeWrongCluster)
	}
	web := *f.hold.c
	web.nodes, web.at = c.Members, 0
	l, err := web.getLock(ctx, renewedLock)
	if err != nil {
		return err
	}
	if holders := l.Lock.Holders; len(holders) != 1 || holders[0].Fence != f.hold.fence {
		return fmt.Errorf("%s has the holders %+v, want one with fencing token %d", renewedLock, holders, f.hold.fence)
	}
	return nil
}

// httpAcquires acquires and releases locks over HTTP.
type httpAcquires struct {
	web   *httpClient
	fence uint64 // of the latest hold
}

func newHTTPAcquires(_ context.Context, u *upgrade) feature {
	transport := newHTTPTransport(u.Profile)
	u.t.Cleanup(transport.CloseIdleConnections)
	return &httpAcquires{web: &httpClient{http: &http.Client{Transport: transport}, nodes: u.Members, retries: new(atomic.Int64)}}
}

func (f *httpAcquires) operate(ctx context.Context) (err error) {
	f.web.at = rand.IntN(len(f.web.nodes))
	f.fence, err = f.acquireAndRelease(ctx, f.web)
	return err
}

// acquireAndRelease returns the fencing token of a hold, which must be above the latest one.
func (f *httpAcquires) acquireAndRelease(ctx context.Context, web *httpClient) (uint64, error) {
	hold, err := web.lock(ctx, "cycled/http", "http-caller", upgradeTTL, 0)
	if err != nil {
		return f.fence, fmt.Errorf("acquire over HTTP: %w", err)
	}
	if hold.fence <= f.fence {
		err = fmt.Errorf("acquire over HTTP returned fencing token %d, want more than %d", hold.fence, f.fence)
	}
	return hold.fence, errors.Join(err, hold.Unlock(ctx))
}

// verify checks that every node grants the lock, which the load has released.
func (f *httpAcquires) verify(ctx context.Context, c *cluster) error {
	for _, nd := range c.Members {
		web := *f.web
		web.nodes, web.at = []*node{nd}, 0
		if _, err := f.acquireAndRelease(ctx, &web); err != nil {
			return fmt.Errorf("%s: %w", nd.Name, err)
		}
	}
	return nil
}

// workerLease generates snowflakes with a leased worker.
type workerLease struct {
	flakes *client.Snowflake
	latest int64
}

const leasedPool = "upgrade-pool"

func newWorkerLease(ctx context.Context, u *upgrade) feature {
	c := u.connectFeature(ctx, "flake-generator")
	flakes, err := c.Snowflake(ctx, leasedPool)
	testenv.Must(u.t, err)
	return &workerLease{flakes: flakes}
}

func (f *workerLease) operate(ctx context.Context) error {
	n, err := f.flakes.Next(ctx)
	if err != nil {
		return fmt.Errorf("generate a snowflake: %w", err)
	}
	if n <= f.latest {
		return fmt.Errorf("generated snowflake %d, want more than %d", n, f.latest)
	}
	f.latest = n
	return nil
}

// verify checks that the worker's floor covers every snowflake that the load has generated.
func (f *workerLease) verify(_ context.Context, c *cluster) error {
	floor, err := c.poolFloor(leasedPool)
	if err != nil {
		return err
	}
	if want := idgen.Snowflake(f.latest).Time().UnixMilli(); floor < want {
		return fmt.Errorf("the floor of pool %s is %d, want at least %d", leasedPool, floor, want)
	}
	return nil
}

// marks runs one job per key. Each job leaves a mark.
type marks struct {
	client *client.Client
	fences map[string]uint64 // fencing token under which each key's job ran
}

const markedLock = "upgrade-job"

func newMarks(ctx context.Context, u *upgrade) feature {
	c := u.connectFeature(ctx, "job-runner")
	f := &marks{client: c, fences: map[string]uint64{}}
	testenv.Must(u.t, f.runNextJob(ctx))
	return f
}

func jobKey(n int) string { return fmt.Sprint("key-", n) }

// operate checks that the first job does not run again, and runs the job of a new key.
func (f *marks) operate(ctx context.Context) error {
	_, err := f.client.Once(ctx, markedLock, jobKey(0), func(context.Context, *client.Lock) error {
		return fmt.Errorf("job %s ran twice", jobKey(0))
	})
	if err != nil {
		return err
	}
	return f.runNextJob(ctx)
}

func (f *marks) runNextJob(ctx context.Context) error {
	key := jobKey(len(f.fences))
	var fence uint64
	_, err := f.client.Once(ctx, markedLock, key, func(_ context.Context, l *client.Lock) error {
		fence = l.Fence()
		return nil
	})
	if err != nil {
		return err
	}
	f.fences[key] = fence
	return nil
}

// verify checks that every job has a mark with the fencing token under which it ran.
func (f *marks) verify(ctx context.Context, c *cluster) error {
	reader, err := c.connectApp(ctx)
	if err != nil {
		return err
	}
	defer reader.Close()
	got := map[string]uint64{}
	for m, err := range reader.ListMarks(ctx, markedLock) {
		if err != nil {
			return err
		}
		got[m.Key] = m.Fence
	}
	if !maps.Equal(got, f.fences) {
		return fmt.Errorf("the fences of the marks are %v, want %v", got, f.fences)
	}
	c.t.Logf("all %d marks are present", len(got))
	return nil
}
