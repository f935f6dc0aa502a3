package machine

import (
	"slices"
	"strconv"
	"strings"
	"time"
)

// This file orders the keys of a job without a schedule. The rules are part of the replicated behavior.

const (
	// A date within presentLead of the clock is the present, in some time zone or for a job that
	// prepares the next day. A date beyond plausibleLead is probably mistyped.
	presentLead   = int64(2 * 24 * time.Hour)
	plausibleLead = int64(100 * 24 * time.Hour)

	weekLayout = "2006-W01"
)

// keyDateLayouts lists longer layouts before their prefixes.
var keyDateLayouts = []string{
	"2006-01-02T15:04:05", "2006-01-02T15:04", "2006-01-02T15", "2006-01-02_15:04:05", "2006-01-02_15:04",
	"2006-01-02_15", "2006-01-02", "2006/01/02", "2006.01.02", "2006_01_02", "2006-01", "2006/01", weekLayout,
	"20060102T150405", "20060102T1504", "20060102T15", "20060102150405", "200601021504", "2006010215", "20060102", "200601",
}

// isOlderKey orders keys by their dates if they differ in nothing else. Any other order is a guess,
// which applies only while the job is failing, and therefore hides no failure of a healthy job.
func (r *JobRecord) isOlderKey(s jobStart) bool {
	if s.key == r.currentKey {
		return false
	}
	date, pattern := dateOfKey(s.key)
	currentDate, currentPattern := dateOfKey(r.currentKey)
	if pattern == "" || currentPattern == "" || date == currentDate {
		last := slices.IndexFunc(r.Attempts, func(a JobAttempt) bool { return a.Key == s.key })
		return r.Failures > 0 && last >= 0 && r.Attempts[last].Outcome != OutcomeOK
	}
	if pattern != currentPattern && r.Failures == 0 {
		return false
	}
	present := after(s.wall, presentLead)
	plausible := after(s.wall, plausibleLead)
	switch {
	case date > currentDate:
		return date > plausible && currentDate <= plausible
	case currentDate > plausible:
		return date > plausible
	}
	// A job that works ahead has only future dates. Otherwise the future date was a mistake.
	return currentDate <= present || date > present
}

// dateOfKey returns the first date in a key, and the key with the date's layout in place of that
// date. The pattern is "" if the key has no date.
func dateOfKey(key string) (date int64, pattern string) {
	for i := range len(key) {
		isYear := strings.HasPrefix(key[i:], "19") || strings.HasPrefix(key[i:], "20")
		if !isYear || i > 0 && isDigit(key[i-1]) {
			continue
		}
		for _, layout := range keyDateLayouts {
			end := i + len(layout)
			if end > len(key) || end < len(key) && isDigit(key[end]) || !hasShape(key[i:end], layout) {
				continue
			}
			if at, ok := parseDate(layout, key[i:end]); ok {
				return at.UnixNano(), key[:i] + layout + key[end:]
			}
		}
	}
	return 0, ""
}

// hasShape reports whether text differs from a layout only in its digits.
func hasShape(text, layout string) bool {
	for i := range len(layout) {
		if isDigit(layout[i]) != isDigit(text[i]) || !isDigit(text[i]) && text[i] != layout[i] {
			return false
		}
	}
	return true
}

func parseDate(layout, text string) (time.Time, bool) {
	if layout != weekLayout {
		at, err := time.Parse(strings.ReplaceAll(layout, ".", "-"), strings.ReplaceAll(text, ".", "-")) // not a fraction
		return at, err == nil
	}
	year, _ := strconv.Atoi(text[:4]) // hasShape has checked the digits
	week, _ := strconv.Atoi(text[6:])
	// No week 1 begins before December 29.
	return time.Date(year, 1, 7*week-9, 0, 0, 0, 0, time.UTC), week >= 1 && week <= 53
}

func isDigit(c byte) bool { return '0' <= c && c <= '9' }
