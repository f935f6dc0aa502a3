//go:build net

package e2e

import (
	"bufio"
	"context"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/pkg/client"
)

const (
	siteNATSURLs = "tls://10.0.0.1:4222,tls://10.0.0.2:4222,tls://10.0.0.3:4222"
	siteHTTPURLs = "https://10.0.0.1:8411,https://10.0.0.2:8411,https://10.0.0.3:8411"
)

var (
	taskClients   = []string{"cli", "go", "python", "js", "http"}
	errTaskLocked = errors.New("the lock is held")
)

// lockTask is a lock, or with Key or Cron a run-once job.
type lockTask struct {
	Name     string `json:"name"`
	Wait     int    `json:"wait"` // in seconds
	Key      string `json:"key,omitempty"`
	Cron     string `json:"cron,omitempty"`
	Timezone string `json:"timezone,omitempty"`
}

func (k lockTask) isJob() bool { return k.Key != "" || k.Cron != "" }

// taskWork runs under a task's lock. ctx ends when the client reports a loss. A job has a key.
type taskWork func(ctx context.Context, key string) error

// siteLogin runs tasks as one user with every kind of client. No client sets a namespace, a TTL or a
// timeout. The command line and the Go client connect for each task, and so look up their namespace
// again; the others leave that to the node in each request.
type siteLogin struct {
	site           *site
	user, password string
	idle           map[string]chan *taskProcess // by kind
	http           *http.Client
	requests       atomic.Int64 // selects the node of a first attempt
}

// adminFile returns the path of a file in the home directory of adminHost.
func (s *site) adminFile(name string) string { return filepath.Join(s.dir, adminHost, "root", name) }

// login reads the user's current password.
func (m *manual) login(user string) *siteLogin {
	m.t.Helper()
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM([]byte(m.must("cat pki/ca.crt")))
	transport := &http.Transport{TLSClientConfig: &tls.Config{RootCAs: roots}}
	m.t.Cleanup(transport.CloseIdleConnections)
	return &siteLogin{
		site:     m.site,
		user:     user,
		password: strings.TrimSpace(m.must("cat " + user + ".password")),
		idle:     map[string]chan *taskProcess{"python": make(chan *taskProcess, 16), "js": make(chan *taskProcess, 16)},
		http:     &http.Client{Transport: transport},
	}
}

// run returns nil if the work succeeded or the job was already done.
func (l *siteLogin) run(kind string, task lockTask, work taskWork) error {
	switch kind {
	case "cli":
		return l.runCommand(task, work)
	case "go":
		return l.runGo(task, work)
	case "http":
		return l.runHTTP(task, work)
	}
	return l.runScript(kind, task, work)
}

func (l *siteLogin) runGo(task lockTask, work taskWork) error {
	ctx := l.site.t.Context()
	c, err := client.Connect(ctx, siteNATSURLs,
		client.WithNATSOptions(nats.UserInfo(l.user, l.password), nats.RootCAs(l.site.adminFile("pki/ca.crt"))))
	if err != nil {
		return err
	}
	defer c.Close()
	opts := []client.LockOption{client.Wait(time.Duration(task.Wait) * time.Second)}
	if !task.isJob() {
		err = c.Do(ctx, task.Name, func(ctx context.Context, _ *client.Lock) error { return work(ctx, "") }, opts...)
		if _, locked := errors.AsType[*client.LockedError](err); locked {
			return errTaskLocked
		}
		return err
	}
	if task.Cron != "" {
		opts = append(opts, client.Cron(task.Cron, task.Timezone), client.ByTime(true))
	}
	job, err := c.BeginJob(ctx, task.Name, task.Key, opts...)
	if _, done := errors.AsType[*client.DoneError](err); done {
		return nil
	} else if err != nil {
		return err
	}
	return job.Run(ctx, func(ctx context.Context, j *client.Job) error { return work(ctx, j.Key()) })
}

// taskProcess is a client process with the protocol of testdata/clients/tasks.py.
type taskProcess struct {
	*testenv.Process
	stdin io.Writer
	lines chan string // closed at the end of the output
}

func (l *siteLogin) launch(program string, args ...string) (*taskProcess, error) {
	cmd := exec.CommandContext(l.site.t.Context(), program, args...)
	cmd.Env = []string{"PATH=" + os.Getenv("PATH"), "PYTHONPATH=../../../clients/python", "PYTHONDONTWRITEBYTECODE=1",
		"COORDD_NATS_URL=" + siteNATSURLs, "COORDD_HTTP_URL=" + siteHTTPURLs, "COORDD_USER=" + l.user,
		"COORDD_PASSWORD=" + l.password, "COORDD_TLS_CA=" + l.site.adminFile("pki/ca.crt")}
	stdin, err := cmd.StdinPipe()
	if err != nil {
		return nil, err
	}
	stdout, childEnd, err := os.Pipe()
	if err != nil {
		return nil, err
	}
	defer childEnd.Close()
	cmd.Stdout = childEnd
	p := &taskProcess{stdin: stdin, lines: make(chan string, 4)}
	go func() {
		defer stdout.Close()
		defer close(p.lines)
		for scanner := bufio.NewScanner(stdout); scanner.Scan(); {
			p.lines <- scanner.Text()
		}
	}()
	p.Process, err = testenv.Launch(cmd, filepath.Join(l.site.dir, "client-"+rand.Text()+".log"))
	return p, err
}

