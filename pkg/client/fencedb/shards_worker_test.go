//go:build linux

package fencedb

import (
	"context"
	"database/sql"
	"encoding/json"
	"errors"
	"log"
	"math/rand/v2"
	"os"
	"os/signal"
	"sync"
	"syscall"
	"time"

	"github.com/hashicorp/go-hclog"
	"golang.org/x/sys/unix"

	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/pkg/client"
	"github.com/coordd/coordd/pkg/client/fence"
)

const (
	shardGroup = "orders"
	shardCount = 256
	shardTTL   = 5 * time.Second

	sampleInterval = 20 * time.Millisecond
	writeInterval  = 4 * time.Second // the mean for one shard
)

// shardSchema orders each shard's writes by a counter. The counter's row lock makes that the commit
// order, whether or not fencing works. A shard in shard_poison makes its function panic.
const shardSchema = `
	CREATE TABLE shard_counters (shard INT PRIMARY KEY, writes INT NOT NULL);
	CREATE TABLE shard_poison (shard INT PRIMARY KEY);
	CREATE TABLE shard_writes (shard INT, n INT, fence BIGINT NOT NULL, PRIMARY KEY (shard, n))`

const shardInsert = `
	WITH counter AS (
		INSERT INTO shard_counters AS c VALUES ($1, 1)
		ON CONFLICT (shard) DO UPDATE SET writes = c.writes + 1 RETURNING shard, writes)
	INSERT INTO shard_writes SELECT shard, writes, $2 FROM counter`

// machineTime reads a clock that all processes share. Go's monotonic readings are relative to the
// start of each process.
func machineTime() time.Duration {
	var ts unix.Timespec
	must(0, unix.ClockGettime(unix.CLOCK_MONOTONIC, &ts))
	return time.Duration(ts.Nano())
}

// The kinds of shardEvent.
const (
	eventOwned     = "owned"     // the worker owned the shard at At
	eventSample    = "sample"    // the worker still owned, at At, all shards that have not ended
	eventEnded     = "ended"     // later samples exclude the shard
	eventCommitted = "committed" // a write committed
	eventRejected  = "rejected"  // the database rejected a write because it has seen a higher token
)

// shardEvent is a line of a worker's standard output.
type shardEvent struct {
	Kind  string
	At    time.Duration `json:",omitempty"`
	Shard int           `json:",omitempty"`
	Fence uint64        `json:",omitempty"`
}

// hostFault is a defect that affects all shards of one worker.
type hostFault string

const (
	hostHealthy          hostFault = ""
	hostBroken           hostFault = "broken"           // every call fails
	hostCrashesAtStartup hostFault = "crash-at-startup" // exits crashDelay after it has connected
	hostCrashesAtWork    hostFault = "crash-at-work"    // exits crashDelay after its first shard has started
)

const (
	crashDelay = time.Second
	crashCode  = 42
	panicValue = "malformed record"
)

func scheduleCrash() { time.AfterFunc(crashDelay, func() { os.Exit(crashCode) }) }

// shardJob is the task of a worker process.
type shardJob struct {
	Name, URLs, DSN string
	Profile         *testenv.Profile
	Fault           hostFault
}

// shardWorker is the state of a worker process.
type shardWorker struct {
	db    *sql.DB
	fault hostFault

	mu    sync.Mutex
	out   *json.Encoder
	owned map[shardToken]func() bool // each function reports whether the worker still owns the shard
}

// runShardWorker is the main function of a worker process, which runs until SIGTERM.
func runShardWorker(text string) {
	var j shardJob
	must(0, json.Unmarshal([]byte(text), &j))
	log.SetFlags(log.Lmicroseconds)
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM)
	defer stop()

	w := &shardWorker{db: must(sql.Open("pgx", j.DSN)), out: json.NewEncoder(os.Stdout), owned: map[shardToken]func() bool{}}
	w.fault = j.Fault
	defer w.db.Close()
	w.db.SetMaxOpenConns(2)
	go func() {
		for range time.Tick(sampleInterval) {
			w.sample()
		}
	}()

	c := must(client.Connect(ctx, j.URLs, login(j.Profile, j.Profile.App), client.WithTTL(shardTTL), client.WithLogger(hclog.Default())))
	defer c.Close()
	// A crash loop does the most harm under the default name, which differs for each process.
	var opts []client.ShardOption
	switch j.Fault {
	case hostHealthy, hostBroken:
		opts = append(opts, client.ShardWorker(j.Name))
	case hostCrashesAtStartup:
		scheduleCrash()
	}
	if err := c.Shards(shardGroup, shardCount, opts...).Run(ctx, w.serve); !errors.Is(err, context.Canceled) {
		log.Fatalf("Run returned %v", err)
	}
}

