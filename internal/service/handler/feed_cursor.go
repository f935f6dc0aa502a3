package handler

import (
	"fmt"
	"hash/crc32"
	"strconv"
	"strings"
)

// indexDigits is the width of the log index in a cursor with a tag.
const indexDigits = 20

// feedCursor is a position in the feed of one cluster. Its text is a decimal number that grows
// within a cluster, because callers of earlier releases may compare cursors.
type feedCursor struct {
	tag   string // identifies the cluster; empty until the upgrade to 0.5.0 is finished
	index uint64
}

// cursorTag shortens a cluster ID to a decimal number without a leading zero.
func cursorTag(clusterID string) string {
	return strconv.FormatUint(1<<32|uint64(crc32.ChecksumIEEE([]byte(clusterID))), 10)
}

func (c feedCursor) String() string {
	if c.tag == "" {
		return strconv.FormatUint(c.index, 10)
	}
	return fmt.Sprintf("%s%0*d", c.tag, indexDigits, c.index)
}

func parseFeedCursor(text string) (c feedCursor, ok bool) {
	split := max(len(text)-indexDigits, 0)
	index, err := strconv.ParseUint(text[split:], 10, 64)
	return feedCursor{tag: text[:split], index: index}, err == nil && strings.Trim(text, "0123456789") == ""
}

// resume returns the position from which a node continues after c, and whether events may have been
// missed. now is that node's position, and stale is true if the node may lag behind the cursor.
func (c feedCursor) resume(ownTag string, now feedCursor, stale bool) (from feedCursor, missed bool) {
	start := feedCursor{tag: now.tag}
	// A cursor without a tag, at a node that has one, is from before the finish or from another cluster.
	unidentified := c.tag == "" && now.tag != ""
	switch {
	case c.tag != "" && c.tag != ownTag:
		return start, true
	case c.index > now.index && (!stale || unidentified):
		return start, true
	case unidentified:
		return feedCursor{tag: now.tag, index: c.index}, c.index != 0
	}
	return c, false
}
