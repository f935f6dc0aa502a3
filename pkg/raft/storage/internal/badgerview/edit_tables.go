package badgerview

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"maps"
	"os"
	"path/filepath"
	"slices"

	"github.com/dgraph-io/badger/v4"
	"github.com/dgraph-io/badger/v4/pb"
	"github.com/dgraph-io/badger/v4/table"
	"github.com/dgraph-io/badger/v4/y"
	"google.golang.org/protobuf/proto"

	"github.com/coordd/coordd/internal/base/files"
)

// DeleteTables removes tables from a closed database. Replacing the manifest is the atomic step.
// After a crash, badger.Open deletes the files that the manifest does not list.
func DeleteTables(opt badger.Options, ids []uint64) error {
	if len(ids) == 0 {
		return nil
	}
	m, err := readManifest(opt)
	if err != nil {
		return err
	}
	return m.writeWithout(opt, ids)
}

// MergeTables replaces level 0 tables of a closed database with one table that has all their
// versions. It is atomic as DeleteTables is, and holds the new table in memory.
func MergeTables(opt badger.Options, ids []uint64) (err error) {
	m, err := readManifest(opt)
	if err != nil {
		return err
	}
	v := &View{dir: opt.Dir}
	defer func() { err = errors.Join(err, v.Close()) }()
	var inputs []y.Iterator
	for _, id := range ids {
		t, err := v.openTable(id)
		if err != nil {
			return err
		}
		inputs = append(inputs, t.NewIterator(0))
	}
	builder := table.NewTableBuilder(table.Options{BlockSize: opt.BlockSize})
	defer builder.Close()
	it := table.NewMergeIterator(inputs, false)
	for it.Rewind(); it.Valid(); it.Next() {
		builder.Add(it.Key(), it.Value(), 0)
	}
	if err := it.Close(); err != nil {
		return err
	}
	merged := m.newest() + 1
	err = files.Replace(table.NewFilename(merged, opt.Dir), func(f *os.File) error {
		_, err := f.Write(builder.Finish())
		return err
	})
	if err != nil {
		return err
	}
	if _, err := v.openTable(merged); err != nil {
		return fmt.Errorf("failed to verify the merged table: %w", err)
	}
	m.tables[merged] = badger.TableManifest{}
	return m.writeWithout(opt, ids)
}

// writeWithout replaces the manifest, and then deletes the tables that it no longer lists.
func (m *manifest) writeWithout(opt badger.Options, ids []uint64) error {
	for _, id := range ids {
		delete(m.tables, id)
	}
	err := files.Replace(filepath.Join(opt.Dir, badger.ManifestFilename), func(f *os.File) error { return m.write(f, opt) })
	if err != nil {
		return fmt.Errorf("failed to replace %s: %w", badger.ManifestFilename, err)
	}
	for _, id := range ids {
		if err := os.Remove(table.NewFilename(id, opt.Dir)); err != nil && !errors.Is(err, os.ErrNotExist) {
			return err
		}
	}
	return nil
}

// write fills an empty file, and verifies that the linked version of Badger reads the same tables.
func (m *manifest) write(f *os.File, opt badger.Options) error {
	data := slices.Clone(m.header[:])
	for _, id := range slices.Sorted(maps.Keys(m.tables)) {
		change := &pb.ManifestChange{Id: id, Op: pb.ManifestChange_CREATE, Level: uint32(m.tables[id].Level)}
		record, err := proto.Marshal(&pb.ManifestChangeSet{Changes: []*pb.ManifestChange{change}})
		if err != nil {
			return err
		}
		data = binary.BigEndian.AppendUint32(data, uint32(len(record)))
		data = binary.BigEndian.AppendUint32(data, crc32.Checksum(record, y.CastagnoliCrcTable))
		data = append(data, record...)
	}
	if _, err := f.Write(data); err != nil {
		return err
	}
	if _, err := f.Seek(0, io.SeekStart); err != nil {
		return err
	}
	written, _, err := badger.ReplayManifestFile(f, opt.ExternalMagicVersion, opt)
	if err == nil && !maps.Equal(written.Tables, m.tables) {
		err = fmt.Errorf("the new file lists the tables %v instead of %v", written.Tables, m.tables)
	}
	return err
}
