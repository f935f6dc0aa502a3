package gateway

import (
	"encoding/hex"
	"fmt"
	"strconv"
	"strings"
)

const (
	lastEventHeader = "Last-Event-ID"

	// noPosition is the ID of a stream that is open but has not read its starting position yet. A
	// client that resumes from this ID gets a GAP. Release 0.2.0 parses the ID as 0.0.
	noPosition = "00.0"
)

// position identifies the point after a log entry, or after a numbered event within that entry.
type position struct{ index, number uint64 }

// cursor is the stream state that is encoded in event IDs, so that a client can resume after
// reconnecting.
type cursor struct {
	at      *position // nil: start at the current position
	cluster string    // cluster of at; empty if unknown
	lost    bool      // events before the starting position may be missing
}

// eventID formats a position as [index.]number[.cluster].
func eventID(at position, indexed bool, cluster string) string {
	id := strconv.FormatUint(at.number, 10)
	if indexed {
		id = fmt.Sprintf("%d.%s", at.index, id)
	}
	if cluster != "" {
		id += "." + cluster
	}
	return id
}

// parseEventID is the inverse of eventID. It also accepts noPosition and the empty ID.
func parseEventID(id string, indexed bool) (cursor, error) {
	if id == "" || id == noPosition {
		return cursor{lost: id != ""}, nil
	}
	var at position
	var badIndex, badNumber error
	rest := id
	if indexed {
		var index string
		index, rest, _ = strings.Cut(id, ".")
		at.index, badIndex = strconv.ParseUint(index, 10, 64)
	}
	number, cluster, named := strings.Cut(rest, ".")
	at.number, badNumber = strconv.ParseUint(number, 10, 64)
	_, badCluster := hex.DecodeString(cluster)
	invalidCluster := named && (badCluster != nil || cluster == "")
	if badIndex != nil || badNumber != nil || invalidCluster {
		return cursor{}, badRequest("invalid %s %.100q: not an event ID of this stream", lastEventHeader, id)
	}
	return cursor{at: &at, cluster: cluster}, nil
}
