package badgerview

import (
	"bytes"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"

	"github.com/dgraph-io/badger/v4"
)

// CheckFormat writes a transaction to db, which must be new, and verifies that this package reads
// the files correctly. The error names the part of the format that differs.
func CheckFormat(db *badger.DB) (err error) {
	defer recoverAsError(&err)
	opt := db.Opts()
	values := map[string]string{
		"inline":  "value",
		"pointer": string(bytes.Repeat([]byte("value"), int(opt.ValueThreshold))),
	}
	err = db.Update(func(txn *badger.Txn) error {
		return errors.Join(txn.Delete([]byte("deleted")),
			txn.Set([]byte("inline"), []byte(values["inline"])), txn.Set([]byte("pointer"), []byte(values["pointer"])))
	})
	if err != nil {
		return fmt.Errorf("failed to write a sample: %w", err)
	}
	err = checkRecords(filepath.Join(opt.Dir, fmt.Sprintf(memtableName, 1)),
		flagTransaction, flagTransaction|flagDeleted, flagTransaction|flagPointer, flagTransactionEnd)
	if err != nil {
		return fmt.Errorf("memtable file: %w", err)
	}
	if err := checkRecords(ValueLogPath(opt.Dir, 1), 0); err != nil {
		return fmt.Errorf("value log file: %w", err)
	}
	if err := checkValues(opt, values); err != nil {
		return fmt.Errorf("transactions and value pointers: %w", err)
	}
	return nil
}

// checkRecords verifies the sorted flags of the records in a memtable or value log file.
func checkRecords(path string, want ...byte) error {
	f, size, err := openLogFile(path)
	if errors.Is(err, os.ErrNotExist) {
		return fmt.Errorf("no file has the name %s", filepath.Base(path))
	}
	if err != nil {
		return err
	}
	defer f.Close()
	var got []byte
	_, err = readRecords(f, size, func(r record) bool {
		got = append(got, r.flags)
		return true
	})
	slices.Sort(got)
	switch {
	case err != nil:
		return err
	case len(got) == 0:
		return errors.New("the file header, the record header or the checksum has another layout")
	case !bytes.Equal(got, want):
		return fmt.Errorf("the records have the flags %08b instead of %08b", got, want)
	}
	return nil
}

func checkValues(opt badger.Options, want map[string]string) (err error) {
	v, err := Open(opt)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, v.Close()) }()
	got := map[string]string{}
	var readErr error
	err = v.Ascend(nil, func(key []byte, read func() ([]byte, error)) bool {
		var value []byte
		value, readErr = read()
		got[string(key)] = string(value)
		return readErr == nil
	})
	if err := errors.Join(err, readErr); err != nil {
		return err
	}
	if !maps.Equal(got, want) {
		return fmt.Errorf("found %.10q instead of %.10q", got, want)
	}
	return nil
}
