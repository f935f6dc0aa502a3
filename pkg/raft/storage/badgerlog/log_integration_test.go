//go:build integration

package badgerlog

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"pgregory.net/rapid"

	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/internal/test/testenv/crash"
	"github.com/coordd/coordd/pkg/raft/storage/ledger"
	"github.com/coordd/coordd/pkg/raft/storage/storagetest"
)

// TestLogMatchesModel compares the log with a model under random batches, restarts and crashes.
func TestLogMatchesModel(t *testing.T) {
	t.Parallel()
	againstModel(t, func(property func(*rapid.T)) { rapid.Check(t, property) })
}

// TestCorruptionByFlippedBytes corrupts one byte at a time at many offsets of every Badger file.
func TestCorruptionByFlippedBytes(t *testing.T) {
	t.Parallel()
	flipBytes(t, 1)
}

// TestEveryDamageOfEveryFile applies each kind of damage to each file of a killed and a closed log.
func TestEveryDamageOfEveryFile(t *testing.T) {
	t.Parallel()
	killed, es := acknowledged(t)
	closed := killed.in(crash.Image(t, killed.Dir))
	must(t, mustOpen(t, closed).Close())
	foreign, _ := acknowledged(t)
	for state, opt := range map[string]Options{"killed": killed, "closed": closed} {
		names := append(globFiles(t, opt.Dir, "[a-zA-Z]*"), globFiles(t, opt.Dir, badgerDir+"/*")...)
		names = slices.DeleteFunc(names, func(path string) bool { return filepath.Base(path) == badgerDir })
		for i := range names {
			names[i] = strings.TrimPrefix(names[i], opt.Dir+"/")
		}
		for _, name := range names {
			for kind, harm := range damages(name, names, foreign.Dir) {
				t.Run(state+"/"+name+"/"+kind, func(t *testing.T) {
					opt := opt.in(crash.Image(t, opt.Dir))
					harm(t, opt.Dir)
					before := crash.Read(t, opt.Dir)
					if wantNoSilentLoss(t, opt, es, kind) == "recovering" {
						wantRepairCopy(t, opt.Dir, before)
					}
				})
			}
		}
	}
}

// damages returns the ways to damage the file name of a directory.
func damages(name string, names []string, foreignDir string) map[string]func(*testing.T, string) {
	rewritten := func(change func(data []byte, used int) []byte) func(*testing.T, string) {
		return func(t *testing.T, dir string) {
			path := filepath.Join(dir, name)
			data, err := os.ReadFile(path)
			must(t, err)
			if len(data) > 0 {
				must(t, os.WriteFile(path, change(data, len(bytes.TrimRight(data, "\x00"))), 0o600))
			}
		}
	}
	all := map[string]func(*testing.T, string){
		"deleted":        func(t *testing.T, dir string) { must(t, os.Remove(filepath.Join(dir, name))) },
		"empty":          rewritten(func([]byte, int) []byte { return nil }),
		"torn":           rewritten(func(b []byte, used int) []byte { return b[:used/2] }),
		"last byte lost": rewritten(func(b []byte, used int) []byte { return b[:max(used-1, 0)] }),
		"flipped header": rewritten(func(b []byte, _ int) []byte { b[0] ^= 1; return b }),
		"flipped bit":    rewritten(func(b []byte, used int) []byte { b[used/3] ^= 1; return b }),
		"zeroed page":    rewritten(func(b []byte, used int) []byte { clear(page(b, used/2)); return b }),
		"page of all ones": rewritten(func(b []byte, used int) []byte {
			copy(page(b, used/2), bytes.Repeat([]byte{0xff}, ledger.BlockBytes))
			return b
		}),
	}
	if _, err := os.Stat(filepath.Join(foreignDir, name)); err == nil {
		all["foreign"] = func(t *testing.T, dir string) {
			must(t, copyFile(filepath.Join(dir, name), filepath.Join(foreignDir, name)))
		}
	}
	for _, other := range names {
		if other > name && filepath.Dir(other) == filepath.Dir(name) {
			all["swapped with "+filepath.Base(other)] = func(t *testing.T, dir string) {
				a, b := filepath.Join(dir, name), filepath.Join(dir, other)
				must(t, errors.Join(os.Rename(a, a+".swap"), os.Rename(b, a), os.Rename(a+".swap", b)))
			}
		}
	}
	return all
}

// page returns the block of b that contains offset.
func page(b []byte, offset int) []byte {
	b = b[offset-offset%ledger.BlockBytes:]
	return b[:min(len(b), ledger.BlockBytes)]
}

// An idle log reclaims the space of compacted entries.
func TestCompactionReclaimsSpace(t *testing.T) {
	t.Parallel()
	l := mustOpen(t, testOptions(t, t.TempDir()))
	const n = 60_000
	storagetest.Append(t, l, hs(1, 1, n), storagetest.Entries(1, n, 1, 150)...)
	full := diskUse(t, l)
	storagetest.Compact(t, l, n-10)
	testenv.Eventually(t, "the space comes back", func() bool { return diskUse(t, l) < full/2 })
	storagetest.WantBehind(t, l, n-10, storagetest.Entries(n-9, n, 1, 150))
}
