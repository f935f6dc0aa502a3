//go:build linux

package fencedb

import (
	"bufio"
	"context"
	"database/sql"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/pkg/client"
	"github.com/coordd/coordd/pkg/client/fence"
)

// job is the task of a holder subprocess.
type job struct {
	Store   *store
	URL     string // of the node
	Profile *testenv.Profile
	At      string // point at which it waits to be stopped, or "hammer"
	Bare    bool   // use the fence without its lease, so that only the database can reject it
}

func bare(name string, mode fence.Mode, n uint64) Lock {
	if mode == fence.ModeShared {
		return Named(name, fence.Shared(n))
	}
	return Named(name, fence.Exclusive(n))
}

// watched calls a function after each successful lease check.
type watched struct {
	*client.Lock
	looked func()
}

func (w watched) Valid() error {
	err := w.Lock.Valid()
	if err == nil {
		w.looked()
	}
	return err
}

func beHolder(text string) {
	var j job
	must(0, json.Unmarshal([]byte(text), &j))
	defer j.Store.open()()
	ctx, cancel := context.WithTimeout(context.Background(), 2*testenv.Timeout)
	defer cancel()
	c := must(client.Connect(ctx, j.URL, login(j.Profile, j.Profile.App), client.WithTTL(testenv.Timeout), client.WithTimeout(testenv.Timeout)))
	defer c.Close()
	if j.At == "hammer" {
		j.hammer(ctx, c)
		return
	}
	// On a loaded host, a short lease may expire before the stop point is reached.
	for ttl := time.Second; ttl < testenv.Timeout && !j.beStopped(ctx, c, ttl); ttl *= 2 {
	}
}

func (j job) beStopped(ctx context.Context, c *client.Client, ttl time.Duration) (stopped bool) {
	s := j.Store
	session, err := c.NewSession(ctx, client.WithTTL(ttl))
	if err != nil {
		return false
	}
	defer session.Close(ctx)
	held, err := session.Lock(ctx, s.Name)
	if err != nil {
		return false
	}
	at := func(point string) {
		if point == j.At && !stopped {
			stopped = true
			fmt.Println(entry(held))
			io.Copy(io.Discard, os.Stdin)
		}
	}
	var written bool
	var l Lock = watched{held, func() {
		if written {
			at("commit")
		}
	}}
	s.dialect = dialects[s.Driver]
	if j.Bare {
		l, s.dialect = bare(s.Name, held.Mode(), held.Fence()), s.dialect.WithIdleTimeout(ttl)
	}
	at("before")
	err = s.write(ctx, l, func(tx *sql.Tx) error {
		written = true
		at("middle")
		if j.At == "result" {
			from := map[string]string{"pgx": "generate_series(1, 1000)", "mysql": "seq_1_to_1000"}
			rows, err := tx.Query("SELECT REPEAT('x', 100000) FROM " + from[s.Driver])
			if err != nil {
				return err
			}
			at("result")
			return rows.Close()
		}
		return nil
	})
	if stopped {
		fmt.Printf("stale=%v %v\n", errors.Is(err, ErrStale), err)
	}
	return stopped
}

const hammerHolds = 40

// hammer writes during each hold, just after releasing it, and with a random earlier hold. It
// prints the number of committed writes.
func (j job) hammer(ctx context.Context, c *client.Client) {
	var old []Lock
	committed := 0
	for i := range hammerHolds {
		take := c.Lock
		if rand.N(3) == 0 {
			take = c.RLock
		}
		l := must(take(ctx, j.Store.Name))
		must(0, j.Store.write(ctx, l, nil))
		committed++
		must(0, l.Unlock(ctx))
		old = append(old, bare(l.Name(), l.Mode(), l.Fence()))
		for _, late := range []Lock{old[i], old[rand.N(len(old))]} {
			if err := j.Store.write(ctx, late, nil); !errors.Is(err, ErrStale) {
				committed += must(1, err)
			}
		}
	}
	fmt.Println(committed)
}

type holder struct {
	*testenv.Process
	in  io.WriteCloser
	out *bufio.Reader
}

