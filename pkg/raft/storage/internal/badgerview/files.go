package badgerview

import (
	"fmt"
	"path/filepath"

	"github.com/dgraph-io/badger/v4/table"
)

// The names of Badger's files, which Badger does not export.
const (
	// MemtableSuffix ends the name of a memtable's WAL.
	MemtableSuffix = ".mem"
	// ValueLogSuffix ends the name of a value log file.
	ValueLogSuffix = ".vlog"
	// DiscardName is the file with the statistics of Badger's garbage collector.
	DiscardName = "DISCARD"
	// DiscardBytes is the size of that file.
	DiscardBytes = 1 << 20
	// PIDName is the file with the ID of the process that has opened the database.
	PIDName = "LOCK"

	memtableName = "%05d" + MemtableSuffix
	valueLogName = "%06d" + ValueLogSuffix
)

// HoldsKeys reports whether the named file is a table or a memtable's WAL.
func HoldsKeys(name string) bool {
	suffix := filepath.Ext(name)
	return suffix == MemtableSuffix || suffix == filepath.Ext(table.IDToFilename(1))
}

// ValueLogPath returns the path of a value log file.
func ValueLogPath(dir string, id uint32) string {
	return filepath.Join(dir, fmt.Sprintf(valueLogName, id))
}
