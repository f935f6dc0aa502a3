package badgerlog

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/google/go-cmp/cmp"
	"github.com/google/go-cmp/cmp/cmpopts"

	"github.com/coordd/coordd/internal/test/testenv/crash"
	"github.com/coordd/coordd/pkg/raft/storage"
	"github.com/coordd/coordd/pkg/raft/storage/storagetest"
)

func TestOpenReadOnlyMatchesOpen(t *testing.T) {
	t.Parallel()
	killed, _ := acknowledged(t)
	compacted, _ := based(t)
	broken, _ := based(t)
	lose(t, broken.Dir, entryKey(35))
	withoutWAL := killed.in(crash.Image(t, killed.Dir))
	must(t, os.Remove(filepath.Join(withoutWAL.Dir, walName)))
	withoutWAL.AcceptLoss = true
	for name, opt := range map[string]Options{
		"killed": killed, "compacted": compacted, "broken": broken, "without WAL": withoutWAL,
	} {
		t.Run(name, func(t *testing.T) {
			before := crash.Read(t, opt.Dir)
			log, err := OpenReadOnly(opt)
			must(t, err)
			state := log.State()
			entries, err := log.Entries(state.First, state.Last+1, 1<<30)
			must(t, err)
			end, err := log.Position(state.Last)
			must(t, err)
			wantRejected(t, opt, ErrInUse)
			if err := log.Append(storage.Batch{HardState: hs(9, 0, 0), TruncateAfter: state.Last}); err == nil {
				t.Error("Append returned nil, want an error")
			}
			must(t, errors.Join(log.Close(), log.Close()))
			if changed := before.Changes(crash.Read(t, opt.Dir)); len(changed) > 0 {
				t.Errorf("OpenReadOnly changed the files %v, want no change", changed)
			}

			l := mustOpen(t, opt)
			if diff := cmp.Diff(l.State(), state, cmpopts.IgnoreFields(state, "MaxEntryBytes")); diff != "" {
				t.Errorf("State (-Open +OpenReadOnly):\n%s", diff)
			}
			storagetest.WantBehind(t, l, state.Base.Last, entries)
			if want, err := l.Position(state.Last); end != want {
				t.Errorf("Position returned %+v, want %+v (%v)", end, want, err)
			}
		})
	}
}

func TestOpenReadOnlyCreatesNoDirectory(t *testing.T) {
	t.Parallel()
	opt := testOptions(t, t.TempDir())
	if _, err := OpenReadOnly(opt); !errors.Is(err, ErrNoDirectory) {
		t.Errorf("OpenReadOnly returned %v, want ErrNoDirectory", err)
	}
	if files, err := os.ReadDir(opt.Dir); len(files) > 0 || err != nil {
		t.Errorf("OpenReadOnly created %v (%v), want no file", files, err)
	}
}
