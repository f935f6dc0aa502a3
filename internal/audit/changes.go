package audit

import (
	"maps"
	"reflect"
	"slices"
	"strings"
)

// RecordChanges records the keys that differ between two maps, if any. The values are never logged.
func RecordChanges[V any](l *Log, message string, before, after map[string]V) {
	var added, removed, changed []string
	for _, key := range slices.Sorted(maps.Keys(after)) {
		if old, existed := before[key]; !existed {
			added = append(added, key)
		} else if !reflect.DeepEqual(old, after[key]) {
			changed = append(changed, key)
		}
	}
	for _, key := range slices.Sorted(maps.Keys(before)) {
		if _, exists := after[key]; !exists {
			removed = append(removed, key)
		}
	}
	if len(added)+len(removed)+len(changed) == 0 {
		return
	}
	l.Record(Admin, message, Fields{
		"added", strings.Join(added, ","),
		"removed", strings.Join(removed, ","),
		"changed", strings.Join(changed, ","),
	})
}
