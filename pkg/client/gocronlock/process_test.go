//go:build unix

package gocronlock_test

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log"
	"maps"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"slices"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/go-co-op/gocron/v2"

	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/internal/test/testenv/natstest"
	"github.com/coordd/coordd/pkg/client"
	"github.com/coordd/coordd/pkg/client/fence"
	"github.com/coordd/coordd/pkg/client/gocronlock"
)

const holderEnv = "GOCRONLOCK_HOLDER"

// account is a namespace on a real node, and the ordinary user of that namespace.
type account struct {
	Profile        *testenv.Profile
	User           testenv.User
	URL, Namespace string
}

func (a account) connect(ctx context.Context, ttl time.Duration) (*client.Client, error) {
	return client.Connect(ctx, a.URL, client.WithNATSOptions(natstest.Options(a.Profile, a.User)...),
		client.WithNamespace(a.Namespace), client.WithTTL(ttl), client.WithTimeout(testenv.Timeout))
}

// holderConfig configures the test binary as a holder.
type holderConfig struct {
	Account               account
	Resource, Kind, Check string
}

func TestMain(m *testing.M) {
	if text := os.Getenv(holderEnv); text != "" {
		var cfg holderConfig
		if err := json.Unmarshal([]byte(text), &cfg); err != nil {
			log.Fatal(err)
		}
		log.Fatal(runHolder(cfg.Account, cfg.Resource, cfg.Kind, cfg.Check))
	}
	m.Run()
}

// schedule starts a scheduler that runs task immediately under the lock "report", as a job or as the
// leader. schedule returns when ctx is done.
func schedule(ctx context.Context, c *client.Client, kind string, results chan<- error, task func(context.Context, uint64) error) error {
	var opts []gocron.SchedulerOption
	e := gocronlock.NewElector(c.Election("report"))
	if kind == "elector" {
		opts = append(opts, gocron.WithDistributedElector(e))
		var running sync.WaitGroup
		defer running.Wait()
		running.Go(func() { _ = e.Run(ctx, nil) })
		if err := testenv.Poll("the election", func() error { return e.IsLeader(ctx) }); err != nil {
			return err
		}
	}
	s, err := gocron.NewScheduler(opts...)
	if err != nil {
		return err
	}
	now := gocron.WithStartAt(gocron.WithStartImmediately())
	if kind == "elector" {
		_, err = s.NewJob(gocron.DurationJob(time.Hour), e.Task(func(ctx context.Context, l *client.Leadership) error { return task(ctx, l.Fence()) }), now, listen(results))
	} else {
		_, err = gocronlock.NewJob(s, c, gocronlock.Job{Name: "report", Cron: "@yearly",
			Task: func(ctx context.Context, run *client.Job) error { return task(ctx, run.Fence()) }}, now, listen(results))
	}
	if err == nil {
		s.Start()
		<-ctx.Done()
	}
	return errors.Join(err, s.Shutdown())
}

// write sends a fenced write. It bypasses the holder's own checks, so that the resource must decide.
func write(resource string, token uint64) error {
	resp, err := (&http.Client{Transport: &fence.Transport{Hold: fence.Exclusive(token)}}).Post(resource, "", nil)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	return fence.CheckResponse(resp)
}

// runHolder is the process that the test pauses. Its task notices the loss by calling Err once after
// the pause, or by waiting for Done without calling Err, which would close Done.
func runHolder(a account, resource, kind, check string) error {
	c, err := a.connect(context.Background(), 3*time.Second)
	if err != nil {
		return err
	}
	results := make(chan error)
	go func() { fmt.Println("lost:", errors.Is(<-results, client.ErrSessionExpired)) }()
	return schedule(context.Background(), c, kind, results, func(ctx context.Context, token uint64) error {
		fmt.Println("write:", write(resource, token))
		if check == "Err" {
			_, _ = os.Stdin.Read(make([]byte, 1)) // the test writes during the pause
			fmt.Println("first check:", ctx.Err())
		} else {
			<-ctx.Done()
			fmt.Println(time.Now().Format(time.RFC3339Nano))
		}
		fmt.Println("stale:", errors.Is(write(resource, token), fence.ErrStale))
		return nil
	})
}

