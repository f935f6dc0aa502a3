package coorddtest_test

import (
	"context"
	"errors"
	"fmt"
	"runtime"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/pkg/client"
	"github.com/coordd/coordd/pkg/client/coorddtest"
)

func useServer(t *testing.T) {
	s := coorddtest.New(t)
	c := s.Client()
	l, err := c.Lock(t.Context(), "a")
	testenv.Must(t, err)
	_, err = c.NewUUIDv7(t.Context())
	testenv.Must(t, err)
	ids, err := c.Snowflake(t.Context(), "pool")
	testenv.Must(t, err)
	_, err = ids.Next(t.Context())
	testenv.Must(t, err)
	s.Advance(time.Minute)
	s.Failover()
	s.Outage(3 * time.Second)
	testenv.Must(t, l.Verify(t.Context()))
	s.PauseClient(c, time.Minute)
	if err := l.Valid(); !errors.Is(err, client.ErrSessionExpired) {
		t.Errorf("Valid returned %v after a pause, want ErrSessionExpired", err)
	}
}

func TestServersRunInAndBetweenBubbles(t *testing.T) {
	useServer(t)
	synctest.Test(t, useServer)
	synctest.Test(t, useServer)
	useServer(t)
}

func TestLockSurvivesASleepInABubble(t *testing.T) {
	sleep := func(d time.Duration, opts ...coorddtest.Option) {
		synctest.Test(t, func(t *testing.T) {
			c := coorddtest.New(t, opts...).Client(client.WithTTL(time.Second))
			testenv.Must(t, c.Do(t.Context(), "a", func(ctx context.Context, l *client.Lock) error {
				time.Sleep(d)
				synctest.Wait()
				return l.Verify(ctx)
			}))
		})
	}
	sleep(10 * time.Minute)
	sleep(1100*time.Millisecond, coorddtest.Flowing())
}

// fatalRecorder passes the message of Fatalf to a channel instead of failing the test.
type fatalRecorder struct {
	testing.TB
	message chan string
}

func (r fatalRecorder) Fatalf(format string, args ...any) {
	r.message <- fmt.Sprintf(format, args...)
	runtime.Goexit()
}

func TestParallelBubbleFailsWithTheRemedy(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := fatalRecorder{t, make(chan string)}
		go func() {
			defer close(r.message)
			coorddtest.New(r)
		}()
		if message := <-r.message; !strings.Contains(message, "remove t.Parallel") {
			t.Errorf("New failed the test with %q, want the remedy", message)
		}
	})
}

func TestStartFailsBesideAnotherBubble(t *testing.T) {
	started, finish, finished := make(chan struct{}), make(chan struct{}), make(chan struct{})
	go func() {
		defer close(finished)
		synctest.Test(t, func(t *testing.T) {
			coorddtest.New(t)
			close(started)
			<-finish
		})
	}()
	<-started
	start := func(t *testing.T) {
		if _, err := coorddtest.Start(); err == nil || !strings.Contains(err.Error(), "remove t.Parallel") {
			t.Errorf("Start returned %v, want the remedy", err)
		}
	}
	start(t)
	synctest.Test(t, start)
	close(finish)
	<-finished
}

func TestClientFailsOutsideItsServersBubble(t *testing.T) {
	s, err := coorddtest.Start()
	testenv.Must(t, err)
	defer s.Close()
	synctest.Test(t, func(t *testing.T) {
		defer func() {
			if message := fmt.Sprint(recover()); !strings.Contains(message, "start the server inside") {
				t.Errorf("Client failed with %q, want the remedy", message)
			}
		}()
		s.Client()
	})
}
