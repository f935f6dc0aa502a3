// Largevalue runs three members of the Raft library in one process, on disk and with mutual TLS.
// The program replicates a 50 MiB value through a leader failure, backs up, loses two members, and
// recovers twice: from the survivor and from the backup. See docs/internals/raft.md.
package main

import (
	"bytes"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"log"
	"math/rand/v2"
	"os"
	"os/signal"
	"path/filepath"
	"slices"
	"time"

	"github.com/coordd/coordd/pkg/raft"
	"github.com/coordd/coordd/pkg/raft/node"
	"github.com/coordd/coordd/pkg/raft/node/chunked"
)

const (
	valueBytes    = 50 << 20
	maxValueBytes = 51 << 20
	backoff       = 100 * time.Millisecond
)

func main() {
	dir, err := os.MkdirTemp("", "largevalue")
	if err != nil {
		log.Fatal(err)
	}
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt)
	err = run(ctx, dir, os.Stdout)
	stop()
	err = errors.Join(err, os.RemoveAll(dir))
	if err != nil {
		log.Fatal(err)
	}
}

func run(ctx context.Context, dir string, out io.Writer) (err error) {
	c, err := newCluster(filepath.Join(dir, "original"))
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, c.stop()) }()
	for _, m := range c {
		if err := m.start([]raft.Member{c[0].Member, c[1].Member, c[2].Member}, nil); err != nil {
			return err
		}
	}
	if err := c.awaitReady(ctx); err != nil {
		return err
	}

	rejection := c[0].store(ctx, maxValueBytes+1)
	if !errors.Is(rejection, raft.ErrTooLarge) {
		return fmt.Errorf("a value past the limit returned %v, want raft.ErrTooLarge", rejection)
	}
	if err := c.verify(ctx, 0); err != nil {
		return err
	}
	fmt.Fprintln(out, "all members run after the rejection:", rejection)

	rest, err := c.loseLeaderDuringValue(ctx)
	if err != nil {
		return err
	}
	fmt.Fprintln(out, "the leader failed halfway, and no member applied the value")

	survivor := rest[0]
	if err := survivor.store(ctx, valueBytes); err != nil {
		return err
	}
	if err := rest.verify(ctx, valueBytes); err != nil {
		return err
	}
	fmt.Fprintln(out, "the retry replicated 50 MiB")

	backup := filepath.Join(dir, "backup")
	if err := survivor.backUp(ctx, backup); err != nil {
		return err
	}
	if err := rest[1].destroy(ctx); err != nil {
		return err
	}
	fmt.Fprintln(out, "a second member failed after the backup")

	if err := survivor.node.Stop(ctx); err != nil {
		return err
	}
	if err := recoverSurvivor(ctx, survivor, filepath.Join(dir, "recovered")); err != nil {
		return err
	}
	fmt.Fprintln(out, "three members recovered the value from the survivor")

	if err := restoreBackup(ctx, backup, filepath.Join(dir, "restored")); err != nil {
		return err
	}
	fmt.Fprintln(out, "three members restored the value from the backup")
	return nil
}

// openValue returns the same incompressible bytes on every call, as a file would.
func openValue(size int64) io.Reader { return io.LimitReader(rand.NewChaCha8([32]byte{}), size) }

// store replicates a value, and retries from the start. A register with one writer can also retry
// an unknown outcome; other state machines need a sequence number in the value.
func (m *member) store(ctx context.Context, size int64) error {
	for {
		_, err := m.machine.Propose(ctx, m.node, openValue(size))
		notApplied := errors.Is(err, chunked.ErrInterrupted) || errors.Is(err, raft.ErrBusy)
		retry := notApplied || errors.Is(err, raft.ErrLeadershipLost)
		if !retry || ctx.Err() != nil {
			return err
		}
		time.Sleep(backoff)
	}
}

// load returns the latest value, and retries during an election.
func (m *member) load(ctx context.Context) ([]byte, error) {
	for {
		_, err := m.node.Read(ctx, node.Linearizable)
		if err == nil {
			return m.state.get(), nil
		}
		if ctx.Err() != nil || m.node.Err() != nil {
			return nil, err
		}
		time.Sleep(backoff)
	}
}

// verify checks that every member has the value of the given size.
func (c cluster) verify(ctx context.Context, size int64) error {
	want := sha256.New()
	if _, err := io.Copy(want, openValue(size)); err != nil {
		return err
	}
	for _, m := range c {
		value, err := m.load(ctx)
		if err != nil {
			return err
		}
		if got := sha256.Sum256(value); !bytes.Equal(got[:], want.Sum(nil)) {
			return fmt.Errorf("member %s has a value with hash %x, want %x", m.Name, got, want.Sum(nil))
		}
	}
	return nil
}

// loseLeaderDuringValue destroys the leader when a follower has read half of a value, and returns
// the remaining members.
func (c cluster) loseLeaderDuringValue(ctx context.Context) (cluster, error) {
	for {
		i, err := c.awaitLeader(ctx)
		if err != nil {
			return nil, err
		}
		leader := c[i]
		rest := slices.Concat(c[:i], c[i+1:])
		value := openValue(valueBytes)
		failure := trigger(func() error {
			if leader.node.LeadershipContext().Err() != nil {
				return chunked.ErrInterrupted
			}
			return leader.destroy(ctx)
		})
		source := io.MultiReader(io.LimitReader(value, valueBytes/2), failure, value)
		_, err = rest[0].machine.Propose(ctx, rest[0].node, source)
		if !errors.Is(err, chunked.ErrInterrupted) {
			return nil, fmt.Errorf("the interrupted value returned %v, want chunked.ErrInterrupted", err)
		}
		if leader.node.Err() != nil { // otherwise, an unplanned election interrupted the value
			return rest, rest.verify(ctx, 0)
		}
	}
}

// trigger is an empty reader that runs a function.
type trigger func() error

func (f trigger) Read([]byte) (int, error) {
	if err := f(); err != nil {
		return 0, err
	}
	return 0, io.EOF
}
