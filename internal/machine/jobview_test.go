package machine

import (
	"strconv"
	"testing"
)

func TestMarkQuotaUsedIsThatOfTheFullestNamespace(t *testing.T) {
	t.Parallel()
	m := New()
	for ns, marks := range map[string]int{"a": 10, "b": MaxMarksPerNamespace / 100, "c": 20} {
		for n := range marks {
			k := &Mark{Name: "x", Key: strconv.Itoa(n), Fence: uint64(n + 1), Until: MaxKeep}
			m.addMark(markID(ns, k.Name, k.Key), k)
		}
	}
	if got := m.Live().MarkQuotaUsed(); got != 0.01 {
		t.Errorf("got %v, want 0.01", got)
	}
}
