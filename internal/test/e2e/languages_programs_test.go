//go:build e2e

package e2e

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/pkg/client"
)

// clientKind selects the client that a test program uses.
type clientKind string

const (
	goClient         clientKind = "Go"
	pythonClient     clientKind = "Python"
	asyncioClient    clientKind = "asyncio"
	javaScriptClient clientKind = "JavaScript"
	javaClient       clientKind = "Java"
)

// clientKinds are the clients that work with released nodes and have their own rows in the error table.
var clientKinds = []clientKind{goClient, pythonClient, asyncioClient, javaScriptClient}

// allClientKinds adds Java, which needs nodes of 0.6.0, and runs the conformance suite as an actor command.
var allClientKinds = append(slices.Clone(clientKinds), javaClient)

// startProgram starts k, or the program in testdata/clients that is named after k's role.
func (c *cluster) startProgram(kind clientKind, k task, args ...string) *child {
	c.t.Helper()
	role := strings.TrimPrefix(k.Role, "client-")
	program := "testdata/clients/" + role
	args = append([]string{c.HTTPURLs()}, args...)
	switch kind {
	case goClient:
		return startChild(c.t, c, k)
	case javaClient:
		return c.startJavaProgram(role, args...)
	case javaScriptClient:
		cmd := exec.Command("node", append([]string{program + ".mjs"}, args...)...)
		return startProcess(c.t, withLogin(cmd, c.Profile, c.Profile.App))
	}
	mode := "sync"
	if kind == asyncioClient {
		mode = "asyncio"
	}
	cmd := exec.Command("python3", append([]string{"-B", program + ".py", mode}, args...)...)
	cmd.Env = append(os.Environ(), "PYTHONPATH="+clientsFolder+"/python")
	return startProcess(c.t, withLogin(cmd, c.Profile, c.Profile.App))
}

// restartNodes kills the nodes with SIGKILL and starts them again.
func (c *cluster) restartNodes(nodes ...*node) {
	c.t.Helper()
	for _, nd := range nodes {
		nd.Kill()
	}
	c.start(nodes...)
}

// connect returns a client with the options of the programs in testdata/clients.
func (k task) connect(t *testing.T) (c *client.Client) {
	testenv.Must(t, testenv.Poll("a connection", func() (err error) {
		c, err = k.connectApp(t.Context(),
			client.WithOwner(k.Owner), client.WithTTL(turnsTTL), client.WithTimeout(time.Minute))
		return err
	}))
	return c
}

// runCandidate is the Go version of testdata/clients/candidate.py.
func (k task) runCandidate(t *testing.T) {
	ctx := t.Context()
	election := k.connect(t).Election(k.Name)
	go func() {
		for leader, err := range election.Observe(ctx) {
			if err != nil {
				panic(err)
			}
			if leader.Fence != 0 {
				fmt.Println("observed", leader.Fence, leader.Owner, string(leader.Value))
			}
		}
	}()
	keepsLeading := func(l *client.Leadership) bool {
		var now unix.Timespec
		testenv.Must(t, unix.ClockGettime(unix.CLOCK_MONOTONIC, &now))
		if l.Context().Err() != nil && k.Owner != faultyCandidate {
			return false
		}
		fmt.Println("leading", l.Fence(), now.Nano())
		_, err := os.Stat(filepath.Join(k.File, fmt.Sprint(l.Fence())))
		return err != nil
	}
	for {
		l, err := election.Campaign(ctx, []byte("elected"))
		testenv.Must(t, err)
		if keepsLeading(l) && l.Proclaim(ctx, []byte("proclaimed")) == nil {
			for keepsLeading(l) {
				time.Sleep(10 * time.Millisecond)
			}
		}
		fmt.Println("ended", l.Fence())
		_ = l.Resign(ctx) // the leadership may be lost
	}
}

// jobCall is one line of input for testdata/clients/jobs.py.
type jobCall struct {
	Name    string     `json:"name"`
	Options jobOptions `json:"options"`
	Outcome string     `json:"outcome"`
}

type jobOptions struct {
	Key      string `json:"key,omitempty"`
	Per      int    `json:"per,omitempty"` // seconds
	Cron     string `json:"cron,omitempty"`
	Timezone string `json:"timezone,omitempty"`
	ByTime   bool   `json:"by_time,omitempty"` // not for Go
	Keep     int    `json:"keep,omitempty"`    // seconds; only for Java
}

// key returns the job key that the Go client derives.
func (call jobCall) key(ctx context.Context, c *client.Client) (string, error) {
	switch o := call.Options; {
	case o.Per != 0:
		return c.PeriodKey(ctx, call.Name, time.Duration(o.Per)*time.Second)
	case o.Cron != "":
		return c.CronKey(ctx, call.Name, o.Cron, o.Timezone, 0)
	default:
		return o.Key, nil
	}
}

// runJobCalls is the Go version of testdata/clients/jobs.py.
func (k task) runJobCalls(t *testing.T) {
	ctx, c := t.Context(), k.connect(t)
	for lines := bufio.NewScanner(os.Stdin); lines.Scan(); {
		var call jobCall
		testenv.Must(t, json.Unmarshal(lines.Bytes(), &call))
		var result client.OnceResult
		key, err := call.key(ctx, c)
		if err == nil {
			result, err = c.Once(ctx, call.Name, key, func(_ context.Context, l *client.Lock) error {
				fmt.Println("started", key, l.Fence())
				time.Sleep(10 * time.Millisecond)
				dieIf(call.Outcome == "crash")
				if call.Outcome == "fail" {
					return errors.New("the job failed")
				}
				fmt.Println("succeeded", key, l.Fence())
				return nil
			}, client.Wait(time.Minute))
		}
		switch {
		case err != nil:
			fmt.Printf("error %q\n", err)
		case result.Ran:
			fmt.Println("ran", key)
		default:
			fmt.Println("found", key, result.Mark.Fence)
		}
	}
}
