//go:build linux

package fencedb

import (
	"fmt"
	"strings"
	"syscall"
	"testing"

	"github.com/coordd/coordd/internal/test/testenv"
)

// bank has three accounts, and two processes of clients/testdata/bank.py.
type bank struct {
	*store
	paused, successor holder
	want              [3]int // the balances after the transfers that were reported as committed
}

func newBank(t *testing.T, driver, orm string) *bank {
	b := &bank{store: newStore(t, driver), want: [3]int{100, 100, 100}}
	b.exec(t, b.dialect.Schema())
	b.exec(t, "CREATE TABLE accounts (id INT PRIMARY KEY, balance INT)")
	b.exec(t, "INSERT INTO accounts VALUES (0, 100), (1, 100), (2, 100)")
	args := []string{"testdata/bank.py", orm, clientDialects[driver], b.Name}
	b.paused = startPiped(t, clientCommand(python, args...))
	b.successor = startPiped(t, clientCommand(python, args...))
	return b
}

func (h holder) request(t *testing.T, words ...any) string {
	t.Helper()
	_, err := fmt.Fprintln(h.in, words...)
	ok(t, err)
	return h.line(t)
}

// overtake stops a transfer at a point until the next holder has committed another transfer, and
// returns the result of the first.
func (b *bank) overtake(t *testing.T, fencing, point string) string {
	t.Helper()
	longTTL := int(testenv.Timeout.Seconds())
	// On a loaded host, a short lease may expire before the transfer reaches the point.
	for ttl := 2; ; ttl *= 2 {
		got := b.paused.request(t, 0, 1, ttl, fencing, point)
		if got == "paused" {
			break
		}
		if ttl > longTTL {
			t.Fatalf("transfer reported %q, want a pause at %q", got, point)
		}
	}
	ok(t, b.paused.Signal(syscall.SIGSTOP))
	if got := b.successor.request(t, 1, 2, longTTL, fencing, "never"); got != "committed" {
		t.Fatalf("the successor's transfer reported %q, want committed", got)
	}
	b.want[1] -= 10
	b.want[2] += 10
	ok(t, b.paused.Signal(syscall.SIGCONT))
	return b.paused.request(t)
}

func (b *bank) balances(t *testing.T) (balances [3]int) {
	for id := range balances {
		ok(t, b.db.QueryRow(fmt.Sprint("SELECT balance FROM accounts WHERE id = ", id)).Scan(&balances[id]))
	}
	return balances
}

func TestBankTotalSurvivesPausedHolders(t *testing.T) {
	for _, driver := range []string{"pgx", "mysql"} {
		for _, orm := range []string{"django", "session", "async-session"} {
			t.Run(driver+","+orm, func(t *testing.T) {
				t.Parallel()
				testBank(t, newBank(t, driver, orm))
			})
		}
	}
}

func testBank(t *testing.T, b *bank) {
	// Without a lease to check, a holder that the server disconnected gets the driver's error.
	for fencing, want := range map[string]string{"lock": "failed: StaleFence", "token": "failed: "} {
		for _, point := range []string{"acquired", "read", "debited", "credited"} {
			if got := b.overtake(t, fencing, point); !strings.HasPrefix(got, want) {
				t.Errorf("transfer with a %s, paused at %q, reported %q, want %q", fencing, point, got, want)
			}
			if got := b.balances(t); got != b.want {
				t.Fatalf("balances after a pause at %q with a %s are %v, want %v", point, fencing, got, b.want)
			}
		}
	}

	// The control: with the lock and the ORM's transaction alone, the same pause creates money.
	result := b.overtake(t, "none", "read")
	got := b.balances(t)
	if total := got[0] + got[1] + got[2]; total != 310 {
		t.Errorf("unfenced transfer reported %q and left a total of %d, want 310", result, total)
	}
}
