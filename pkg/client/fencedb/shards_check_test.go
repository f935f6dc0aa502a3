//go:build linux

package fencedb

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"
)

// ownership is an interval in which a worker is known to have owned a shard. Times are readings of
// the machine's monotonic clock.
type ownership struct {
	worker   string
	shard    int
	fence    uint64
	from, to time.Duration
}

func (o ownership) String() string {
	return fmt.Sprintf("%s with token %d from %v to %v", o.worker, o.fence, o.from, o.to)
}

// byShard returns the ownerships of each shard, ordered by their start.
func byShard(count int, all []ownership) [][]ownership {
	shards := make([][]ownership, count)
	for _, o := range all {
		shards[o.shard] = append(shards[o.shard], o)
	}
	for _, owners := range shards {
		slices.SortFunc(owners, func(a, b ownership) int { return cmp.Compare(a.from, b.from) })
	}
	return shards
}

// checkSingleOwner reports ownerships that overlap, or whose token does not exceed the previous one.
func checkSingleOwner(shards [][]ownership) (violations []string) {
	for shard, owners := range shards {
		for i := 1; i < len(owners); i++ {
			switch a, b := owners[i-1], owners[i]; {
			case b.from <= a.to:
				violations = append(violations, fmt.Sprintf("shard %d had two owners: %v, and %v", shard, a, b))
			case b.fence <= a.fence:
				violations = append(violations, fmt.Sprintf("the token of shard %d did not increase: %v, then %v", shard, a, b))
			}
		}
	}
	return violations
}

// shardToken identifies one ownership of a shard, and the writes made under it.
type shardToken struct {
	shard int
	fence uint64
}

// checkNoStaleWrite reports writes that committed after a write with a higher token. The writes of
// each shard must be in commit order.
func checkNoStaleWrite(writes []shardToken) (violations []string) {
	highest := map[int]uint64{}
	for _, w := range writes {
		if w.fence < highest[w.shard] {
			violations = append(violations, fmt.Sprintf("shard %d: token %d committed after token %d", w.shard, w.fence, highest[w.shard]))
		}
		highest[w.shard] = max(highest[w.shard], w.fence)
	}
	return violations
}

// faultWindow lasts from one fault until the next.
type faultWindow struct {
	name      string
	began     time.Duration
	recovered time.Duration // when the cluster had a leader again; the fault's time if it never lost one
}

// takeover summarizes the ownerships that began in a faultWindow.
type takeover struct {
	grants  int
	slowest time.Duration // from the cluster's recovery to the last grant
}

// checkTakeover reports shards that got an owner more than limit after the cluster's recovery, and
// shards without an owner at end. Every grant ends a period without an owner, so the last grant of
// a window is the moment from which all shards were owned.
func checkTakeover(shards [][]ownership, windows []faultWindow, end, limit time.Duration) (figures []takeover, violations []string) {
	figures = make([]takeover, len(windows))
	for shard, owners := range shards {
		if len(owners) == 0 || owners[len(owners)-1].to < end {
			violations = append(violations, fmt.Sprintf("shard %d had no owner at the end", shard))
		}
		for _, o := range owners {
			i := len(windows) - 1
			for i > 0 && windows[i].began > o.from {
				i--
			}
			delay := o.from - windows[i].recovered
			figures[i] = takeover{figures[i].grants + 1, max(figures[i].slowest, delay)}
			if delay > limit {
				violations = append(violations, fmt.Sprintf("%s: shard %d got an owner %v after the recovery; the limit is %v", windows[i].name, shard, delay, limit))
			}
		}
	}
	return figures, violations
}

// meanOwned returns the mean number of ownerships between from and to.
func meanOwned(all []ownership, from, to time.Duration) float64 {
	var total time.Duration
	for _, o := range all {
		total += max(0, min(o.to, to)-max(o.from, from))
	}
	return float64(total) / float64(to-from)
}

func TestShardsCheckerCountsOnlyTheMeasuredPeriod(t *testing.T) {
	all := []ownership{{"a", 0, 1, 0, 300}, {"a", 1, 2, 0, 50}, {"b", 1, 3, 175, 300}}
	if got := meanOwned(all, 100, 200); got != 1.25 {
		t.Errorf("meanOwned returned %v, want 1.25", got)
	}
}

func wantViolation(t *testing.T, name string, violations []string, want string) {
	t.Helper()
	if want == "" && len(violations) == 0 || want != "" && len(violations) == 1 && strings.Contains(violations[0], want) {
		return
	}
	t.Errorf("%s: got violations %q, want %q", name, violations, want)
}

func TestShardsCheckerDetectsTwoOwners(t *testing.T) {
	first := ownership{"a", 0, 5, 10, 20}
	for _, c := range []struct {
		name   string
		second ownership
		want   string
	}{
		{"handover", ownership{"b", 0, 6, 21, 30}, ""},
		{"another shard", ownership{"b", 1, 4, 10, 20}, ""},
		{"overlap", ownership{"b", 0, 6, 19, 30}, "two owners"},
		{"during a pause", ownership{"b", 0, 6, 12, 15}, "two owners"},
		{"same worker", ownership{"a", 0, 6, 19, 30}, "two owners"},
		{"reused token", ownership{"b", 0, 5, 21, 30}, "did not increase"},
	} {
		wantViolation(t, c.name, checkSingleOwner(byShard(2, []ownership{c.second, first})), c.want)
	}
}

func TestShardsCheckerDetectsStaleWrite(t *testing.T) {
	wantViolation(t, "ordered", checkNoStaleWrite([]shardToken{{0, 5}, {0, 5}, {0, 7}, {1, 6}}), "")
	wantViolation(t, "stale", checkNoStaleWrite([]shardToken{{0, 5}, {0, 7}, {1, 9}, {0, 5}, {0, 7}}), "token 5 committed after token 7")
}

func TestShardsCheckerDetectsSlowTakeover(t *testing.T) {
	windows := []faultWindow{{"start", 0, 0}, {"outage", 100, 150}}
	first := ownership{"a", 0, 1, 3, 110}
	const end, limit = 200, 10
	for _, c := range []struct {
		name   string
		owners []ownership
		last   takeover
		want   string
	}{
		{"never lost", []ownership{{"a", 0, 1, 3, end}}, takeover{}, ""},
		{"in time", []ownership{first, {"b", 0, 2, 160, end}}, takeover{1, 10}, ""},
		{"late", []ownership{first, {"b", 0, 2, 161, end}}, takeover{1, 11}, "outage: shard 0 got an owner 11ns after"},
		{"lost again", []ownership{first, {"b", 0, 2, 155, 156}, {"c", 0, 3, 170, end}}, takeover{2, 20}, "20ns after"},
		{"no successor", []ownership{first}, takeover{}, "no owner at the end"},
		{"never owned", nil, takeover{}, "no owner at the end"},
	} {
		figures, violations := checkTakeover(byShard(1, c.owners), windows, end, limit)
		wantViolation(t, c.name, violations, c.want)
		if figures[1] != c.last {
			t.Errorf("%s: got figures %v, want %v", c.name, figures[1], c.last)
		}
	}
}
