//go:build e2e

package e2e

import (
	"bufio"
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/pkg/client"
)

// migrationTTL outlasts the test, so that a busy host cannot expire a worker's lock.
const migrationTTL = 20 * time.Minute

// lockService is the source or the target of a migration.
type lockService interface {
	// connect opens a session for one worker.
	connect(t *testing.T) acquireFunc
	// acquireAndPause returns the token of a hold that is neither renewed nor released.
	acquireAndPause(ctx context.Context, name string) (uint64, error)
}

type acquireFunc func(ctx context.Context, name string) (serviceHold, error)

type serviceHold interface {
	Fence() uint64
	Valid() error
	Unlock(context.Context) error
}

type coorddService struct{ *cluster }

func startCoorddService(t *testing.T, nodes int) coorddService {
	c := newCluster(t, buildBinary(t), nodes)
	c.Configure(testenv.ChartTimeouts...)
	c.start(c.Members...)
	return coorddService{c}
}

func (s coorddService) connect(t *testing.T) acquireFunc {
	c, err := s.connectApp(t.Context(), client.WithTTL(migrationTTL), client.WithTimeout(time.Minute))
	testenv.Must(t, err)
	t.Cleanup(func() { _ = c.Close() }) // after a failure the cluster may be down
	return func(ctx context.Context, name string) (serviceHold, error) { return c.Lock(ctx, name) }
}

func (s coorddService) acquireAndPause(ctx context.Context, name string) (uint64, error) {
	transport := newHTTPTransport(s.Profile)
	defer transport.CloseIdleConnections()
	web := &httpClient{http: &http.Client{Transport: transport}, nodes: s.Members, retries: new(atomic.Int64)}
	hold, err := web.lock(ctx, name, "paused", pausedTTL, 30*time.Second)
	if err != nil {
		return 0, err
	}
	return hold.fence, nil
}

func (s coorddService) advance(above uint64) {
	s.t.Helper()
	s.must(s.operate("fence", "advance", "--above", fmt.Sprint(above), "--yes"))
}

// etcdService is an etcd server, which the test reaches through the JSON gateway.
type etcdService struct {
	url  string
	http *http.Client
}

func startEtcd(t *testing.T) *etcdService {
	addresses := testenv.Addresses(t, 2)
	transport := &http.Transport{MaxIdleConnsPerHost: 16}
	t.Cleanup(transport.CloseIdleConnections)
	s := &etcdService{url: "http://" + addresses[0], http: &http.Client{Transport: transport}}
	peer := "http://" + addresses[1]
	testenv.Start(t, exec.Command("etcd", "--name", "old", "--data-dir", filepath.Join(t.TempDir(), "etcd"),
		"--listen-client-urls", s.url, "--advertise-client-urls", s.url,
		"--listen-peer-urls", peer, "--initial-advertise-peer-urls", peer, "--initial-cluster", "old="+peer))
	testenv.Must(t, testenv.Poll("etcd to serve", func() error {
		_, err := s.grantLease(t.Context(), migrationTTL)
		return err
	}))
	return s
}

// etcdResponse has the fields that the test reads from any response.
type etcdResponse struct {
	ID  string
	Key []byte
	KVs []struct {
		CreateRevision uint64 `json:"create_revision,string"`
	}
}

func (s *etcdService) post(ctx context.Context, path string, fields map[string]any) (*etcdResponse, error) {
	body, err := json.Marshal(fields)
	if err != nil {
		return nil, err
	}
	request, err := http.NewRequestWithContext(ctx, http.MethodPost, s.url+"/v3/"+path, bytes.NewReader(body))
	if err != nil {
		return nil, err
	}
	response, err := s.http.Do(request)
	if err != nil {
		return nil, err
	}
	defer response.Body.Close()
	body, err = io.ReadAll(response.Body)
	if err != nil {
		return nil, err
	}
	if response.StatusCode != http.StatusOK {
		return nil, fmt.Errorf("etcd %s: %s: %s", path, response.Status, body)
	}
	decoded := new(etcdResponse)
	return decoded, json.Unmarshal(body, decoded)
}

func (s *etcdService) grantLease(ctx context.Context, ttl time.Duration) (*etcdResponse, error) {
	return s.post(ctx, "lease/grant", map[string]any{"TTL": int(ttl.Seconds())})
}

func (s *etcdService) acquire(ctx context.Context, lease, name string) (serviceHold, error) {
	lock, err := s.post(ctx, "lock/lock", map[string]any{"name": []byte(name), "lease": lease})
	if err != nil {
		return nil, err
	}
	found, err := s.post(ctx, "kv/range", map[string]any{"key": lock.Key})
	if err != nil {
		return nil, err
	}
	if len(found.KVs) == 0 {
		return nil, fmt.Errorf("etcd lock %s has expired", name)
	}
	return &etcdHold{s, lock.Key, found.KVs[0].CreateRevision}, nil
}

func (s *etcdService) connect(t *testing.T) acquireFunc {
	lease, err := s.grantLease(t.Context(), migrationTTL)
	testenv.Must(t, err)
	return func(ctx context.Context, name string) (serviceHold, error) { return s.acquire(ctx, lease.ID, name) }
}

func (s *etcdService) acquireAndPause(ctx context.Context, name string) (uint64, error) {
	lease, err := s.grantLease(ctx, pausedTTL)
	if err != nil {
		return 0, err
	}
	hold, err := s.acquire(ctx, lease.ID, name)
	if err != nil {
		return 0, err
	}
	return hold.Fence(), nil
}

type etcdHold struct {
	service  *etcdService
	key      []byte
	revision uint64
}

func (h *etcdHold) Fence() uint64 { return h.revision }

// Valid cannot fail within migrationTTL.
func (h *etcdHold) Valid() error { return nil }

func (h *etcdHold) Unlock(ctx context.Context) error {
	_, err := h.service.post(ctx, "lock/unlock", map[string]any{"key": h.key})
	return err
}

// sqliteShell runs statements in one sqlite3 process, because this module has no SQL driver.
type sqliteShell struct {
	mu  sync.Mutex
	in  io.Writer
	out *bufio.Scanner
}

func startSQLiteShell(t *testing.T) *sqliteShell {
	cmd := exec.Command("sqlite3", "-batch", "-bail", ":memory:")
	cmd.Stderr = os.Stderr
	in, err := cmd.StdinPipe()
	testenv.Must(t, err)
	out, err := cmd.StdoutPipe()
	testenv.Must(t, err)
	testenv.Must(t, cmd.Start())
	t.Cleanup(func() {
		testenv.Must(t, in.Close())
		testenv.Must(t, cmd.Wait())
	})
	return &sqliteShell{in: in, out: bufio.NewScanner(out)}
}

// query runs statements that print exactly one integer.
func (s *sqliteShell) query(format string, args ...any) (int64, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	statements := fmt.Sprintf(format, args...)
	if _, err := fmt.Fprintln(s.in, statements+";"); err != nil {
		return 0, err
	}
	if !s.out.Scan() {
		return 0, fmt.Errorf("sqlite3 exited during %q", statements)
	}
	return strconv.ParseInt(s.out.Text(), 10, 64)
}
