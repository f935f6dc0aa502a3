package locks

import (
	"reflect"
	"testing"
)

// A new field of Hold must either be stored by plainLock or make isPlain return false.
func TestStoreKeepsEveryFieldOfHold(t *testing.T) {
	for i := range reflect.TypeFor[Hold]().NumField() {
		want := Hold{Mode: Exclusive, Permits: 1, Entries: 1}
		switch f := reflect.ValueOf(&want).Elem().Field(i); {
		case f.CanInt():
			f.SetInt(2)
		case f.CanUint():
			f.SetUint(2)
		case f.Kind() == reflect.Map:
			f.Set(reflect.MakeMap(f.Type()))
		default:
			f.Set(reflect.MakeSlice(f.Type(), 0, 0))
		}
		tab := New()
		tab.locks.Set("x", lockWith("x", 0, 0, &want, 0))
		if got, _ := tab.FirstHold("x"); !reflect.DeepEqual(got, want) {
			t.Errorf("FirstHold returned %+v, want %+v", got, want)
		}
	}
}

func TestScanMatchesLocksWithoutAllocating(t *testing.T) {
	tab := New()
	for i := range 26 {
		mode := []Mode{Exclusive, Exclusive, Shared}[i%3]
		tab.Acquire(Request{Keys: []string{string(rune('a' + i))}, Session: 1, Ticket: uint64(i), Mode: mode, Permits: 1})
	}
	var want []*Lock
	tab.Locks("c", func(l *Lock) bool {
		want = append(want, l)
		return true
	})
	n := 0
	tab.Scan("c", func(l *Lock) bool {
		if !reflect.DeepEqual(l, want[n]) {
			t.Errorf("Scan returned %+v as lock %d, want %+v", l, n, want[n])
		}
		n++
		return true
	})
	if n != 24 {
		t.Errorf("Scan returned %d locks, want 24", n)
	}
	if got := testing.AllocsPerRun(10, func() { tab.Scan("", func(*Lock) bool { return true }) }); got > 1 {
		t.Errorf("Scan allocated %v times, want at most once", got)
	}
}
