//go:build e2e

package e2e

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/daemon/datadir"
	"github.com/coordd/coordd/internal/test/e2e/proxy"
	"github.com/coordd/coordd/internal/test/testenv"
)

// TestUpgradeResumesSnapshotTransfer interrupts a snapshot transfer from a 0.3.0 leader, and lets a
// new leader complete the transfer. The two snapshots have the same index but different bytes,
// because the reply cache contains error texts.
func TestUpgradeResumesSnapshotTransfer(t *testing.T) {
	t.Parallel()
	released := releaseOf("0.3.0").binary(t)
	current := buildHashing(t)
	for _, tc := range []struct {
		name       string
		receiver   string // binary
		equalSize  bool
		restartLog string // the receiver's message when the checksum fails
	}{
		{"new receiver, different size", current, false, ""},
		{"new receiver, equal size", current, true, "partial snapshot does not match the leader's; restarting transfer"},
		{"0.3.0 receiver, different size", released, false, ""},
		{"0.3.0 receiver, equal size", released, true, "corrupt snapshot; restarting transfer"},
	} {
		t.Run(tc.name, func(t *testing.T) {
			c := newCluster(t, current, 3)
			c.Configure(testenv.ChartTimeouts...)
			oldSender := c.Members[0]
			newSender := c.Members[1]
			receiver := c.Members[2]
			c.killOnPartialSnapshot(receiver)
			testenv.Must(t, errors.Join(oldSender.LaunchBinary(released), newSender.LaunchBinary(current), receiver.LaunchBinary(tc.receiver)))
			c.waitReady(c.Members...)

			// A leader retains entries for a follower that recently responded. The next leader does not.
			receiver.Terminate(t)
			c.lead(newSender)
			c.lead(oldSender)
			c.fillReplyCache()
			name := c.compactAtSameIndex(oldSender, newSender)
			oldBytes := c.must(os.ReadFile(snapshotPath(oldSender, name)))
			newBytes := c.must(os.ReadFile(snapshotPath(newSender, name)))
			if len(oldBytes) == len(newBytes) {
				t.Fatalf("both snapshots have %d bytes, want different sizes", len(oldBytes))
			}

			// One sender runs at a time, and the receiver's log is too short to win an election.
			newSender.Kill()
			testenv.Must(t, receiver.LaunchBinary(tc.receiver))
			testenv.Eventually(t, "the transfer to be interrupted", func() bool { return receiver.PID() == 0 })
			oldSender.Kill()
			partPath := func(size int) string {
				return snapshotPath(receiver, fmt.Sprintf("%s-%d.part", strings.TrimSuffix(name, ".snap"), size))
			}
			part := c.must(os.ReadFile(partPath(len(oldBytes))))
			if len(part) >= len(oldBytes) || !bytes.HasPrefix(oldBytes, part) || bytes.HasPrefix(newBytes, part) {
				t.Fatalf("transfer left %d of %d bytes, want a proper prefix of only the 0.3.0 snapshot", len(part), len(oldBytes))
			}
			t.Logf("interrupted %s at %d of %d bytes; the new snapshot has %d", name, len(part), len(oldBytes), len(newBytes))
			if tc.equalSize {
				// Only the file name records the size that the first sender announced.
				testenv.Must(t, os.Rename(partPath(len(oldBytes)), partPath(len(newBytes))))
			}

			testenv.Must(t, errors.Join(newSender.LaunchBinary(current), receiver.LaunchBinary(tc.receiver)))
			c.waitReady(newSender, receiver)
			if got := c.must(os.ReadFile(snapshotPath(receiver, name))); !bytes.Equal(got, newBytes) {
				t.Errorf("received snapshot (%d bytes) differs from the new leader's (%d bytes)", len(got), len(newBytes))
			}
			if size := partialSnapshotBytes(receiver); size > 0 {
				t.Errorf("completed transfer left %d bytes in partial files, want 0", size)
			}
			c.lead(receiver)
			restarts := 0
			for line := range strings.Lines(receiver.Output() + newSender.Output()) {
				if tc.equalSize && strings.Contains(line, tc.restartLog) {
					restarts++
				} else if strings.Contains(line, "corrupt") {
					t.Errorf("transfer logged %q, want no report of corruption", line)
				}
			}
			if tc.equalSize && restarts != 1 {
				t.Errorf("receiver logged %q %d times, want once", tc.restartLog, restarts)
			}
			if tc.receiver == current && tc.equalSize {
				// The error texts in the snapshot of 0.3.0 are no divergence.
				c.start(oldSender)
				c.expectReplicas("agrees", c.Members...)
			}
			newSender.Terminate(t)
			receiver.Terminate(t)
		})
	}
}

