//go:build integration

package daemon

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/coordd/coordd/pkg/raft/storage/badgerlog"
)

// TestWhatIsGivenUpDependsOnTheOthers damages the directory of one member of three. What to do about it depends on who else answers, and
// nothing makes another cluster of a member's data while a majority of the others is there.
func TestWhatIsGivenUpDependsOnTheOthers(t *testing.T) {
	t.Parallel()
	cfgs := staticConfigs(t, 3)
	nodes := runAll(t, cfgs)
	nodes[2].halt()
	whole := RecoverOptions{DataDir: cfgs[2].DataDir, AcceptLoss: true}
	var lives *MajorityAnswersError
	if _, err := RecoverMember(t.Context(), whole); !errors.As(err, &lives) || strings.Join(lives.Answering, " ") != "n1 n2" {
		t.Errorf("with a majority that answers: %v", err)
	}
	if err := os.Remove(filepath.Join(cfgs[2].DataDir, "badger", "MANIFEST")); err != nil {
		t.Fatal(err)
	}
	start := func(wants, never string) {
		t.Helper()
		err := run(t, cfgs[2]).end()
		var refused *badgerlog.RefusedError
		if !errors.As(err, &refused) || !strings.Contains(refused.Advice, wants) || strings.Contains(refused.Advice, never) {
			t.Errorf("refused with %v, which should say %q and not %q", err, wants, never)
		}
	}
	start("n1 and n2 answer and have its data: keep the directory aside, run `coordd member replace n3`", "recover")
	nodes[1].halt()
	start("n1 answers alone, which is no majority: bring them back first", "replace")
	nodes[0].halt()
	start("none of the others answers: bring them back first", "replace")
}

// TestAnotherMembersDirectory starts a member on a copy of another one's directory: nobody is to run that one twice.
func TestAnotherMembersDirectory(t *testing.T) {
	t.Parallel()
	cfgs := staticConfigs(t, 3)
	nodes := runAll(t, cfgs)
	nodes[1].halt()
	nodes[2].halt()
	wrong := cfgs[2]
	wrong.DataDir = cfgs[1].DataDir
	start := func(wants string) {
		t.Helper()
		err := run(t, wrong).end()
		var refused *badgerlog.RefusedError
		if !errors.As(err, &refused) || !errors.Is(err, badgerlog.ErrForeign) || !strings.HasPrefix(refused.Advice, wants) {
			t.Errorf("refused with %v, which should say %q", err, wants)
		}
	}
	start("the directory is well, and --peers has n2 at " + cfgs[1].Peers[1].Address + ": bring it there")
	image := t.TempDir()
	if err := os.CopyFS(image, os.DirFS(cfgs[1].DataDir)); err != nil {
		t.Fatal(err)
	}
	wrong.DataDir = image
	nodes[1] = run(t, cfgs[1])
	nodes[1].waitReady()
	start("n2 answers at " + cfgs[1].Peers[1].Address)
}
