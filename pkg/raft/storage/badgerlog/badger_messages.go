package badgerlog

import (
	"strings"

	"github.com/dgraph-io/badger/v4"
)

// severity classifies a Badger log message by its effect on the Raft log.
type severity int

const (
	severityDataLoss   severity = iota // data may be lost, or can't be written or read any more; so does whatever Badger did not say yet
	severityHarmless                   // nothing that the log rests on
	severityCompaction                 // a compaction failed: its error decides
)

// knownMessages is all that Badger v4.9.6 says as an error or a warning, by its format.
var knownMessages = map[string]severity{
	// While it opens. An error that it goes on after counts as damage.
	"Received err: %v. Cleaning up...":                                                  severityDataLoss,
	"Ignoring table %s":                                                                 severityDataLoss,
	"MANIFEST delete: table %d has already been removed":                                severityHarmless,
	"Got error: %v for id: %d\n":                                                        severityDataLoss, // there is no table to write to
	"Unable to get stats for value log fid: %d err: %+v":                                severityHarmless,
	"We shouldn't reach batch size of zero.":                                            severityHarmless,
	"%s might be too small. Metrics: %s\n":                                              severityHarmless, // of a cache
	"Cache life expectancy (in seconds): %+v\n":                                         severityHarmless,
	"while deleting file: %s, err: %v":                                                  severityHarmless, // a write-ahead log whose table is durable: it is read again
	"unable to decrease reference of table: %s while verifying checksum with error: %s": severityHarmless,

	// While it writes and reads.
	"writeRequests: %v":                                                       severityDataLoss,
	"error flushing memtable to disk: %v, retrying":                           severityDataLoss,
	"While trying to flush memtable: %v":                                      severityDataLoss,
	"Error while curlf sync: %v\n":                                            severityDataLoss,
	"Invalid read: vp: %+v":                                                   severityDataLoss,
	"Unable to read: Key: %v, Version : %v, meta: %v, userMeta: %v Error: %v": severityDataLoss,
	"Key: %v, Version : %v, meta: %v, userMeta: %v valuePointer: %+v":         severityDataLoss,

	// While it merges tables.
	"cannot start subcompaction: %+v":                         severityCompaction,
	"[Compactor: %d] LOG Compact FAILED with error: %+v: %+v": severityCompaction,
	"While running doCompact: %v\n":                           severityCompaction,
	"While running doCompact with %+v. Error: %v\n":           severityCompaction,
	"While forcing compaction on level 0: %v":                 severityCompaction,
	"While compacting level 0: %v":                            severityCompaction,
	"While running compact def: %+v. Error: %v":               severityCompaction,
}

// benignCompactionErrors are the errors of compactions that left all as it was, because another one was faster. Badger exports none of them.
var benignCompactionErrors = []string{"Unable to fill tables", "there is a non-empty level", "Filesizes cannot be zero"}

// losesData tells whether data may be lost after what Badger said.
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

// isBenignCompactionError tells whether a compaction with this error has changed nothing. Badger wraps errors so that nothing but their texts
// is left. Without room the table that was begun is removed; but half a record in the MANIFEST would stay, in front of the next.
func isBenignCompactionError(text string) bool {
	for _, p := range benignCompactionErrors {
		if strings.HasPrefix(text, p) {
			return true
		}
	}
	full := strings.Contains(text, "no space left on device") || strings.Contains(text, "disk quota exceeded")
	return full && !strings.Contains(text, "/"+badger.ManifestFilename)
}