func connect(t *testing.T, a account) *client.Client {
	c, err := a.connect(t.Context(), time.Minute)
	testenv.Must(t, err)
	t.Cleanup(func() { testenv.Must(t, c.Close()) })
	return c
}

// pauseHolder pauses a holder until a successor has run the task, and checks the holder's reports.
// If check is "Done", pauseHolder returns the time from SIGCONT until the holder saw Done close.
func pauseHolder(t *testing.T, a account, kind, check string) (delay time.Duration) {
	resource := httptest.NewServer(new(fence.Gate).Middleware(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {})))
	defer resource.Close()
	output, outputEnd, err := os.Pipe()
	testenv.Must(t, err)
	defer output.Close()
	testenv.Must(t, output.SetReadDeadline(time.Now().Add(testenv.Timeout)))
	cfg, err := json.Marshal(holderConfig{a, resource.URL, kind, check})
	testenv.Must(t, err)
	cmd := exec.Command(os.Args[0])
	cmd.Env, cmd.Stdout = append(os.Environ(), holderEnv+"="+string(cfg)), outputEnd
	input, err := cmd.StdinPipe()
	testenv.Must(t, err)
	holder := testenv.Start(t, cmd)
	defer holder.Kill()
	testenv.Must(t, outputEnd.Close())
	lines := bufio.NewScanner(output)
	expect := func(want string) {
		t.Helper()
		if lines.Scan(); lines.Text() != want {
			t.Fatalf("the holder printed %q (%v), want %q", lines.Text(), lines.Err(), want)
		}
	}
	expect("write: <nil>")
	testenv.Must(t, holder.Signal(syscall.SIGSTOP))

	c, results, successor := connect(t, a), make(chan error, 1), make(chan uint64, 1)
	ctx, stop := context.WithCancel(t.Context())
	var running sync.WaitGroup
	defer running.Wait()
	defer stop()
	running.Go(func() {
		if err := schedule(ctx, c, kind, results, func(_ context.Context, token uint64) error {
			successor <- token
			return write(resource.URL, token)
		}); err != nil {
			t.Error(err)
		}
	})
	testenv.Must(t, receive(t, results))

	_, err = io.WriteString(input, "\n")
	testenv.Must(t, err)
	woken := time.Now()
	testenv.Must(t, holder.Signal(syscall.SIGCONT))
	if check == "Err" {
		expect("first check: context canceled")
	} else {
		lines.Scan()
		closed, err := time.Parse(time.RFC3339Nano, lines.Text())
		testenv.Must(t, err)
		delay = closed.Sub(woken)
	}
	expect("stale: true")
	expect("lost: true")
	if got := slices.Collect(maps.Values(marks(t, c))); kind == "job" && !slices.Equal(got, []uint64{<-successor}) {
		t.Errorf("got records with fences %v, want only the successor's", got)
	}
	return delay
}

// startNode starts a node in the default profile, and returns an account for each namespace.
func startNode(t *testing.T, namespaces ...string) map[string]account {
	p := testenv.DefaultProfile(t)
	users := map[string]testenv.User{}
	for _, ns := range namespaces {
		users[ns] = p.AddApp(t, ns)
	}
	url := testenv.StartCluster(t, testenv.Binary(t), p, 1).NATSURLs()
	accounts := map[string]account{}
	for ns, user := range users {
		accounts[ns] = account{p, user, url, ns}
	}
	return accounts
}

