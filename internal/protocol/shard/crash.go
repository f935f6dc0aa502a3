package shard

import (
	"cmp"
	"slices"
	"time"
)

const (
	// LoopCrashes crashes of an origin within loopWindow are a crash loop.
	LoopCrashes = 2
	loopWindow  = 30 * time.Minute
)

// Crashes is the recent history of one origin.
type Crashes struct {
	Count  int
	Latest int64 // the first session of the latest crash ended at this cluster time
}

// Looping reports whether the origin is in a crash loop.
func (c Crashes) Looping() bool { return c.Count >= LoopCrashes }

// crashedRecently reports whether the entry's crash still counts at a cluster time.
func (e *Entry) crashedRecently(now int64) bool {
	return e.Crashed && time.Duration(now-e.CrashedAt) < loopWindow
}

// CrashesOf counts the recent crashes of an origin at a cluster time.
//
// The sessions that one event ends expire at different times, which depend on their TTLs and on
// leader changes. Crashes therefore count once if their sessions were all open at one moment.
//
// In a fast loop, a replacement dies while it waits for the session of its dead predecessor. Such
// crashes count again for each multiple of the workers that the origin has run together.
func CrashesOf(entries []Entry, origin string, now int64) (c Crashes) {
	var crashed []*Entry
	for i := range entries {
		if e := &entries[i]; e.Crashed && e.Origin == origin {
			crashed = append(crashed, e)
		}
	}
	slices.SortStableFunc(crashed, func(a, b *Entry) int { return cmp.Compare(a.CrashedAt, b.CrashedAt) })
	moments := sharedMoments(crashed, now)
	together := 1
	for _, m := range moments {
		together = max(together, m.admitted)
	}
	for _, m := range moments {
		if m.recent > 0 {
			c.Count += max(1, m.recent/together)
			c.Latest = m.at
		}
	}
	return c
}

// moment counts the crashed sessions that were open at one cluster time.
type moment struct {
	at       int64
	recent   int
	admitted int // the worker had occupied a slot
}

// sharedMoments groups entries that are sorted by the time of their crash.
func sharedMoments(crashed []*Entry, now int64) (moments []moment) {
	for _, e := range crashed {
		if len(moments) == 0 || e.Since >= moments[len(moments)-1].at {
			moments = append(moments, moment{at: e.CrashedAt})
		}
		m := &moments[len(moments)-1]
		if e.crashedRecently(now) {
			m.recent++
		}
		if e.Phase != Waiting || e.Broken {
			m.admitted++
		}
	}
	return moments
}