// serve writes to a shard periodically, and once more when ctx ends. After a pause, that last write
// is stale.
func (w *shardWorker) serve(ctx context.Context, shard int, lock *client.Lock) error {
	id := shardToken{shard, lock.Fence()}
	// During a handover ctx has ended, but the worker owns the shard until serve returns.
	w.begin(id, func() bool { return ctx.Err() == nil || lock.Context().Err() == nil })
	defer w.end(id)
	switch w.fault {
	case hostBroken:
		return errors.New("the data volume is not mounted")
	case hostCrashesAtWork:
		scheduleCrash()
	}
	for ctx.Err() == nil {
		w.write(lock.Name(), id)
		if shard == panickingShard && w.isPoisoned(shard) {
			panic(panicValue)
		}
		select {
		case <-ctx.Done():
		case <-time.After(rand.N(2 * writeInterval)):
		}
	}
	w.write(lock.Name(), id)
	return nil
}

func (w *shardWorker) isPoisoned(shard int) (poisoned bool) {
	mustSucceed("a read", func() error {
		return w.db.QueryRow("SELECT count(*) > 0 FROM shard_poison WHERE shard = $1", shard).Scan(&poisoned)
	})
	return poisoned
}

// mustSucceed retries an operation, and exits after a timeout. Run would recover a panic.
func mustSucceed(what string, operation func() error) {
	if err := testenv.Poll(what, operation); err != nil {
		log.Fatal(err)
	}
}

// write retries until the write commits or is rejected. It passes the token without its lease, so
// that only the database can reject the write.
func (w *shardWorker) write(name string, id shardToken) {
	// The server must abort a paused worker's transaction before the next owner needs the row.
	dialect := Postgres.WithIdleTimeout(shardTTL / 2)
	kind := eventCommitted
	mustSucceed("a write", func() error {
		err := Tx(context.Background(), w.db, dialect, Named(name, fence.Exclusive(id.fence)), func(tx *sql.Tx) error {
			_, err := tx.Exec(shardInsert, id.shard, int64(id.fence))
			return err
		})
		if _, stale := errors.AsType[*fence.StaleError](err); stale {
			kind = eventRejected
			return nil
		}
		if err != nil {
			log.Printf("retrying the write to shard %d: %v", id.shard, err)
		}
		return err
	})
	w.mu.Lock()
	defer w.mu.Unlock()
	w.reportLocked(kind, 0, id)
}

// begin and sample read the clock before they check a context. A pause between the two steps can
// then only shorten the reported ownership, so an overlap is never an artifact of the test.
func (w *shardWorker) begin(id shardToken, owns func() bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if now := machineTime(); owns() {
		w.owned[id] = owns
		w.reportLocked(eventOwned, now, id)
	}
}

func (w *shardWorker) sample() {
	w.mu.Lock()
	defer w.mu.Unlock()
	now := machineTime()
	for id, owns := range w.owned {
		if !owns() {
			delete(w.owned, id)
			w.reportLocked(eventEnded, 0, id)
		}
	}
	w.reportLocked(eventSample, now, shardToken{})
}

// end samples a last time, because a handover can be shorter than the sample interval.
func (w *shardWorker) end(id shardToken) {
	w.sample()
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.owned[id] != nil {
		delete(w.owned, id)
		w.reportLocked(eventEnded, 0, id)
	}
}

func (w *shardWorker) reportLocked(kind string, at time.Duration, id shardToken) {
	must(0, w.out.Encode(shardEvent{kind, at, id.shard, id.fence}))
}