func TestPausedHolderLosesContextAndWrites(t *testing.T) {
	t.Parallel()
	const attempts = 5
	kinds := []string{"job", "elector"}
	namespaces := slices.Clone(kinds)
	for _, kind := range kinds {
		for attempt := range attempts {
			namespaces = append(namespaces, fmt.Sprint(kind, attempt))
		}
	}
	accounts := startNode(t, namespaces...)
	for _, kind := range kinds {
		t.Run(kind+"/Err", func(t *testing.T) {
			t.Parallel()
			pauseHolder(t, accounts[kind], kind, "Err")
		})
		// A busy machine can delay any one wake-up, but a late timer would delay all of them.
		t.Run(kind+"/Done", func(t *testing.T) {
			t.Parallel()
			for attempt := range attempts {
				delay := pauseHolder(t, accounts[fmt.Sprint(kind, attempt)], kind, "Done")
				t.Logf("Done closed %v after SIGCONT", delay)
				if delay >= 0 && delay <= 250*time.Millisecond {
					return
				}
			}
			t.Error("Done never closed within 250 ms")
		})
	}
}

// Unlike the tests in virtual time, this one lets the schedulers race for each run.
func TestJobRunsOnceInRealTime(t *testing.T) {
	t.Parallel()
	accounts := startNode(t, "cron", "every")
	for name, job := range map[string]gocronlock.Job{"cron": {Cron: "* * * * * *"}, "every": {Every: time.Second}} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			runs, results := make(chan *client.Job, 1000), make(chan error, 1000)
			job.Name, job.Task = "report", func(_ context.Context, run *client.Job) error {
				runs <- run
				return nil
			}
			var schedulers []gocron.Scheduler
			for range 3 {
				c, s := connect(t, accounts[name]), newScheduler(t)
				_, err := gocronlock.NewJob(s, c, job, listen(results))
				testenv.Must(t, err)
				s.Start()
				schedulers = append(schedulers, s)
				time.Sleep(300 * time.Millisecond) // offsets the starts; no assertion depends on it
			}
			for ran, skips := 0, 0; ran < 5 || skips < 5; {
				if err := receive(t, results); skipped(err) {
					skips++
				} else {
					testenv.Must(t, err)
					ran++
				}
			}
			for _, s := range schedulers {
				testenv.Must(t, s.StopJobs())
			}
			recorded := marks(t, connect(t, accounts[name]))
			if len(recorded) != len(runs) {
				t.Errorf("got %d runs and %d records", len(runs), len(recorded))
			}
			for len(runs) > 0 {
				if run := <-runs; recorded[run.Key()] != run.Fence() {
					t.Errorf("run %s has fence %d, but its record has %d", run.Key(), run.Fence(), recorded[run.Key()])
				}
			}
		})
	}
}

func TestJobExecutesNoSupersededRun(t *testing.T) {
	t.Parallel()
	accounts := startNode(t, "cron", "every", "limited")
	for name, job := range map[string]gocronlock.Job{
		"cron":    {Cron: "* * * * * *"},
		"every":   {Every: time.Second},
		"limited": {Every: time.Second},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c := connect(t, accounts[name])
			blocker, err := c.Lock(t.Context(), "report")
			testenv.Must(t, err)
			times := make(chan time.Time, 1000)
			job.Name = "report"
			job.Task = func(_ context.Context, run *client.Job) error {
				times <- run.ScheduledTime()
				return nil
			}
			var opts []gocron.SchedulerOption
			if name == "limited" {
				opts = append(opts, gocron.WithLimitConcurrentJobs(1, gocron.LimitModeWait))
			}
			waiter := connect(t, accounts[name])
			s := newScheduler(t, opts...)
			_, err = gocronlock.NewJob(s, waiter, job)
			testenv.Must(t, err)
			s.Start()
			testenv.Eventually(t, "a waiter", func() bool {
				info, err := c.LockInfo(t.Context(), "report")
				return err == nil && info.Waiting > 0
			})
			latest := time.Now().Truncate(time.Second).Add(2 * time.Second)
			testenv.Eventually(t, "two later runs", func() bool { return time.Since(latest) > 200*time.Millisecond })
			testenv.Must(t, blocker.Unlock(t.Context()))
			if got := receive(t, times); got.Before(latest) {
				t.Errorf("the task received the run of %v, want %v or later", got, latest.UTC())
			}
		})
	}
}
