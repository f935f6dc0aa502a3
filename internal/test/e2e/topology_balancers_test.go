//go:build e2e

package e2e

import (
	"context"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/coordd/coordd/internal/test/e2e/proxy"
	"github.com/coordd/coordd/internal/test/testenv"
)

const portHTTPS = 443

// The shipped files serve only HTTP. These sections pass NATS connections through.
const (
	nginxNATS = `stream {
    upstream nats { server %[2]s:4222; server %[3]s:4222; server %[4]s:4222; }
    server { listen %[1]s:4222; proxy_connect_timeout 2s; proxy_pass nats; }
}
`
	haproxyNATS = `listen nats
    bind %[1]s:4222
    mode tcp
    timeout connect 2s
    timeout client 65m
    timeout server 65m
    option redispatch 1
    balance roundrobin
    option httpchk GET /readyz
    default-server inter 1s fall 3 rise 1 port 8411 check-ssl verify required ca-file %[5]s/ca.crt
    server n1 %[2]s:4222 check
    server n2 %[3]s:4222 check
    server n3 %[4]s:4222 check
`
)

// siteProxy is an nginx or HAProxy that can reload its configuration.
type siteProxy struct {
	t            *testing.T
	config       shippedConfig
	ip, pki, dir string
	process      *testenv.Process
	loads        int
}

func newSiteProxy(t *testing.T, config shippedConfig, ip, pki string) *siteProxy {
	return &siteProxy{t: t, config: config, ip: ip, pki: pki, dir: t.TempDir()}
}

// load starts the proxy in front of three hosts, or reloads it as a service manager does.
func (p *siteProxy) load(ips []string) {
	var nodes []string
	for _, ip := range ips {
		nodes = append(nodes, fmt.Sprintf("%s:%d", ip, portHTTP))
	}
	p.config.install(p.t, p.dir, p.pki, fmt.Sprintf("%s:%d", p.ip, portHTTPS), nodes)

	main := p.config.main(p.dir)
	var flags []string
	var reload syscall.Signal
	var loaded string // in the log
	if p.config.program == "nginx" {
		main = "load_module /usr/lib/nginx/modules/ngx_stream_module.so;\n" +
			strings.NewReplacer("master_process off", "user root", "stderr warn", "stderr notice").Replace(main) +
			fmt.Sprintf(nginxNATS, p.ip, ips[0], ips[1], ips[2])
		reload = syscall.SIGHUP
		loaded = "start worker processes"
	} else {
		main += fmt.Sprintf(haproxyNATS, p.ip, ips[0], ips[1], ips[2], p.pki)
		flags = []string{"-W"}
		reload = syscall.SIGUSR2
		loaded = "Loading success"
	}
	testenv.Must(p.t, os.WriteFile(filepath.Join(p.dir, "main"), []byte(main), 0o600))

	if p.process == nil {
		cmd := p.config.command(p.dir, flags...)
		// The workers die with the first process of a PID namespace.
		cmd.SysProcAttr = &syscall.SysProcAttr{Cloneflags: syscall.CLONE_NEWPID, Pdeathsig: syscall.SIGKILL}
		p.process = testenv.Start(p.t, cmd)
	} else {
		testenv.Must(p.t, p.process.Signal(reload))
	}
	p.loads++
	testenv.Eventually(p.t, p.config.program+" to load its configuration", func() bool {
		if !p.process.Running() {
			p.t.Fatalf("%s exited, want it to run", p.config.program)
		}
		return strings.Count(p.process.Output(), loaded) >= p.loads
	})
}

// The readiness probe of the Helm chart.
const (
	readinessPeriod   = 2 * time.Second
	readinessTimeout  = 5 * time.Second
	readinessFailures = 3
)

// simulatedService is a Kubernetes Service: one address that spreads new connections over the ready
// pods, and leaves established connections where they are.
type simulatedService struct {
	t      *testing.T
	client *http.Client // of the probes
	probes sync.WaitGroup

	mu    sync.Mutex
	pods  map[string]context.CancelFunc // by IP address
	ready []string
}

func startSimulatedService(t *testing.T, ip string, p *testenv.Profile) *simulatedService {
	trust := p.TLSConfig()
	trust.ServerName = "coordd.internal"
	s := &simulatedService{t: t, pods: map[string]context.CancelFunc{}}
	s.client = &http.Client{
		Timeout: readinessTimeout, Transport: &http.Transport{TLSClientConfig: trust, DisableKeepAlives: true},
	}
	t.Cleanup(s.probes.Wait)
	for _, port := range []int{portNATS, portHTTP} {
		startFront(t, proxy.Config{Listen: fmt.Sprintf("%s:%d", ip, port), Route: s.router(port)})
	}
	return s
}

// router picks endpoints in turn. All clients share the turns, so one client's choices are random.
func (s *simulatedService) router(port int) func() string {
	turn := 0
	return func() string {
		s.mu.Lock()
		defer s.mu.Unlock()
		if len(s.ready) == 0 {
			return "" // the dial fails, which resets the connection
		}
		turn++
		return fmt.Sprintf("%s:%d", s.ready[turn%len(s.ready)], port)
	}
}

// addPod does nothing if the pod exists.
func (s *simulatedService) addPod(ip string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.pods[ip] == nil {
		ctx, cancel := context.WithCancel(s.t.Context())
		s.pods[ip] = cancel
		s.probes.Go(func() { s.probe(ctx, ip) })
	}
}

func (s *simulatedService) deletePod(ip string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.pods[ip]()
}

func (s *simulatedService) isEndpoint(ip string) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Contains(s.ready, ip)
}

func (s *simulatedService) setReady(ip string, ready bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	switch i := slices.Index(s.ready, ip); {
	case ready && i < 0:
		s.ready = append(s.ready, ip)
	case !ready && i >= 0:
		s.ready = slices.Delete(s.ready, i, i+1)
	}
}

// probe is the kubelet's readiness check of one pod.
func (s *simulatedService) probe(ctx context.Context, ip string) {
	defer s.setReady(ip, false)
	for failures := 0; ctx.Err() == nil; {
		next := time.Now().Add(readinessPeriod)
		failures++
		if s.podIsReady(ctx, ip) {
			failures = 0
			s.setReady(ip, true)
		}
		if failures >= readinessFailures {
			s.setReady(ip, false)
		}
		pause(ctx, time.Until(next))
	}
}

func (s *simulatedService) podIsReady(ctx context.Context, ip string) bool {
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, fmt.Sprintf("https://%s:%d/readyz", ip, portHTTP), nil)
	if err != nil {
		return false
	}
	response, err := s.client.Do(request)
	if err != nil {
		return false
	}
	defer response.Body.Close()
	return response.StatusCode == http.StatusOK
}
