package badgerview

import (
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"path/filepath"
	"slices"

	"github.com/dgraph-io/badger/v4"
	"github.com/dgraph-io/badger/v4/table"
	"github.com/dgraph-io/badger/v4/y"
)

// manifest is the list of a database's tables.
type manifest struct {
	header [8]byte // magic text and versions
	tables map[uint64]badger.TableManifest
}

func readManifest(opt badger.Options) (*manifest, error) {
	f, err := os.Open(filepath.Join(opt.Dir, badger.ManifestFilename))
	if err != nil {
		return nil, err
	}
	defer f.Close()
	replayed, _, err := badger.ReplayManifestFile(f, opt.ExternalMagicVersion, opt)
	if err != nil {
		return nil, fmt.Errorf("failed to read %s: %w", badger.ManifestFilename, err)
	}
	m := &manifest{tables: replayed.Tables}
	_, err = f.ReadAt(m.header[:], 0)
	return m, err
}

// newest returns the highest ID. The manifest must list a table.
func (m *manifest) newest() uint64 { return slices.Max(slices.Collect(maps.Keys(m.tables))) }

var errEmptyTable = errors.New("file is empty")

// loadTables verifies and maps the tables that the manifest lists.
func (v *View) loadTables(opt badger.Options) error {
	m, err := readManifest(opt)
	if errors.Is(err, os.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	levels := map[uint8][]*table.Table{}
	for _, id := range slices.Sorted(maps.Keys(m.tables)) {
		t, err := v.openTable(id)
		if err != nil {
			err = fmt.Errorf("table %s: %w", table.IDToFilename(id), err)
			// Badger truncates a file before deleting it.
			deleted := errors.Is(err, os.ErrNotExist) || errors.Is(err, errEmptyTable)
			if !deleted || id != m.newest() {
				return err
			}
			v.Unflushed = id
			v.UnflushedErr = err
			continue
		}
		level := m.tables[id].Level
		levels[level] = append(levels[level], t)
		v.sources = append(v.sources, func() y.Iterator { return t.NewIterator(0) })
	}
	v.levelZero = levels[0]
	delete(levels, 0) // its tables may overlap
	for _, tables := range levels {
		if err := checkDisjoint(tables); err != nil {
			return err
		}
	}
	return nil
}

// TablesBelow returns the IDs of the level 0 tables that are smaller than the given size.
func (v *View) TablesBelow(bytes int64) (ids []uint64) {
	for _, t := range v.levelZero {
		if t.Size() < bytes {
			ids = append(ids, t.ID())
		}
	}
	return ids
}

// openTable maps the file itself, because Badger's OpenTable silently unmaps an invalid file, and
// deletes a valid one with its last reference.
func (v *View) openTable(id uint64) (_ *table.Table, err error) {
	defer recoverAsError(&err)
	f, err := os.Open(table.NewFilename(id, v.dir))
	if err != nil {
		return nil, err
	}
	defer f.Close()
	size, err := io.Copy(io.Discard, f) // a bad block would be a signal in the mapping
	if err != nil {
		return nil, err
	}
	if size == 0 {
		return nil, errEmptyTable
	}
	data, err := v.mapFile(f, size)
	if err != nil {
		return nil, err
	}
	t, err := table.OpenInMemoryTable(data, id, &table.Options{BlockSize: 4 << 10})
	if err != nil {
		return nil, err
	}
	return t, t.VerifyChecksum()
}

// checkDisjoint verifies that no two tables of a level cover the same key.
func checkDisjoint(tables []*table.Table) error {
	slices.SortFunc(tables, func(a, b *table.Table) int { return y.CompareKeys(a.Smallest(), b.Smallest()) })
	for i, t := range tables[1:] {
		if y.CompareKeys(tables[i].Biggest(), t.Smallest()) >= 0 {
			return fmt.Errorf("tables %s and %s overlap", table.IDToFilename(tables[i].ID()), table.IDToFilename(t.ID()))
		}
	}
	return nil
}
