//go:build e2e

package e2e

import (
	"encoding/json"
	"path/filepath"
	"strings"
	"testing"

	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/pkg/idgen"
)

// nextUUID draws a UUID from the default sequence.
func (c *cluster) nextUUID() (text string, info idgen.Info) {
	c.t.Helper()
	text = strings.TrimSpace(string(c.must(c.operate("id", "next"))))
	u, err := idgen.Parse(text)
	testenv.Must(c.t, err)
	info, err = idgen.DecodeV8(u)
	testenv.Must(c.t, err)
	return text, info
}

func (c *cluster) expectOrigin(args ...string) {
	c.t.Helper()
	var reply struct{ Origin struct{ Known bool } }
	out := c.must(c.operate(append([]string{"id", "inspect", "-o", "json"}, args...)...))
	if err := json.Unmarshal(out, &reply); err != nil || !reply.Origin.Known {
		c.t.Errorf("id inspect %s returned %s, want a known origin", args, out)
	}
}

// TestUpgradeKeepsSequenceIDs follows one sequence of 0.5.0 through a restore, a rollback and the finish.
// Only the restore changes its ID.
func TestUpgradeKeepsSequenceIDs(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	released := releaseOf("0.5.0").binary(t)
	current := buildHashing(t)
	source := newCluster(t, released, 1)
	source.start(source.Members...)
	_, first := source.nextUUID()
	backup := filepath.Join(dir, "backup.snap")
	source.must(source.operate("snapshot", "save", backup))

	var c *cluster
	var uuid string
	restored := first
	for try := 0; try < 2 && restored.SequenceID == first.SequenceID; try++ { // the base is 0 once in 2^20 runs
		data := filepath.Join(t.TempDir(), "restored")
		c = clusterIn(t, source.Profile, current, data)
		c.must(c.coordd("snapshot", "restore", backup, "--name", "n1", "--cluster", c.Members[0].Flag("--cluster"), "--data-dir", data))
		c.start(c.Members...)
		uuid, restored = c.nextUUID()
	}
	if restored.SequenceID == first.SequenceID || restored.Seq != first.Seq+1 {
		t.Fatalf("id next returned %+v after the restore of %+v, want the next number with a new sequence ID", restored, first)
	}

	want := restored
	expectNext := func(when string) {
		t.Helper()
		want.Seq++
		if _, got := c.nextUUID(); got != want {
			t.Errorf("id next returned %+v after %s, want %+v", got, when, want)
		}
		c.expectOrigin(uuid)
		c.expectOrigin("1", "--seq", "default")
	}
	restart := func(bin string) {
		c.Members[0].Terminate(t)
		c.use(bin)
		c.start(c.Members...)
	}
	restart(released)
	expectNext("the rollback")
	restart(current)
	c.must(c.operate("upgrade", "finish"))
	expectNext("the finish")
}

// TestEndToEndNewClustersGetOwnSequenceIDs sends the first request before a leader exists.
func TestEndToEndNewClustersGetOwnSequenceIDs(t *testing.T) {
	t.Parallel()
	for range 2 { // the base is 0 once in 2^20 runs
		c := newCluster(t, buildHashing(t), 3)
		for _, nd := range c.Members {
			testenv.Must(t, nd.LaunchBinary(c.bin))
		}
		var reply struct{ IDs []idgen.UUID }
		testenv.Eventually(t, "a NATS connection", func() bool {
			nc, err := connectOperator(c.Profile, c.NATSURLs())
			if err == nil {
				nc.Close()
			}
			return err == nil
		})
		c.request("coord.v1.default.id.next.first", "{}", &reply)
		info, err := idgen.DecodeV8(reply.IDs[0])
		testenv.Must(t, err)
		if info.SequenceID > 1 {
			return
		}
	}
	t.Error("the first sequence of two new clusters has the ID 1, want a random ID")
}
