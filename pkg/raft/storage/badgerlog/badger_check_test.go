package badgerlog

import (
	"errors"
	"os"
	"path/filepath"
	"runtime/debug"
	"strings"
	"testing"

	"github.com/dgraph-io/badger/v4"
	"github.com/hashicorp/go-hclog"

	"github.com/coordd/coordd/pkg/raft/storage/storagetest"
)

func TestOpenRejectsBadgerWithoutRequiredField(t *testing.T) {
	t.Parallel()
	opt := testOptions(t, filepath.Join(t.TempDir(), "new"))
	opt.checkBadger = func() badgerCheck { return checkFields(missingFields{close: []string{pathFlushes}}) }
	_, err := Open(opt)
	if err == nil || !strings.Contains(err.Error(), pathFlushes) || !strings.Contains(err.Error(), badgerRemedy) {
		t.Errorf("Open returned %v, want an error with the field and the remedy", err)
	}
	if _, err := os.Stat(opt.Dir); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("Stat of the data directory returned %v, want ErrNotExist", err)
	}
}

func TestOpenWarnsOnceAboutLimitedBadger(t *testing.T) {
	t.Parallel()
	var out strings.Builder
	opt := testOptions(t, t.TempDir())
	opt.Logger = hclog.New(&hclog.LoggerOptions{Level: hclog.Warn, Output: &out})
	opt.checkBadger = func() badgerCheck {
		check := checkFields(missingFields{valueSync: []string{pathNewestValue}})
		check.probe(filepath.Join(opt.Dir, "missing"))
		return check
	}
	l := mustOpen(t, opt)
	storagetest.Append(t, l, hs(1, 1, 0), storagetest.Entries(1, 3, 1, 500)...)
	must(t, l.Close())
	for _, want := range []string{"\n", pathNewestValue, "TMPDIR", badgerRemedy} {
		if strings.Count(out.String(), want) != 1 {
			t.Errorf("the log wrote %q, want one warning with %q", out.String(), want)
		}
	}
}

func TestProbeIsSkippedOnlyForTestedBadger(t *testing.T) {
	t.Parallel()
	links := func(m debug.Module) *debug.BuildInfo { return &debug.BuildInfo{Deps: []*debug.Module{&m}} }
	for name, c := range map[string]struct {
		info *debug.BuildInfo
		want bool
	}{
		"tested":         {links(debug.Module{Path: badgerModule, Version: testedBadger}), true},
		"newer":          {links(debug.Module{Path: badgerModule, Version: "v4.99.0"}), false},
		"replaced":       {links(debug.Module{Path: badgerModule, Version: testedBadger, Replace: &debug.Module{}}), false},
		"no information": {nil, false},
	} {
		if got := linksTestedBadger(c.info); got != c.want {
			t.Errorf("%s: linksTestedBadger returned %t, want %t", name, got, c.want)
		}
	}
}

func TestProbeDetectsLowerLimitAndUnknownFlushMessage(t *testing.T) {
	t.Parallel()
	opt := Options{MemTableBytes: minMemTableBytes}
	db, err := badger.Open(opt.badgerOptions(t.TempDir(), nil)) // no logger stops the retries
	must(t, err)
	if err := probeLimits(db, limitsFor(2*minMemTableBytes)); !errors.Is(err, badger.ErrTxnTooBig) {
		t.Errorf("probeLimits returned %v, want ErrTxnTooBig", err)
	}
	must(t, db.Update(func(txn *badger.Txn) error { return txn.Set([]byte("key"), nil) }))
	if err := probeFailedFlush(db, fieldsOf(db)); err == nil || !strings.Contains(err.Error(), flushFailed) {
		t.Errorf("probeFailedFlush returned %v, want an error with the missing message", err)
	}
}