// serve runs the work if the process acquires its lock, and returns the line with the result.
func (p *taskProcess) serve(work taskWork) string {
	line := <-p.lines
	key, started := strings.CutPrefix(line, "started ")
	if !started {
		return line
	}
	ctx, cancel := context.WithCancel(context.Background())
	go func() {
		line = <-p.lines
		cancel()
	}()
	exitCode := 0
	if work(ctx, key) != nil {
		exitCode = 1
	}
	fmt.Fprintln(p.stdin, exitCode) // fails only if the process has exited, which its result shows
	<-ctx.Done()
	return line
}

func (l *siteLogin) runCommand(task lockTask, work taskWork) error {
	args := []string{"lock", "run", task.Name, fmt.Sprintf("--wait=%ds", task.Wait)}
	if task.Cron != "" {
		args = append(args, "--once-cron", task.Cron, "--timezone", task.Timezone, "--once-by-time")
	} else if task.Key != "" {
		args = append(args, "--once", task.Key)
	}
	const script = `trap 'echo lost; exit 1' TERM; echo "started $COORDD_ONCE_KEY"; read -r code && exit $code`
	p, err := l.launch(l.site.adminFile("bin/coordd"), append(args, "--", "sh", "-c", script)...)
	if err != nil {
		return err
	}
	defer p.Kill()
	p.serve(work)
	switch err := p.Wait(); {
	case err == nil:
		return nil
	case p.ExitCode() == 3:
		return errTaskLocked
	default:
		return fmt.Errorf("%w: %s", err, p.Tail())
	}
}

func (l *siteLogin) runScript(kind string, task lockTask, work taskWork) (err error) {
	var p *taskProcess
	select {
	case p = <-l.idle[kind]:
	default:
		if kind == "python" {
			p, err = l.launch("/usr/bin/python3", "testdata/clients/tasks.py")
		} else {
			p, err = l.launch("node", "testdata/clients/tasks.mjs")
		}
		if err != nil {
			return err
		}
	}
	if err := json.NewEncoder(p.stdin).Encode(task); err != nil {
		return err
	}
	switch result := p.serve(work); result {
	case "ok":
	case "locked":
		err = errTaskLocked
	default:
		p.Kill()
		return fmt.Errorf("result %q: %s", result, p.Tail())
	}
	l.idle[kind] <- p
	return err
}

// taskResponse has the fields of an HTTP response that a holder needs.
type taskResponse struct{ State, Token, Key string }

// request retries at the next node after a 5xx status or no response, as docs/http.md requires.
func (l *siteLogin) request(ctx context.Context, method, path, header, value string) (r taskResponse, _ error) {
	nodes := strings.Split(siteHTTPURLs, ",")
	for i := l.requests.Add(1); ; i++ {
		req, err := http.NewRequestWithContext(ctx, method, nodes[i%3]+"/api/v1/"+path, nil)
		if err != nil {
			return r, err
		}
		req.SetBasicAuth(l.user, l.password)
		req.Header.Set(header, value)
		var body []byte
		resp, err := l.http.Do(req)
		if err == nil {
			body, err = io.ReadAll(resp.Body)
			resp.Body.Close()
		}
		switch {
		case err != nil || resp.StatusCode >= 500:
		case resp.StatusCode == http.StatusLocked:
			return r, errTaskLocked
		case resp.StatusCode >= 300:
			return r, fmt.Errorf("%s %s: %s", method, path, body)
		default:
			err = json.Unmarshal(body, &r)
			return r, err
		}
		select {
		case <-time.After(100 * time.Millisecond):
		case <-ctx.Done():
			return r, fmt.Errorf("%s %s: %w %s", method, path, errors.Join(ctx.Err(), err), body)
		}
	}
}

func (l *siteLogin) runHTTP(task lockTask, work taskWork) error {
	ctx := l.site.t.Context()
	path := "locks/" + task.Name
	query := url.Values{"wait": {fmt.Sprintf("%ds", task.Wait)}}
	if task.isJob() {
		path = "jobs/" + task.Name
	}
	if task.Cron != "" {
		query.Set("cron", task.Cron)
		query.Set("timezone", task.Timezone)
		query.Set("time", time.Now().Format(time.RFC3339))
		query.Set("by_time", "true")
	} else if task.Key != "" {
		query.Set("key", task.Key)
	}
	granted, err := l.request(ctx, "POST", path+"?"+query.Encode(), "Idempotency-Key", rand.Text())
	if err != nil || granted.State == "DONE" {
		return err
	}
	send := func(ctx context.Context, method, suffix string) error {
		ctx, cancel := context.WithTimeout(ctx, 9*time.Second) // within the lease of the previous renewal
		defer cancel()
		_, err := l.request(ctx, method, path+suffix, "Coordd-Token", granted.Token)
		return err
	}
	held, end := context.WithCancelCause(ctx)
	go func() {
		for held.Err() == nil {
			select {
			case <-held.Done():
			case <-time.After(2 * time.Second):
				if err := send(held, "PUT", ""); err != nil {
					end(err)
				}
			}
		}
	}()
	err = work(held, granted.Key)
	end(nil)
	if err == nil && task.isJob() {
		return send(ctx, "POST", "/done?key="+url.QueryEscape(granted.Key))
	}
	return errors.Join(err, send(ctx, "DELETE", ""))
}
