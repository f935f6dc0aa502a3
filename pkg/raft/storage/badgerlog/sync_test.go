//go:build integration

package badgerlog

import (
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/coordd/coordd/internal/test/testenv/synctrace"
	"github.com/coordd/coordd/pkg/raft/storage/ledger"
)

func TestRecreateWALSyncsLostWALBeforeReusingItsName(t *testing.T) {
	t.Parallel()
	got := synctrace.Run(t, func(dir string) {
		l := &Log{opt: Options{Dir: dir}}
		for range 2 { // only the second call finds a WAL
			if err := l.recreateWAL(&ledger.JournalFile{Foreign: true}); err != nil {
				t.Fatal(err)
			}
		}
	})
	want := []string{
		"sync journal.new", "rename journal", "sync .",
		"rename journal.lost", "sync .",
		"sync journal.new", "rename journal", "sync .",
	}
	if diff := cmp.Diff(want, got); diff != "" {
		t.Errorf("recreateWAL made other system calls (-want +got):\n%s", diff)
	}
}
