package shard

import (
	"testing"
	"time"
)

func TestCrashesOfCountsSharedMomentsOnce(t *testing.T) {
	// crash returns an entry whose last phase began and whose session ended at the given seconds.
	crash := func(phase Phase, since, ended time.Duration) Entry {
		return Entry{
			Report:    Report{Origin: "app@host", Phase: phase},
			Since:     int64(since * time.Second),
			Crashed:   true,
			CrashedAt: int64(ended * time.Second),
		}
	}
	vacated := crash(Waiting, 50, 112)
	vacated.Broken = true
	elsewhere := crash(Active, 200, 300)
	elsewhere.Origin = "app@other"
	for name, test := range map[string]struct {
		entries []Entry
		now     time.Duration
		want    int
	}{
		"power failure":        {[]Entry{crash(Active, 0, 115), crash(Active, 1, 110), crash(Active, 2, 113)}, 200, 1},
		"leader change":        {[]Entry{crash(Active, 0, 110), crash(Active, 1, 700)}, 800, 1},
		"broken sibling":       {[]Entry{crash(Active, 0, 110), vacated}, 200, 1},
		"other origin":         {[]Entry{crash(Active, 0, 110), elsewhere}, 400, 1},
		"replacement crashes":  {[]Entry{crash(Active, 0, 110), crash(Active, 110, 130)}, 200, 2},
		"replacements wait":    {[]Entry{crash(Active, 0, 110), crash(Waiting, 96, 111), crash(Waiting, 97, 112)}, 200, 3},
		"first crash is old":   {[]Entry{crash(Active, 0, 110), crash(Active, 110, 130)}, 1920, 1},
		"both crashes are old": {[]Entry{crash(Active, 0, 110), crash(Active, 110, 130)}, 1930, 0},
		"third power failure during the probation": {[]Entry{
			crash(Active, 0, 110), crash(Active, 1, 111),
			crash(Active, 120, 210), crash(Active, 121, 211),
			crash(Waiting, 220, 240), crash(Waiting, 221, 241),
		}, 300, 3},
	} {
		if got := CrashesOf(test.entries, "app@host", int64(test.now*time.Second)); got.Count != test.want {
			t.Errorf("%s: CrashesOf counted %d crashes, want %d", name, got.Count, test.want)
		}
	}
}
