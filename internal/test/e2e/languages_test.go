//go:build e2e

package e2e

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/pkg/client"
)

const (
	clientsFolder = "../../../clients"
	turnsTTL      = 2 * time.Second
)

// turn is a process's report of one hold and the outcome of its write.
type turn struct {
	fence       uint64
	first, last int64 // host monotonic times at which it observed the lock as held; 0 if never
	written     bool
}

// player is a process that repeatedly acquires the lock.
type player struct {
	*child
	language, owner string

	mu     sync.Mutex
	inside uint64 // fencing token of its current hold, or 0
	turns  []turn
}

// TestClients makes eleven processes in four languages, each with its own client library, contend for
// one lock around a file that checks fencing tokens. The leader is killed, and holders are paused
// past their lease and resumed after another process has written. Holds must never overlap, stale
// writes must be rejected, no write may be lost, and every process must get the lock.
func TestClients(t *testing.T) {
	t.Parallel()
	c := newCluster(t, buildBinary(t), 3)
	c.start(c.Members...)
	g := startTurns(t, c, append(slices.Clone(playerLanguages), "Java"))
	g.waitForAllTurns("at the start")
	pause(t.Context(), *flagHammer/2)
	t.Logf("killed the leader; new leader after %v", c.changeLeader(true))
	g.waitForAllTurns("under another leader")
	for _, language := range []string{"Go", "Python", "JavaScript", "Java"} {
		stops := 0
		for ; !g.hasRejectedWrite(language); stops++ {
			g.stopHolder(language)
		}
		t.Logf("%s: a stale write was rejected after %d pauses", language, stops)
	}
	g.waitForAllTurns("after the pauses")
	pause(t.Context(), *flagHammer/2)
	g.end()
}

// game holds the players and the ledger file.
type game struct {
	t       *testing.T
	ledger  string
	players []*player
	working sync.WaitGroup
	over    chan struct{}
}

// playerLanguages are the players that work with released nodes.
var playerLanguages = []string{
	"Go", "Python", "JavaScript", "Go", "Python", "JavaScript", "Go", "Python", "JavaScript", "Python",
}

func startTurns(t *testing.T, c *cluster, languages []string) *game {
	t.Helper()
	const name = "turns"
	g := &game{t: t, ledger: filepath.Join(t.TempDir(), "ledger.db"), over: make(chan struct{})}
	if _, err := inLedger(g.ledger, "CREATE TABLE ledger (number INTEGER, fence INTEGER); INSERT INTO ledger VALUES (0, 0)"); err != nil {
		t.Fatal(err)
	}
	for i, language := range languages {
		p := &player{language: language, owner: fmt.Sprintf("%s-%d", language, i)}
		args := []string{c.HTTPURLs(), name, g.ledger, p.owner}
		switch language {
		case "Go":
			p.child = startChild(t, c, task{Role: "turns", Name: name, File: g.ledger, Owner: p.owner})
		case "Python":
			cmd := exec.Command("python3", append([]string{"testdata/clients/turns.py"}, args...)...)
			cmd.Env = append(os.Environ(), "PYTHONPATH="+clientsFolder+"/python", "PYTHONDONTWRITEBYTECODE=1")
			p.child = startProcess(t, withLogin(cmd, c.Profile, c.Profile.App))
		case "Java":
			p.child = c.startJavaProgram("turns", args...)
		case "JavaScript":
			cmd := exec.Command("node", append([]string{"testdata/clients/turns.mjs"}, args...)...)
			p.child = startProcess(t, withLogin(cmd, c.Profile, c.Profile.App))
		}
		g.players = append(g.players, p)
		g.working.Go(func() { g.drive(p) })
	}
	return g
}

// drive requests turns from a player until the game ends.
func (g *game) drive(p *player) {
	for {
		select {
		case <-g.over:
			_ = p.in.Close() // makes the process exit
			p.finish(g.t)
			return
		default:
		}
		if _, err := fmt.Fprintln(p.in, "another"); err != nil {
			p.finish(g.t)
			g.t.Errorf("%s exited: %v", p.owner, err)
			return
		}
		for reported := false; !reported && p.out.Scan(); {
			var u turn
			var write string
			if n, _ := fmt.Sscanf(p.out.Text(), "inside %d", &u.fence); n == 1 {
				p.mu.Lock()
				p.inside = u.fence
				p.mu.Unlock()
				continue
			}
			if n, _ := fmt.Sscan(p.out.Text(), &u.fence, &u.first, &u.last, &write); n != 4 {
				continue // output of the testing package
			}
			reported, u.written = true, write == "written"
			p.mu.Lock()
			p.inside, p.turns = 0, append(p.turns, u)
			p.mu.Unlock()
		}
	}
}

func (p *player) count() int {
	p.mu.Lock()
	defer p.mu.Unlock()
	return len(p.turns)
}

