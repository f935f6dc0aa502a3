package handler

import "testing"

func TestFeedCursorResumesOnlyInItsCluster(t *testing.T) {
	t.Parallel()
	own, other := cursorTag("own"), cursorTag("other")
	finished, unfinished := feedCursor{own, 10}, feedCursor{"", 10}
	for name, test := range map[string]struct {
		after, now feedCursor
		stale      bool
		want       feedCursor
		wantMissed bool
	}{
		"the start":                       {feedCursor{}, finished, false, feedCursor{own, 0}, false},
		"own cluster":                     {feedCursor{own, 5}, finished, false, feedCursor{own, 5}, false},
		"own cluster, lagging node":       {feedCursor{own, 15}, finished, true, feedCursor{own, 15}, false},
		"node that lags behind finish":    {feedCursor{own, 15}, unfinished, true, feedCursor{own, 15}, false},
		"other cluster, lower index":      {feedCursor{other, 5}, finished, false, feedCursor{own, 0}, true},
		"other cluster, stale read":       {feedCursor{other, 15}, finished, true, feedCursor{own, 0}, true},
		"other cluster, unfinished":       {feedCursor{other, 5}, unfinished, false, feedCursor{}, true},
		"no tag, unfinished":              {feedCursor{"", 5}, unfinished, false, feedCursor{"", 5}, false},
		"no tag, finished":                {feedCursor{"", 5}, finished, false, feedCursor{own, 5}, true},
		"no tag, finished, higher, stale": {feedCursor{"", 15}, finished, true, feedCursor{own, 0}, true},
	} {
		after, ok := parseFeedCursor(test.after.String())
		if !ok || after != test.after {
			t.Errorf("%s: parseFeedCursor(%q) returned %+v, %t, want the same cursor", name, test.after, after, ok)
		}
		if got, missed := after.resume(own, test.now, test.stale); got != test.want || missed != test.wantMissed {
			t.Errorf("%s: resume returned %v, %t, want %v, %t", name, got, missed, test.want, test.wantMissed)
		}
	}
	for _, text := range []string{"x", "-1", "x" + feedCursor{own, 1}.String(), own + "99999999999999999999"} {
		if got, ok := parseFeedCursor(text); ok {
			t.Errorf("parseFeedCursor(%q) returned %v, want a rejection", text, got)
		}
	}
}
