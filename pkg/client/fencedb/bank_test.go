//go:build linux

package fencedb

import (
	"fmt"
	"os"
	"strings"
	"syscall"
	"testing"

	"github.com/coordd/coordd/internal/test/testenv"
)

// bank has three accounts, and two processes of clients/testdata/bank.py or bank.mjs.
type bank struct {
	*store
	paused, successor holder
	want              [3]int // the balances after the transfers that were reported as committed
}

// newBank starts a program, which is a file name and the arguments that follow the database.
func newBank(t *testing.T, driver, program string) *bank {
	b := &bank{store: newStore(t, driver), want: [3]int{100, 100, 100}}
	b.exec(t, b.dialect.Schema())
	b.exec(t, "CREATE TABLE accounts (id INT PRIMARY KEY, balance INT)")
	b.exec(t, "INSERT INTO accounts VALUES (0, 100), (1, 100), (2, 100)")
	words := strings.Fields(program)
	interpreter := map[string]string{"bank.py": python, "bank.mjs": "node"}[words[0]]
	args := append([]string{"testdata/" + words[0], clientDialects[driver], b.Name}, words[1:]...)
	b.paused = startPiped(t, clientCommand(interpreter, args...))
	b.successor = startPiped(t, clientCommand(interpreter, args...))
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
	programs := map[string][]string{
		"pgx": {
			"bank.py django", "bank.py session psycopg2", "bank.py async-session asyncpg",
			"bank.py driver psycopg2", "bank.py driver psycopg", "bank.py async-driver psycopg",
			"bank.py async-driver asyncpg", "bank.mjs pg", "bank.mjs pg pool",
		},
		"mysql": {
			"bank.py django", "bank.py session pymysql", "bank.py session mysqldb", "bank.py async-session aiomysql",
			"bank.py driver pymysql", "bank.py driver MySQLdb", "bank.py async-driver aiomysql", "bank.mjs mysql",
			"bank.mjs mysql2", "bank.mjs mysql2 pool", "bank.mjs mysql2/promise", "bank.mjs mysql2/promise pool",
		},
	}
	if os.Getenv("COORDD_TEST_VERSIONS") == "newest" {
		programs["pgx"] = append(programs["pgx"],
			"bank.py django-pool", "bank.py session psycopg", "bank.py async-session psycopg")
	}
	for driver := range programs {
		for _, program := range programs[driver] {
			t.Run(driver+","+program, func(t *testing.T) {
				t.Parallel()
				testBank(t, newBank(t, driver, program))
			})
		}
	}
}

func testBank(t *testing.T, b *bank) {
	for _, fencing := range []string{"lock", "token"} {
		for _, point := range []string{"acquired", "read", "debited", "credited"} {
			want := "failed: StaleFence"
			if fencing == "token" && point != "acquired" {
				// Without a lease to check, a holder that the server disconnected gets the driver's error.
				want = "failed: "
			}
			if got := b.overtake(t, fencing, point); !strings.HasPrefix(got, want) {
				t.Errorf("transfer with a %s, paused at %q, reported %q, want %q", fencing, point, got, want)
			}
			if got := b.balances(t); got != b.want {
				t.Fatalf("balances after a pause at %q with a %s are %v, want %v", point, fencing, got, b.want)
			}
		}
	}

	// The control: with the lock and a transaction alone, the same pause creates money.
	result := b.overtake(t, "none", "read")
	got := b.balances(t)
	if total := got[0] + got[1] + got[2]; total != 310 {
		t.Errorf("unfenced transfer reported %q and left a total of %d, want 310", result, total)
	}
}