// killOnPartialSnapshot routes all peer traffic through proxies, which kill the receiver the first
// time that it has stored two blocks of a snapshot. The proxies check before they forward any
// data, so the transfer cannot outrun the check.
func (c *cluster) killOnPartialSnapshot(receiver *node) {
	kill := sync.OnceFunc(receiver.Kill)
	tap := func(string, bool, []byte) {
		if receiver.PID() != 0 && partialSnapshotBytes(receiver) > 128<<10 {
			kill()
		}
	}
	var peers []string
	for i, listen := range testenv.Addresses(c.t, len(c.Members)) {
		p, err := proxy.Start(proxy.Config{Listen: listen, Target: c.Members[i].Peer, Tap: tap})
		testenv.Must(c.t, err)
		c.t.Cleanup(func() { closed(c.t, p.Close) })
		peers = append(peers, c.Members[i].Name+"="+c.Profile.Address(listen))
		c.Members[i].Unset("--peers")
	}
	c.Configure("--peers", strings.Join(peers, ","))
}

// fillReplyCache stores unacknowledged errors in the reply cache. The requests write more than the
// 16 MiB of log that a compaction retains.
func (c *cluster) fillReplyCache() {
	const sessions, requests = 64, 170
	value := strings.Repeat("A", 2800)
	nc, err := connectOperator(c.Profile, c.NATSURLs())
	testenv.Must(c.t, err)
	defer nc.Close()
	errs := make([]error, sessions)
	var wg sync.WaitGroup
	for i := range sessions {
		wg.Go(func() {
			var s struct{ Session, Secret string }
			errs[i] = testenv.Poll("a session", func() error {
				msg, err := nc.Request("coord.v1.default.session.open", []byte(`{"ttl":"3600s"}`), 5*time.Second)
				if err != nil {
					return err
				}
				if got := msg.Header.Get("Nats-Service-Error"); got != "" {
					return errors.New(got)
				}
				return json.Unmarshal(msg.Data, &s)
			})
			for seq := 1; seq <= requests && errs[i] == nil; seq++ {
				body := fmt.Appendf(nil, `{"session":%q,"secret":%q,"seq":%d,"ack":1,"fence":1,"value":%q}`,
					s.Session, s.Secret, seq, value)
				errs[i] = testenv.Poll("a rejected proclamation", func() error {
					msg, err := nc.Request("coord.v1.default.election.proclaim.vacant", body, 5*time.Second)
					if err == nil && !strings.HasPrefix(msg.Header.Get("Nats-Service-Error"), coorddv1.CodeNotHeld) {
						return fmt.Errorf("proclaim returned %s, want %s", msg.Data, coorddv1.CodeNotHeld)
					}
					return err
				})
			}
		})
	}
	wg.Wait()
	testenv.Must(c.t, errors.Join(errs...))
}

// compactAtSameIndex compacts the logs of two nodes, and returns the file name of their snapshots.
// An election or a tick between the two requests causes a retry.
func (c *cluster) compactAtSameIndex(a, b *node) (name string) {
	compact := func(nd *node) string {
		var reply struct {
			Logs [1]struct {
				Index string `json:"snapshot_index"`
			}
		}
		c.request("coord.admin.v1.snapshot.compact", fmt.Sprintf(`{"member":%q}`, nd.Name), &reply)
		return reply.Logs[0].Index
	}
	var index string
	testenv.Eventually(c.t, "two snapshots at the same index", func() bool {
		index = compact(a)
		return compact(b) == index
	})
	files, err := filepath.Glob(snapshotPath(a, "*-"+index+".snap"))
	if err != nil || len(files) != 1 {
		c.t.Fatalf("list snapshots at index %s: got %q and error %v, want one file", index, files, err)
	}
	return filepath.Base(files[0])
}

func snapshotPath(nd *node, name string) string {
	return filepath.Join(nd.DataDir, datadir.SnapshotsDir, name)
}

// partialSnapshotBytes returns the total size of the node's partially received snapshots.
func partialSnapshotBytes(nd *node) (size int64) {
	files, _ := filepath.Glob(snapshotPath(nd, "*.part")) // the pattern is valid
	for _, file := range files {
		if info, err := os.Stat(file); err == nil {
			size += info.Size()
		}
	}
	return size
}
