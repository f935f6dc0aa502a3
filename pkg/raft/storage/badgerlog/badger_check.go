package badgerlog

import (
	"errors"
	"fmt"
	"os"
	"runtime/debug"
	"slices"
	"strings"
	"sync"

	"github.com/dgraph-io/badger/v4"
	"github.com/dgraph-io/badger/v4/table"
	"github.com/hashicorp/go-hclog"

	"github.com/coordd/coordd/internal/base/files"
	"github.com/coordd/coordd/pkg/raft/storage/internal/badgerview"
	"github.com/coordd/coordd/pkg/raft/storage/internal/disk"
	"github.com/coordd/coordd/pkg/raft/storage/ledger"
)

const (
	badgerRemedy  = "build with " + badgerModule + " " + testedBadger
	limitedBadger = "the linked version of Badger is not fully supported"

	// probeSpaceBytes exceeds the size of all files of the temporary database.
	probeSpaceBytes = 8 << 20
)

// badgerCheck is the result of validating the version of Badger that the program links.
type badgerCheck struct {
	err     error // safety or durability depends on a detail that differs
	effects []string
	causes  []string
}

var linkedBadger = sync.OnceValue(func() badgerCheck {
	check := checkFields(linkedFields())
	if info, _ := debug.ReadBuildInfo(); check.err == nil && !linksTestedBadger(info) {
		check.probe(os.TempDir())
	}
	return check
})

// linksTestedBadger returns false for a replaced module, and without build information.
func linksTestedBadger(info *debug.BuildInfo) bool {
	return info != nil && slices.ContainsFunc(info.Deps, func(m *debug.Module) bool {
		return m.Path == badgerModule && m.Version == testedBadger && m.Replace == nil
	})
}

func checkFields(missing missingFields) (check badgerCheck) {
	cause := func(paths []string) string {
		return "badger.DB lacks a private field or has changed its type: " + strings.Join(paths, ", ")
	}
	if missing.close != nil {
		check.err = fmt.Errorf("the log could not stop Badger from writing after a failed sync: %s", cause(missing.close))
	}
	if missing.flushSignal != nil {
		check.warn("Close may block after a failed flush", cause(missing.flushSignal))
	}
	if missing.valueSync != nil {
		check.warn("writes are slower", cause(missing.valueSync))
	}
	return check
}

func (c *badgerCheck) warn(effect, cause string) {
	c.effects = append(c.effects, effect)
	c.causes = append(c.causes, cause)
}

// report returns the error, or logs at most one warning.
func (c badgerCheck) report(log hclog.Logger) error {
	if c.err != nil {
		return fmt.Errorf("incompatible version of Badger: %w; %s", c.err, badgerRemedy)
	}
	if c.effects != nil {
		log.Warn(limitedBadger,
			"effect", strings.Join(c.effects, "; "), "cause", strings.Join(c.causes, "; "), "remedy", badgerRemedy)
	}
	return nil
}

// probe validates the details that reflection cannot see, in a temporary database under parent. The
// data directory is unsuitable, because a rejected start must leave it unchanged.
func (c *badgerCheck) probe(parent string) {
	const unchecked = "Badger's file formats are not validated; set TMPDIR to a writable directory"
	dir, err := os.MkdirTemp(parent, "coordd-badger-check-")
	if err != nil {
		c.warn(unchecked, err.Error())
		return
	}
	defer func() {
		if err := os.RemoveAll(dir); err != nil {
			c.warn("a temporary directory remains", err.Error())
		}
	}()
	free, err := disk.FreeBytes(dir)
	if err == nil && free < probeSpaceBytes { // a full disk would cause SIGBUS
		err = fmt.Errorf("%s has only %d free bytes", parent, free)
	}
	if err != nil {
		c.warn(unchecked, err.Error())
		return
	}
	err = c.probeDatabase(dir)
	if err != nil && files.ExplainIn(dir, err) != nil { // an error of the operating system
		c.warn(unchecked, err.Error())
		return
	}
	c.err = err
}

func (c *badgerCheck) probeDatabase(dir string) (err error) {
	defer func() {
		if r := recover(); r != nil {
			err = fmt.Errorf("a temporary database caused a panic: %v", r)
		}
	}()
	opt := Options{MemTableBytes: minMemTableBytes}
	logger := &badgerLogger{log: hclog.NewNullLogger()}
	db, err := badger.Open(opt.badgerOptions(dir, logger).WithSyncWrites(false))
	if err != nil {
		return fmt.Errorf("failed to open a temporary database: %w", err)
	}
	fields := fieldsOf(db)
	logger.fields.Store(fields)
	if err := badgerview.CheckFormat(db); err != nil {
		return errors.Join(fmt.Errorf("the file format differs: %w", err), db.Close(), release(fields.drainSealed()))
	}
	limitErr := probeLimits(db, limitsFor(opt.MemTableBytes))
	sizeErr := c.probeValueBytes(db)
	return errors.Join(limitErr, sizeErr, probeFailedFlush(db, fields))
}

// probeLimits verifies that Badger accepts the largest transactions that the log builds.
func probeLimits(db *badger.DB, l limits) error {
	for _, size := range []int{0, valueLogThreshold - 1} {
		txn := db.NewTransaction(true)
		err := txn.Set(ledger.RecordKey, make([]byte, ledger.EncodedRecordBytes))
		count := min(l.entries, l.bytes/costBytes(ledger.EntryKeyBytes, size))
		for i := 0; i < count && err == nil; i++ {
			err = txn.Set(ledger.AppendEntryKey(nil, uint64(i)), make([]byte, size))
		}
		txn.Discard()
		if err != nil {
			return fmt.Errorf("the transaction limit is below %d values of %d bytes: %w", count, size, err)
		}
	}
	return nil
}

func (c *badgerCheck) probeValueBytes(db *badger.DB) error {
	const size = 20_000
	key := ledger.AppendEntryKey(nil, 1)
	if err := db.Update(func(txn *badger.Txn) error { return txn.Set(key, make([]byte, size)) }); err != nil {
		return err
	}
	return db.View(func(txn *badger.Txn) error {
		item, err := txn.Get(key)
		if err == nil && badgerview.ValueBytes(item) != size {
			c.warn("the reported size of the log is inexact", "Item.ValueSize has another result")
		}
		return err
	})
}

// probeFailedFlush closes db while the name of its first table is in use. A retry would succeed,
// because Badger numbers each attempt.
func probeFailedFlush(db *badger.DB, fields *badgerFields) error {
	obstructErr := os.Mkdir(table.NewFilename(1, db.Opts().Dir), 0o700)
	closeErr := db.Close()
	unflushed := fields.drainSealed()
	if err := errors.Join(obstructErr, closeErr, release(unflushed)); err != nil {
		return fmt.Errorf("failed to close a temporary database: %w", err)
	}
	if len(unflushed) == 0 {
		return fmt.Errorf("the log could not stop the retries of a failed flush: Badger does not log %q", flushFailed)
	}
	return nil
}
