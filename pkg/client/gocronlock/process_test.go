//go:build unix

package gocronlock_test

import (
	"bufio"
	"context"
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
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/go-co-op/gocron/v2"

	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/pkg/client"
	"github.com/coordd/coordd/pkg/client/fence"
	"github.com/coordd/coordd/pkg/client/gocronlock"
)

const holderEnv = "GOCRONLOCK_HOLDER"

func TestMain(m *testing.M) {
	if args := strings.Fields(os.Getenv(holderEnv)); len(args) > 0 {
		log.Fatal(runHolder(args[0], args[1], args[2], args[3], args[4]))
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
func runHolder(url, namespace, resource, kind, check string) error {
	c, err := client.Connect(context.Background(), url, client.WithNamespace(namespace), client.WithTTL(3*time.Second), client.WithTimeout(testenv.Timeout))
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

func connect(t *testing.T, url, namespace string) *client.Client {
	c, err := client.Connect(t.Context(), url, client.WithNamespace(namespace), client.WithTTL(time.Minute), client.WithTimeout(testenv.Timeout))
	testenv.Must(t, err)
	t.Cleanup(func() { testenv.Must(t, c.Close()) })
	return c
}

// pauseHolder pauses a holder until a successor has run the task, and checks the holder's reports.
// If check is "Done", pauseHolder returns the time from SIGCONT until the holder saw Done close.
func pauseHolder(t *testing.T, url, namespace, kind, check string) (delay time.Duration) {
	resource := httptest.NewServer(new(fence.Gate).Middleware(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {})))
	defer resource.Close()
	output, outputEnd, err := os.Pipe()
	testenv.Must(t, err)
	defer output.Close()
	testenv.Must(t, output.SetReadDeadline(time.Now().Add(testenv.Timeout)))
	cmd := exec.Command(os.Args[0])
	cmd.Env, cmd.Stdout = append(os.Environ(), holderEnv+"="+strings.Join([]string{url, namespace, resource.URL, kind, check}, " ")), outputEnd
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

	c, results, successor := connect(t, url, namespace), make(chan error, 1), make(chan uint64, 1)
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

func startNode(t *testing.T) (url string) {
	node := testenv.NewNode(t, "n1")
	node.Start(t, testenv.Binary(t))
	return node.NATSURL()
}

func TestPausedHolderLosesContextAndWrites(t *testing.T) {
	t.Parallel()
	url := startNode(t)
	for _, kind := range []string{"job", "elector"} {
		t.Run(kind+"/Err", func(t *testing.T) {
			t.Parallel()
			pauseHolder(t, url, kind, kind, "Err")
		})
		// A busy machine can delay any one wake-up, but a late timer would delay all of them.
		t.Run(kind+"/Done", func(t *testing.T) {
			t.Parallel()
			for attempt := range 5 {
				delay := pauseHolder(t, url, fmt.Sprint(kind, attempt), kind, "Done")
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
	url := startNode(t)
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
				c, s := connect(t, url, name), newScheduler(t)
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
			recorded := marks(t, connect(t, url, name))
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
