package badgerlog

import (
	"strings"

	"github.com/dgraph-io/badger/v4"
)

// verdict is what a message of Badger's means for the log.
type verdict int

const (
	loses    verdict = iota // data may be lost, or can't be written or read any more; so does whatever Badger did not say yet
	harmless                // nothing that the log rests on
	compacts                // a compaction failed: its error decides
)

// said is all that Badger v4.9.6 says as an error or a warning, by its format.
var said = map[string]verdict{
	// While it opens. An error that it goes on after counts as damage.
	"Received err: %v. Cleaning up...":                                                  loses,
	"Ignoring table %s":                                                                 loses,
	"MANIFEST delete: table %d has already been removed":                                harmless,
	"Got error: %v for id: %d\n":                                                        loses, // there is no table to write to
	"Unable to get stats for value log fid: %d err: %+v":                                harmless,
	"We shouldn't reach batch size of zero.":                                            harmless,
	"%s might be too small. Metrics: %s\n":                                              harmless, // of a cache
	"Cache life expectancy (in seconds): %+v\n":                                         harmless,
	"while deleting file: %s, err: %v":                                                  harmless, // a write-ahead log whose table is durable: it is read again
	"unable to decrease reference of table: %s while verifying checksum with error: %s": harmless,

	// While it writes and reads.
	"writeRequests: %v":                                                       loses,
	"error flushing memtable to disk: %v, retrying":                           loses,
	"While trying to flush memtable: %v":                                      loses,
	"Error while curlf sync: %v\n":                                            loses,
	"Invalid read: vp: %+v":                                                   loses,
	"Unable to read: Key: %v, Version : %v, meta: %v, userMeta: %v Error: %v": loses,
	"Key: %v, Version : %v, meta: %v, userMeta: %v valuePointer: %+v":         loses,

	// While it merges tables.
	"cannot start subcompaction: %+v":                         compacts,
	"[Compactor: %d] LOG Compact FAILED with error: %+v: %+v": compacts,
	"While running doCompact: %v\n":                           compacts,
	"While running doCompact with %+v. Error: %v\n":           compacts,
	"While forcing compaction on level 0: %v":                 compacts,
	"While compacting level 0: %v":                            compacts,
	"While running compact def: %+v. Error: %v":               compacts,
}

// pointless are the errors of compactions that left all as it was, because another one was faster. Badger exports none of them.
var pointless = []string{"Unable to fill tables", "there is a non-empty level", "Filesizes cannot be zero"}

// losesData tells whether data may be lost after what Badger said.
func losesData(format string, args []any) bool {
	v := said[format]
	if v != compacts {
		return v == loses
	}
	for _, arg := range args {
		if err, ok := arg.(error); ok {
			return !leftAll(err.Error())
		}
	}
	return true
}

// leftAll tells whether a compaction with this error has changed nothing. Badger wraps errors so that nothing but their texts
// is left. Without room the table that was begun is removed; but half a record in the MANIFEST would stay, in front of the next.
func leftAll(text string) bool {
	for _, p := range pointless {
		if strings.HasPrefix(text, p) {
			return true
		}
	}
	full := strings.Contains(text, "no space left on device") || strings.Contains(text, "disk quota exceeded")
	return full && !strings.Contains(text, "/"+badger.ManifestFilename)
}