func startHolder(t *testing.T, j job) holder {
	j.URL, j.Profile = nodeURL, profile
	cmd := command(must(os.Executable()))
	cmd.Env = append(os.Environ(), "FENCEDB_HOLDER="+string(must(json.Marshal(j))))
	return startPiped(t, cmd)
}

func startPiped(t *testing.T, cmd *exec.Cmd) holder {
	r, w, err := os.Pipe()
	ok(t, err)
	defer w.Close()
	t.Cleanup(func() { r.Close() })
	cmd.Stdout = w
	in := must(cmd.StdinPipe())
	return holder{testenv.Start(t, cmd), in, bufio.NewReader(r)}
}

func (h holder) line(t *testing.T) string {
	t.Helper()
	line, err := h.out.ReadString('\n')
	ok(t, err)
	return strings.TrimSpace(line)
}

func TestLockHolderStoppedIsFenced(t *testing.T) {
	for _, c := range []struct {
		at      string
		bare    bool
		drivers string
		want    string // pattern for the holder's output after it resumes
	}{
		{"before", false, "pgx mysql sqlite3 redis", "stale=true"},
		{"before", true, "pgx mysql sqlite3 redis", "stale=true"},
		{"middle", false, "pgx mysql sqlite3", "stale=true"},
		{"middle", true, "pgx mysql", "stale=true"},
		{"result", false, "pgx mysql", "stale=true"},
		{"commit", false, "pgx mysql", "stale=true|stale=false failed to commit: "},
		// The remaining window: the commit is late, but still precedes the next holder. The lock's
		// context may also end first, which rolls the transaction back.
		{"commit", false, "sqlite3", "stale=false <nil>|stale=false failed to commit: "},
		{"middle", true, "sqlite3", "stale=false <nil>"},
	} {
		for driver := range strings.FieldsSeq(c.drivers) {
			t.Run(fmt.Sprintf("%s,%s,bare=%v", driver, c.at, c.bare), func(t *testing.T) {
				t.Parallel()
				ctx, s := bounded(t), newStore(t, driver)
				h := startHolder(t, job{Store: s, At: c.at, Bare: c.bare})
				first := h.line(t)
				ok(t, h.Signal(syscall.SIGSTOP))
				next, err := connect(t).Lock(ctx, s.Name)
				ok(t, err)
				wrote := make(chan error, 1)
				if driver == "sqlite3" && c.at != "before" {
					// A file lock cannot be revoked from a stopped process.
					go func() { wrote <- s.write(ctx, next, nil) }()
				} else {
					wrote <- s.write(ctx, next, nil)
				}
				ok(t, errors.Join(h.in.Close(), h.Signal(syscall.SIGCONT)))
				got := h.line(t)
				t.Log(got)
				ok(t, <-wrote)
				want := []string{entry(next)}
				if strings.HasSuffix(got, "<nil>") {
					want = []string{first, entry(next)}
				}
				if log := s.log(t); !must(regexp.MatchString(c.want, got)) || !slices.Equal(log, want) {
					t.Errorf("want %q and the log %q, which is %q", c.want, want, log)
				}
			})
		}
	}
}

func TestFenceStress(t *testing.T) {
	each(t, func(t *testing.T, ctx context.Context, s *store) {
		var holders []holder
		for range 5 {
			holders = append(holders, startHolder(t, job{Store: s, At: "hammer"}))
		}
		go func() {
			for ctx.Err() == nil {
				p := holders[rand.N(len(holders))].Process
				p.Signal(syscall.SIGSTOP)
				time.Sleep(rand.N(30 * time.Millisecond))
				p.Signal(syscall.SIGCONT)
			}
		}()
		committed, tried := 0, 3*hammerHolds*len(holders)
		for _, h := range holders {
			committed += must(strconv.Atoi(h.line(t)))
		}
		var g fence.Gate
		log := s.log(t)
		for _, e := range log {
			mode, n, _ := strings.Cut(e, " ")
			ok(t, g.Check(bare("", fence.Mode(mode), must(strconv.ParseUint(n, 10, 64)))))
		}
		t.Logf("%d writes, %d rejected", tried, tried-committed)
		if len(log) != committed || committed == tried {
			t.Errorf("%d writes were reported as committed, but the log has %d", committed, len(log))
		}
	}, "redis")
}
