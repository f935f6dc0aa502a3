package policy

import (
	"slices"
	"strings"
	"testing"

	"github.com/coordd/coordd/internal/machine"
)

// userOf parses namespaces, "admin" and "=explicit", separated by spaces.
func userOf(entry string) *User {
	entry, explicit, _ := strings.Cut(entry, "=")
	namespaces := strings.Fields(strings.Replace(entry, "admin", "", 1))
	return new(NewUser(namespaces, explicit, strings.Contains(entry, "admin")))
}

// recordAfter returns the record after the entries, which are separated by ">".
func recordAfter(entries string) (record machine.UserDefault) {
	for entry := range strings.SplitSeq(entries, ">") {
		record = userOf(entry).Default(record)
	}
	return record
}

func TestDefaultAfterEdits(t *testing.T) {
	for edits, want := range map[string]string{
		"a": "a a", "a b": "default default", "*": "default default", "a a": "default default",
		"a>a default": "a a", "a>b a": "a a", "a>*": "a a", "a>a admin": "a a", "default>a default": "default default",
		"a>b": "b b", "a>b>a b": "b b", "a>b c": "default default", "a b>b>a b": "b b", ">a": "a a",
		"a>a b=b": "b b", "a b=b>a b": "b b",
		"a admin": "a default", "a admin>a b admin": "a default", "a admin>a": "a a", "a admin>b admin": "b default",
		"admin=a": "a a",
	} {
		if got := recordAfter(edits); got.HTTP+" "+got.NATS != want {
			t.Errorf("the edits %q gave the defaults %+v, want %q over HTTP and NATS", edits, got, want)
		}
	}
}

func TestResolveNeverGuesses(t *testing.T) {
	for _, tc := range []struct {
		entry, recorded string
		st              RecordState
		known           bool
	}{
		{"a", "", RecordState{}, true},
		{"a", "", RecordState{Recording: true}, false},
		{"a b=a", "", RecordState{}, true},
		{"a b", "", RecordState{Held: true}, false},
		{"a b", "", RecordState{Held: true, Alone: true}, true},
		{"a b", "", RecordState{Held: true, CaughtUp: true, Edited: true}, false},
		{"a b", "", RecordState{CaughtUp: true}, false},
		{"a b", "a", RecordState{CaughtUp: true}, true},
		{"b default", "a", RecordState{CaughtUp: true}, false},
		{"a b", "a", RecordState{Alone: true}, false},
		{"a b", "a>b a", RecordState{Alone: true}, true},
		{"a b", "a>a b", RecordState{}, false},
		{"a b", "a>a b", RecordState{CaughtUp: true, Edited: true}, false},
	} {
		var record machine.UserDefault
		if tc.recorded != "" {
			record = recordAfter(tc.recorded)
		}
		if _, known := userOf(tc.entry).Resolve(record, tc.st, false); known != tc.known {
			t.Errorf("Resolve for %+v returned known = %v, want %v", tc, known, tc.known)
		}
	}
}

func TestConflictingFirstRecords(t *testing.T) {
	for entries, winner := range map[string]string{"a default,a b,a": "a", "a admin,a": "a", "a,*,*": "*", "*,a,a": "a"} {
		var reports []DefaultsReport
		for entry := range strings.SplitSeq(entries, ",") {
			reports = append(reports, DefaultsReport{true, []machine.SetDefault{{User: "u", To: recordAfter(entry)}}})
		}
		var got []machine.UserDefault
		for _, c := range AgreedDefaults(machine.NewReplica().Live().UserDefaults(), reports) {
			got = append(got, c.Body.(*machine.SetDefault).To)
		}
		if want := []machine.UserDefault{recordAfter(winner)}; !slices.Equal(got, want) {
			t.Errorf("AgreedDefaults for %q returned %+v, want %+v", entries, got, want)
		}
	}
}
