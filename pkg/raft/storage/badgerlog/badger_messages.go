package badgerlog

import (
	"strings"

	"github.com/dgraph-io/badger/v4"
)

// severity classifies a Badger log message by its effect on the Raft log.
type severity int

const (
	// Data may be lost or inaccessible; also the default for unknown messages.
	severityDataLoss   severity = iota
	severityHarmless            // does not affect the log
	severityCompaction          // a compaction failed; the severity depends on its error
)

const flushFailed = "error flushing memtable to disk: %v, retrying"

// knownMessages classifies all error and warning format strings of Badger v4.9.6.
var knownMessages = map[string]severity{
	// Logged during open. If Badger logs an error and continues, the error is treated as
	// corruption.
	"Received err: %v. Cleaning up...":                   severityDataLoss,
	"Ignoring table %s":                                  severityDataLoss,
	"MANIFEST delete: table %d has already been removed": severityHarmless,
	"Got error: %v for id: %d\n":                         severityDataLoss, // no memtable to write to
	"Unable to get stats for value log fid: %d err: %+v": severityHarmless,
	"We shouldn't reach batch size of zero.":             severityHarmless,
	"%s might be too small. Metrics: %s\n":               severityHarmless, // refers to a cache
	"Cache life expectancy (in seconds): %+v\n":          severityHarmless,
	// Failing to delete a Badger WAL is harmless: its table is durable, and the WAL is simply
	// replayed again.
	"while deleting file: %s, err: %v":                                                  severityHarmless,
	"unable to decrease reference of table: %s while verifying checksum with error: %s": severityHarmless,

	// Logged during writes and reads.
	"writeRequests: %v":                  severityDataLoss,
	flushFailed:                          severityDataLoss,
	"While trying to flush memtable: %v": severityDataLoss,
	"Error while curlf sync: %v\n":       severityDataLoss,
	"Invalid read: vp: %+v":              severityDataLoss,
	"Unable to read: Key: %v, Version : %v, meta: %v, userMeta: %v Error: %v": severityDataLoss,
	"Key: %v, Version : %v, meta: %v, userMeta: %v valuePointer: %+v":         severityDataLoss,

	// Logged during compactions.
	"cannot start subcompaction: %+v":                         severityCompaction,
	"[Compactor: %d] LOG Compact FAILED with error: %+v: %+v": severityCompaction,
	"While running doCompact: %v\n":                           severityCompaction,
	"While running doCompact with %+v. Error: %v\n":           severityCompaction,
	"While forcing compaction on level 0: %v":                 severityCompaction,
	"While compacting level 0: %v":                            severityCompaction,
	"While running compact def: %+v. Error: %v":               severityCompaction,
}

// benignCompactionErrors lists the errors of compactions that lost a race with another compaction
// and changed nothing. Badger does not export them.
var benignCompactionErrors = []string{"Unable to fill tables", "there is a non-empty level", "Filesizes cannot be zero"}

// losesData reports whether a Badger log message indicates possible data loss.
func losesData(format string, args []any) bool {
	v := knownMessages[format]
	if v != severityCompaction {
		return v == severityDataLoss
	}
	for _, arg := range args {
		if err, ok := arg.(error); ok {
			return !isBenignCompactionError(err.Error())
		}
	}
	return true
}

// isBenignCompactionError reports whether a compaction that failed with this error left the
// database unchanged. It matches on the message text, because Badger discards the original errors
// when wrapping them. On a full disk, Badger removes a partially written table, but a partially
// written MANIFEST record would remain in the file ahead of the next record.
func isBenignCompactionError(text string) bool {
	for _, p := range benignCompactionErrors {
		if strings.HasPrefix(text, p) {
			return true
		}
	}
	full := strings.Contains(text, "no space left on device") || strings.Contains(text, "disk quota exceeded")
	return full && !strings.Contains(text, "/"+badger.ManifestFilename)
}
