package badgerlog

import (
	"path/filepath"
	"strings"
	"testing"

	"github.com/dgraph-io/badger/v4"

	"github.com/coordd/coordd/pkg/raft/storage/ledger"
	"github.com/coordd/coordd/pkg/raft/storage/storagetest"
)

func TestUnknownManifestVersionIsReportedAsCorruption(t *testing.T) {
	t.Parallel()
	opt := made(t, storagetest.Entries(1, 3, 1, 10))
	flip(t, filepath.Join(opt.Dir, badgerDir, badger.ManifestFilename), 7)
	rejected := wantRejected(t, opt, ErrDamaged)
	if text := rejected.Error(); rejected.Advice != AdviceReplace || strings.Contains(text, "http") {
		t.Errorf("Open returned %q, want the remedy for corruption and no link", text)
	}

	// A newer version may have written the slot that is unreadable.
	flip(t, filepath.Join(opt.Dir, sidecarName), 10)
	text := wantRejected(t, opt, ledger.ErrNewer).Error()
	for _, want := range []string{"run the version that wrote", "the file is corrupt", "move the directory aside"} {
		if !strings.Contains(text, want) {
			t.Errorf("Open with one unreadable slot returned %q, want an error with %q", text, want)
		}
	}
}