func (g *game) waitForAllTurns(when string) {
	g.t.Helper()
	var begun []int
	for _, p := range g.players {
		begun = append(begun, p.count())
	}
	for i, p := range g.players {
		testenv.Eventually(g.t, fmt.Sprintf("%s to get a turn %s", p.owner, when), func() bool { return p.count() > begun[i]+1 })
	}
}

// hasRejectedWrite reports whether a process in this language had a stale write rejected.
func (g *game) hasRejectedWrite(language string) bool {
	return slices.ContainsFunc(g.players, func(p *player) bool {
		p.mu.Lock()
		defer p.mu.Unlock()
		return p.language == language && slices.ContainsFunc(p.turns, func(u turn) bool { return !u.written })
	})
}

// stopHolder waits until a process in this language holds the lock, and pauses it until another
// process has written.
func (g *game) stopHolder(language string) {
	g.t.Helper()
	var holder *player
	var fence uint64
	testenv.Eventually(g.t, language+" to hold the lock", func() bool {
		for _, p := range g.players {
			p.mu.Lock()
			holder, fence = p, p.inside
			p.mu.Unlock()
			if p.language == language && fence > 0 {
				return p.proc.Signal(syscall.SIGSTOP) == nil
			}
		}
		return false
	})
	turns := holder.count()
	testenv.Eventually(g.t, "another holder to write after "+holder.owner, func() bool {
		return slices.ContainsFunc(g.players, func(p *player) bool {
			p.mu.Lock()
			defer p.mu.Unlock()
			return len(p.turns) > 0 && p.turns[len(p.turns)-1].fence > fence && p.turns[len(p.turns)-1].written
		})
	})
	if err := holder.proc.Signal(syscall.SIGCONT); err != nil {
		g.t.Fatal(err)
	}
	testenv.Eventually(g.t, holder.owner+" to resume", func() bool { return holder.count() > turns })
}

// end stops all players and checks their reports.
func (g *game) end() {
	g.t.Helper()
	close(g.over)
	g.working.Wait()
	type hold struct {
		turn
		owner string
	}
	var held []hold
	written := 0
	for _, p := range g.players {
		late := 0
		for _, u := range p.turns {
			if u.written {
				written++
			} else {
				late++
			}
			if u.first > 0 {
				held = append(held, hold{u, p.owner})
			}
		}
		g.t.Logf("%s: %d turns, %d writes rejected", p.owner, len(p.turns), late)
	}
	slices.SortFunc(held, func(a, b hold) int { return cmp.Compare(a.first, b.first) })
	for i := 1; i < len(held); i++ {
		if a, b := held[i-1], held[i]; a.last >= b.first || a.fence >= b.fence {
			g.t.Errorf("%s held the lock from %d to %d with fencing token %d, and %s from %d on with fencing token %d", a.owner, a.first, a.last, a.fence, b.owner, b.first, b.fence)
		}
	}
	if number, err := inLedger(g.ledger, "SELECT number FROM ledger"); err != nil || number != fmt.Sprint(written) {
		g.t.Errorf("%d writes were accepted, but the ledger is at %q (%v)", written, number, err)
	}
}

// inLedger executes a statement on the file that the lock protects.
func inLedger(ledger, statement string) (string, error) {
	out, err := exec.Command("sqlite3", "-cmd", ".timeout 60000", ledger, statement).Output()
	return strings.TrimSpace(string(out)), err
}

// runTurns is the Go version of testdata/clients/turns.py.
func (k task) runTurns(t *testing.T) {
	ctx := context.Background()
	c, err := k.connectApp(ctx, client.WithOwner(k.Owner), client.WithTTL(turnsTTL), client.WithTimeout(time.Minute))
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	for more := bufio.NewScanner(os.Stdin); more.Scan(); {
		l, err := c.Lock(ctx, k.Name)
		for errors.Is(err, client.ErrSessionExpired) { // such a short lease can expire in the queue
			l, err = c.Lock(ctx, k.Name)
		}
		if err != nil {
			t.Fatal(err)
		}
		number := k.write(t, l, "number = number")
		fmt.Println("inside", l.Fence())
		var first, last int64
		for range 5 {
			var at unix.Timespec
			if err := unix.ClockGettime(unix.CLOCK_MONOTONIC, &at); err != nil {
				t.Fatal(err)
			}
			if l.Context().Err() == nil {
				last = at.Nano()
				first = cmp.Or(first, last)
			}
			time.Sleep(5 * time.Millisecond)
		}
		write := "refused"
		if number != "" && k.write(t, l, "number = "+number+" + 1") != "" {
			write = "written"
		}
		fmt.Println(l.Fence(), first, last, write)
		_ = l.Unlock(ctx) // the lock may be lost
	}
}

// write updates the ledger and returns its new number, or "" if a newer holder has written.
func (k task) write(t *testing.T, l *client.Lock, what string) string {
	t.Helper()
	number, err := inLedger(k.File, fmt.Sprintf("UPDATE ledger SET %s, fence = %d WHERE fence <= %[2]d RETURNING number", what, l.Fence()))
	if err != nil {
		t.Fatal(err)
	}
	return number
}
